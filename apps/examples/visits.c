/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `visits NAME` counts a visit and remembers the visitor, even on a host that is cut off, and prints what this host knows.
 */
#include <inttypes.h>
#include <stdio.h>
#include <weft/state.h>

static int visit(struct weft_state *state, const char *visitor)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + UINT64_C(30000000000);
	struct weft_state_list *list;

	if (weft_state_increment(state, "visits/count", 1, deadline_ns) < 0 ||
	    weft_state_add(state, "visits/visitors", visitor, deadline_ns) < 0 ||
	    weft_state_get(state, "visits/*", WEFT_STATE_LATEST, deadline_ns, &list) < 0)
		return weft_fail("visits");
	for (size_t i = 0; i < list->count; i++)
		if (list->items[i].type == WEFT_STATE_COUNTER)
			printf("visit %" PRId64 "\n", list->items[i].count);
		else
			printf("%s has been here\n", list->items[i].key);
	weft_state_list_free(&list);
	return 0;
}

int main(int argc, char **argv)
{
	struct weft_control *control;
	struct weft_state *state = NULL;
	int status;

	if (argc != 2) {
		fprintf(stderr, "usage: visits NAME\n");
		return 2;
	}
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("visits");
	status = weft_state_open(control, &state) < 0 ? weft_fail("visits") : visit(state, argv[1]);
	weft_state_close(&state);
	weft_control_close(&control);
	return status;
}
