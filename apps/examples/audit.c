/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `audit ORDER` emits two events about an order, one caused by the other, and prints what the cluster knows about that order.
 */
#include <stdio.h>
#include <weft/events.h>

static int audit(struct weft_events *events, const char *order)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + UINT64_C(30000000000);
	struct weft_event placed = {.type = "order.placed", .correlation = order, .data = "3 apples", .len_bytes = 8};
	struct weft_event paid = {.type = "order.paid", .correlation = order};
	struct weft_event_filter filter = {.size = sizeof filter, .types = "order.*", .correlation = order};
	struct weft_event_list *list;

	if (weft_events_emit(events, &placed, 1, deadline_ns, &paid.parent) < 0 ||
	    weft_events_emit(events, &paid, 1, deadline_ns, NULL) < 0 || weft_events_flush(events, deadline_ns) < 0 ||
	    weft_events_query(events, &filter, deadline_ns, &list) < 0)
		return weft_fail("audit");
	for (size_t i = 0; i < list->count; i++)
		printf("%s on %s\n", list->events[i].type, list->events[i].host);
	weft_event_list_free(&list);
	return 0;
}

int main(int argc, char **argv)
{
	struct weft_control *control;
	struct weft_events *events = NULL;
	int status;

	if (argc != 2) {
		fprintf(stderr, "usage: audit ORDER\n");
		return 2;
	}
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("audit");
	status = weft_events_open(control, &events) < 0 ? weft_fail("audit") : audit(events, argv[1]);
	weft_events_close(&events);
	weft_control_close(&control);
	return status;
}
