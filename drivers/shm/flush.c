/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The end of a turn: publishes staged messages, returns loans, and reports room to senders that wait for it.
 */
#include "shm/shm.h"

void shm_port_await_room(struct weft_port *base, bool (*on_room)(struct weft_path *path))
{
	WEFT_CONTAINER_OF(base, struct shm_port, base)->on_room = on_room;
}

void shm_path_await_room(struct shm_path *path, struct shm_tx *tx)
{
	path->awaited = tx;
	if (!path->dirty)
		shm_path_dirty(path);
}

/* Reports room once half of the ring is free, so that the sender writes a burst. Returns false until then. */
static bool report_room(struct shm_path *path)
{
	struct shm_port *port = path->port;
	struct shm_tx *tx = path->awaited;

	if (port->on_room && path->state == SHM_PATH_UP) {
		shm_tx_look(tx);
		if (tx->tail - tx->head > (tx->mask + 1) / 2)
			return false;
		if (!port->on_room(&path->base))
			port->on_room = NULL;
	}
	path->awaited = NULL;
	return true;
}

void shm_port_flush(struct weft_port *base)
{
	struct shm_port *port = WEFT_CONTAINER_OF(base, struct shm_port, base);

	shm_port_publish(port);
	WEFT_LIST_FOR_EACH(at, &port->dirty) {
		struct shm_path *path = WEFT_CONTAINER_OF(at, struct shm_path, in_dirty);

		if (!shm_releases_flush(path) || (WEFT_UNLIKELY(path->awaited) && !report_room(path)))
			continue;
		path->dirty = false;
		weft_list_remove(at);
	}
	base->flush_due = !weft_list_empty(&port->dirty);
}

void shm_path_dirty(struct shm_path *path)
{
	path->dirty = true;
	path->port->base.flush_due = true;
	weft_list_push_back(&path->port->dirty, &path->in_dirty);
}
