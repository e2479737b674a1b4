/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner needs milliseconds to grow a pool. Dropping packets meanwhile would look like congestion to every sender.
 */
#include "path/receive/spill.h"

#include "path/path_private.h"

#include <weft_internal/external_buf.h>
#include <weft_internal/retainable.h>

struct spill {
	struct weft__external_buf external;
	struct weft__path_port *port;
	_Alignas(WEFT_CACHE_LINE) char data[];
};

static void release(struct weft__external_buf *external)
{
	struct spill *spill = WEFT_CONTAINER_OF(external, struct spill, external);

	spill->port->reassembly.spill_bytes -= external->buf.capacity_bytes;
	weft__retainable_free(spill, sizeof *spill, external->buf.capacity_bytes);
}

__attribute__((noinline, cold)) struct weft_buf *weft__spill_get(struct weft__path_port *port, size_t len_bytes)
{
	struct spill *spill;

	if (port->reassembly.spill_bytes + len_bytes > WEFT__SPILL_MAX_BYTES)
		return NULL;
	spill = weft__retainable_alloc(sizeof *spill, len_bytes);
	if (!spill)
		return NULL;
	weft__external_buf_init(&spill->external, spill->data, len_bytes, release);
	spill->port = port;
	port->reassembly.spill_bytes += len_bytes;
	return &spill->external.buf;
}
