/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A number in the cluster's configuration. `counter add` adds one, however many do so at once; `counter until N` prints each value
 * that it has, from the present one until N.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>

static int add(struct weft_control *control)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + UINT64_C(60000000000);
	int rc;

	do {
		struct weft_config_entry now = {0}; /* revision 0: it is not there */

		rc = weft_config_get(control, "demo", "count", WEFT_CONFIG_STALE, NULL, 0, &now);
		if (rc == 0 || rc == -WEFT_ENOENT)
			rc = weft_config_cas(control, "demo", "count", now.revision,
					     weft_value_integer(now.value.integer + 1), deadline_ns, NULL);
	} while (rc == -WEFT_ECONFLICT);
	return rc;
}

static int show(const struct weft_config_entry *entry, void *count)
{
	*(int64_t *)count = entry->value.integer;
	printf("%" PRId64 "\n", entry->value.integer);
	fflush(stdout);
	return 0;
}

static void on_change(int status, const struct weft_config_change *change, void *count)
{
	if (status < 0)
		exit(weft_fail("counter"));
	show(&change->entry, count);
}

static int follow(struct weft_control *control, int64_t until)
{
	struct weft_config_range range = {.ns = "demo", .prefix = "count", .how = WEFT_CONFIG_LINEARIZABLE};
	struct weft_config_watch *watch = NULL;
	int64_t count = 0;
	uint64_t as_of;
	int rc = weft_config_list(control, &range, WEFT_NEVER, show, &count, &as_of);

	if (rc == 0)
		rc = weft_config_watch(control, "demo", "count", as_of + 1, on_change, &count, &watch);
	while (rc == 0 && count < until)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
	weft_config_watch_close(&watch);
	return rc;
}

int main(int argc, char **argv)
{
	bool adds = argc == 2 && strcmp(argv[1], "add") == 0;
	struct weft_control *control;
	int status = 0;

	if (!adds && (argc != 3 || strcmp(argv[1], "until") != 0)) {
		fprintf(stderr, "usage: counter add | counter until N\n");
		return 2;
	}
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("counter");
	if ((adds ? add(control) : follow(control, strtoll(argv[2], NULL, 10))) < 0)
		status = weft_fail("counter");
	weft_control_close(&control);
	return status;
}
