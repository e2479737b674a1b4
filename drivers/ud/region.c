/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Payloads that the NIC reads from the application's regions (weft/region.h). Each holds its buffer until its send has completed.
 */
#include "ud/ud.h"
#include "verbs/error.h"
#include "verbs/wanted.h"

#include <errno.h>
#include <weft/assert.h>
#include <weft/log.h>

#define GATHER_BYTES 512u /* shorter payloads are copied sooner than gathered */

/* False, with errno. */
static bool register_region(const struct ud_net *net, struct ud_region *region)
{
	if (!region->data || !net->regions_domain || net->attr.max_sge < 2)
		return true;
	region->registered = ibv_reg_mr(net->regions_domain, (void *)(uintptr_t)region->data, region->len_bytes,
					weft__verbs_ordering());
	return region->registered;
}

static void deregister_region(struct ud_region *region)
{
	if (region->registered)
		ibv_dereg_mr(region->registered);
	region->registered = NULL;
}

int weft__ud_region_open(struct weft_net *base, const struct weft_driver_region *region)
{
	struct ud_net *net = (struct ud_net *)(void *)base;
	struct ud_region own = {.data = region->data, .len_bytes = region->len_bytes};
	int rc = 0;

	if (!region->sends)
		return 0;
	pthread_rwlock_rdlock(&net->regions_lock);
	if (register_region(net, &own) || errno == EIO) /* the device has gone, and the runner is about to notice */
		net->regions[region->index] = own;
	else
		rc = weft__verbs_region_error(false);
	pthread_rwlock_unlock(&net->regions_lock);
	return rc;
}

void weft__ud_region_close(struct weft_net *base, const struct weft_driver_region *region)
{
	struct ud_net *net = (struct ud_net *)(void *)base;

	pthread_rwlock_rdlock(&net->regions_lock);
	deregister_region(&net->regions[region->index]);
	net->regions[region->index].data = NULL;
	pthread_rwlock_unlock(&net->regions_lock);
}

void weft__ud_regions_move(struct ud_net *net, struct ibv_pd *domain)
{
	pthread_rwlock_wrlock(&net->regions_lock);
	net->regions_domain = domain;
	for (unsigned int i = 0; i < WEFT_BUF_REGIONS; i++) {
		if (!net->regions[i].data)
			continue;
		deregister_region(&net->regions[i]);
		if (!register_region(net, &net->regions[i]))
			weft_log(WEFT_LOG_WARN, "ud",
				 "a region cannot be registered again cause %m action its payloads are copied");
	}
	pthread_rwlock_unlock(&net->regions_lock);
}

const struct ibv_mr *weft__ud_region_of(const struct ud_port *port, const struct weft_net_piece *piece)
{
	uint32_t index = piece->buf && piece->len_bytes >= GATHER_BYTES ? piece->buf->segment_id - WEFT_BUF_FIRST_REGION
									: WEFT_BUF_REGIONS;

	return index < WEFT_BUF_REGIONS ? port->net->regions[index].registered : NULL;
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
