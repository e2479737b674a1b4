/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which candidate is probed, and what is logged about it.
 */
#include "link/standby_probe.h"

#include "link/connect.h"
#include "link/path_switch.h"
#include "link/table.h"

#include <weft/log.h>

/* The next after the link's own; 0 if there is none. Connections are scarce, so those are not probed. */
static unsigned int standby_candidate(const struct weft__link *link)
{
	struct weft__candidates candidates = weft__link_candidates(link);

	for (unsigned int candidate = link->connect.candidate + 1u; candidate < candidates.count; candidate++)
		if (!(candidates.connections & 1u << candidate))
			return candidate;
	return 0;
}

/* The probe was inconclusive. */
static void leave_to_next_link(const struct weft__link *link)
{
	(void)weft__address_table_set_probed(&link->context->node->addresses, weft__link_address_key(link), false);
}

void weft__standby_probe_start(const struct weft__link *link)
{
	unsigned int candidate = standby_candidate(link);
	struct weft__link *probe;

	if (!candidate ||
	    weft__address_table_set_probed(&link->context->node->addresses, weft__link_address_key(link), true))
		return;
	probe = weft__link_new_ended(link);
	if (!probe) {
		leave_to_next_link(link);
		return;
	}
	probe->is_probe = true;
	probe->connect.candidate = (uint8_t)candidate;
	probe->peer_index = link->peer_index;
	probe->peer_incarnation = link->peer_incarnation;
	probe->peer_uid = link->peer_uid;
	if (weft__link_connect(probe) < 0) { /* the runner has much to do */
		leave_to_next_link(link);
		weft__placeholder_release(probe);
	}
}

void weft__standby_probe_connected(struct weft__link *probe, struct weft_path *path)
{
	if (path->peer.incarnation == probe->peer_incarnation)
		weft_log(WEFT_LOG_DEBUG, "link", "peer %s answers at address %u of those given", probe->peer,
			 probe->connect.candidate);
	else
		weft__standby_probe_failed(probe, -WEFT_EUNREACHABLE, "another node answers there");
	path->port->driver->disconnect(path);
}

/* Names the address by its text, because addresses that were left out have no number. Locks, but only once per peer. */
static void log_unreachable(const struct weft__link *probe, const char *why)
{
	struct weft__node_core *node = probe->context->node;
	struct weft__address address;

	if (weft__link_address(probe, probe->connect.candidate, &address))
		weft_log(WEFT_LOG_WARN, "fallback", "peer %s not reached at %s:%s, which a failover would need: %s",
			 probe->peer, node->rails[address.rail].driver->name, address.text, why);
}

void weft__standby_probe_failed(struct weft__link *probe, int error, const char *why)
{
	const struct weft__link *link = weft__link_up_like(probe);
	bool is_there = link && link->peer_incarnation == probe->peer_incarnation; /* else that may be the reason */

	if (!is_there || error == -WEFT_EBUSY || error == -WEFT_EAGAIN) {
		leave_to_next_link(probe);
		return;
	}
	log_unreachable(probe, why);
}
