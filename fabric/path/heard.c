/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Acknowledgements that come in. What came with one in its packet goes up first, and whatever answers that goes out: who
 * waits for an answer does not wait for our books. The usual one is kept for so long; it counts as of when it came.
 */
#include "path/alone.h"
#include "path/parcel.h"
#include "path/receive.h"

/* False: the path has ended over it, or parted. */
static __attribute__((noinline)) bool see_to(struct weft__path *path, const struct weft__ack *ack)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t flying_bytes = path->yield.flying_bytes;

	path->recovery.unseen_ns = port->unseen_ns;
	path->recovery.is_lively = weft__port_is_lively(port);
	if (weft__recovery_acknowledged(&path->recovery, path->heard_ns, ack) < 0) {
		weft__path_violation(path, "an acknowledgement of what was never sent");
		return false;
	}
	weft__yield_heard(&path->yield, &path->recovery, flying_bytes);
	if (path->state == WEFT__PATH_PARTING) {
		if (!path->owing_count && !path->outgoing_count && !path->farewells) {
			weft__path_part(path);
			return false;
		}
	} else {
		path->asked_ns = path->heard_ns;
	}
	if (!weft__alone_review(path) && weft__next_is_there(path))
		weft__path_dirty(path); /* there is room for more */
	else
		weft__path_schedule(path);
	return true;
}

static __attribute__((noinline)) void see_to_last(struct weft__path_port *port)
{
	struct weft__path *path = port->heard_path;

	port->heard_path = NULL;
	if (port->heard_alone_bytes)
		weft__budget_heard(path, port->heard_alone_bytes, false);
	(void)see_to(path, &port->heard);
}

void weft__heard_see_to(struct weft__path_port *port)
{
	if (port->heard_path)
		see_to_last(port);
}

bool weft__heard_take(struct weft__path *path, const struct weft__ack *ack)
{
	struct weft__path_port *port = weft__path_port(path);

	/* The one that came before goes first; but over it a path that parts might be freed. */
	if (path->state == WEFT__PATH_UP)
		weft__heard_see_to(port);
	return see_to(path, ack);
}

uint32_t weft__heard_take_usual(struct weft__path *path, const unsigned char *frame, uint32_t left_bytes)
{
	struct weft__path_port *port = weft__path_port(path);

	/* One of many ranges tells of losses; and what was not sent yet may be when this one is looked at. */
	if (port->heard_path || !weft__plain_ack_read(frame, left_bytes, &port->heard) ||
	    port->heard.ranges[0].last >= path->recovery.next_number)
		return 0;
	port->heard_path = path;
	port->heard_alone_bytes = 0;
	return WEFT__ACK_MIN;
}
