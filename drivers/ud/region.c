/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Payloads that the NIC reads from the application's regions (weft/region.h). Each holds its buffer until its send has completed.
 */
#include "ud/ud.h"
#include "verbs/error.h"
#include "verbs/wanted.h"

#include <weft/assert.h>

#define GATHER_BYTES 512u /* shorter payloads are copied sooner than gathered */

int weft__ud_region_open(struct weft_net *base, const struct weft_driver_region *region)
{
	struct ud_net *net = (struct ud_net *)(void *)base;

	if (!region->sends || net->attr.max_sge < 2)
		return 0;
	net->regions[region->index] = ibv_reg_mr(net->domain, (void *)(uintptr_t)region->data, region->len_bytes,
						 weft__verbs_ordering());
	return net->regions[region->index] ? 0 : weft__verbs_region_error(false);
}

void weft__ud_region_close(struct weft_net *base, const struct weft_driver_region *region)
{
	struct ud_net *net = (struct ud_net *)(void *)base;

	if (net->regions[region->index])
		ibv_dereg_mr(net->regions[region->index]);
	net->regions[region->index] = NULL;
}

const struct ibv_mr *weft__ud_region_of(const struct ud_port *port, const struct weft_net_piece *piece)
{
	uint32_t index = piece->buf && piece->len_bytes >= GATHER_BYTES ? piece->buf->segment_id - WEFT_BUF_FIRST_REGION
									: WEFT_BUF_REGIONS;

	return index < WEFT_BUF_REGIONS ? port->net->regions[index] : NULL;
}

void weft__ud_buf_hold(struct ud_port *port, struct weft_buf *buf)
{
	unsigned int at;

	if (port->bufs.count == UD_TX_SLOTS) /* there is room to send, so one of them has completed */
		weft__ud_bufs_put(port, port->sent);
	WEFT_ASSERT(port->bufs.count < UD_TX_SLOTS);
	at = (port->bufs.first + port->bufs.count++) % UD_TX_SLOTS;
	port->bufs.at[at].buf = buf;
	port->bufs.at[at].posted = port->posted;
	weft_buf_ref(buf);
	port->base.reap_due = true;
}

void weft__ud_bufs_put(struct ud_port *port, uint64_t sent)
{
	for (; port->bufs.count && port->bufs.at[port->bufs.first].posted <= sent; port->bufs.count--) {
		weft_buf_put(port->bufs.at[port->bufs.first].buf);
		port->bufs.first = (port->bufs.first + 1) % UD_TX_SLOTS;
	}
}
