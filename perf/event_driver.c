/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/events.py. `event-driver emit COUNT BATCH` emits COUNT events with 64 bytes of data; `event-driver read COUNT`
 * subscribes until it has COUNT, and fails at a gap. They print when they started and ended, on CLOCK_MONOTONIC.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/events.h>

#define BATCH_MAX 1024

static void print_time(const char *word)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	printf("%s %lld\n", word, (long long)now.tv_sec * 1000000000 + now.tv_nsec);
	fflush(stdout);
}

static int emit(struct weft_events *events, long count, long batch_count)
{
	static struct weft_event batch[BATCH_MAX];
	static const char data[64];
	int rc = weft_events_flush(events, WEFT_NEVER);

	if (batch_count < 1 || batch_count > BATCH_MAX)
		return weft_set_error(WEFT_EINVAL, "a batch has 1 to %d events", BATCH_MAX);
	for (long i = 0; i < batch_count; i++)
		batch[i] = (struct weft_event){.type = "bench.tick",
					       .correlation = "run-1",
					       .data = data,
					       .len_bytes = sizeof data};
	print_time("start");
	for (long i = 0; rc == 0 && i < count; i += batch_count)
		rc = weft_events_emit(events, batch, (size_t)batch_count, WEFT_NEVER, NULL);
	return rc ?: weft_events_flush(events, WEFT_NEVER);
}

static void on_event(const struct weft_event *event, void *left)
{
	(void)event;
	--*(long *)left;
}

static void on_gap(const char *host, uint64_t from_ns, uint64_t to_ns, void *user)
{
	(void)user;
	printf("gap of %.3f s in %s\n", (double)(to_ns - from_ns) / 1e9, host);
	exit(1);
}

static int follow(struct weft_events *events, struct weft_worker *worker, long left)
{
	const struct weft_event_filter filter = {.size = sizeof filter, .types = "bench.*"};
	const struct weft_event_subscription_opts opts = {
		.size = sizeof opts, .filter = &filter, .on_event = on_event, .on_gap = on_gap, .user = &left};
	struct weft_event_subscription *subscription;
	int rc = weft_events_subscribe(events, &opts, &subscription);

	print_time("ready");
	while (rc == 0 && left > 0)
		weft_worker_turn(worker, WEFT_NEVER);
	return rc;
}

int main(int argc, char **argv)
{
	struct weft_control *control;
	struct weft_events *events;
	int rc;

	if (argc < 3 || argc != 3 + (strcmp(argv[1], "emit") == 0)) {
		fprintf(stderr, "usage: event-driver emit COUNT BATCH | event-driver read COUNT\n");
		return 2;
	}
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_events_open(control, &events) < 0)
		return weft_fail(NULL);
	rc = argc == 4 ? emit(events, strtol(argv[2], NULL, 10), strtol(argv[3], NULL, 10))
		       : follow(events, weft_control_worker(control), strtol(argv[2], NULL, 10));
	print_time("end");
	rc = rc < 0 ? weft_fail(NULL) : 0;
	weft_events_close(&events);
	weft_control_close(&control);
	return rc;
}
