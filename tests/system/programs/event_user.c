/* SPDX-License-Identifier: Apache-2.0 */
/*
 * event_user TYPE COUNT BYTES [exit | kill | late | batch TYPE2]: emits numbered events, and flushes. With exit or kill it ends at
 * once instead. With late, another handle first emits and flushes 300 times. With batch, each event is in a batch with one of TYPE2.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/events.h>

static int flush_others(struct weft_control *control, const struct weft_event *event)
{
	struct weft_events *other = NULL;
	int rc = weft_events_open(control, &other);

	for (int i = 0; rc == 0 && i < 300; i++)
		if ((rc = weft_events_emit(other, event, 1, WEFT_NEVER, NULL)) == 0)
			(void)weft_events_flush(other, WEFT_NEVER);
	weft_events_close(&other);
	return rc;
}

int main(int argc, char **argv)
{
	static char data[WEFT_EVENT_DATA_MAX];
	const char *end = argc > 4 ? argv[4] : "";
	struct weft_event batch[2] = {{.type = argv[1], .data = data, .len_bytes = strtoul(argv[3], NULL, 10)},
				      {.type = argc > 5 ? argv[5] : NULL}};
	struct weft_control *control;
	struct weft_events *events;
	int rc = 0;

	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_events_open(control, &events) < 0)
		return weft_fail(NULL);
	for (long i = 0; rc == 0 && i < strtol(argv[2], NULL, 10); i++) {
		memset(data, ' ', batch[0].len_bytes);
		data[snprintf(data, 16, "%ld", i)] = ' ';
		rc = weft_events_emit(events, batch, strcmp(end, "batch") == 0 ? 2 : 1, WEFT_NEVER, NULL);
	}
	if (rc == 0 && strcmp(end, "late") == 0)
		rc = flush_others(control, batch);
	if (rc == 0 && strcmp(end, "kill") == 0)
		raise(SIGKILL);
	if (rc == 0 && strcmp(end, "exit") == 0)
		_exit(0);
	rc = (rc ?: weft_events_flush(events, WEFT_NEVER)) < 0 ? weft_fail(NULL) : 0;
	weft_events_close(&events);
	weft_control_close(&control);
	return rc;
}
