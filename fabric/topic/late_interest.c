/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Old subscriptions that a bridge learns of late, because it or their host has restarted.
 */
#include "topic/loss.h"
#include "topic/notice.h"

/* Only a marker (subscribing_hosts.c) makes publishers wait for a host. It is missing after an upgrade or a power failure. */
void weft__topic_late_on_interest(struct topic_core *core, struct topic_peer *peer)
{
	struct topic_peer_loss *loss = &peer->loss;
	uint64_t filter = loss->first_patterns;

	loss->first_patterns = 0;
	if (!topic_is_first_interest(core, peer))
		return;
	for (unsigned int bit = 0; bit < TOPIC_FILTER_BITS; bit++)
		if (core->losses.closed_ns[bit] <= core->losses.restarted_ns)
			filter &= ~(UINT64_C(1) << bit);
	if (loss->interest_state != TOPIC_INTEREST_UNKNOWN && topic_have_publishers_run(core))
		weft__topic_loss_notify_new(core, peer, filter, core->now_ns - loss->added_ns, WEFT_NEVER);
	if (!peer->interest.version)
		return;
	if (topic_is_complete(peer))
		loss->first_interest_end_ns = core->now_ns;
	else if (loss->first_interest_end_ns == WEFT_NEVER)
		loss->first_interest_end_ns = topic_after(core->now_ns, core->grace_ns);
}

/* A host that has restarted again after an extension has had less than topic_search_ns, so its bridge may not tell its sessions. */
void weft__topic_late_on_overdue(struct topic_core *core, struct topic_peer *peer)
{
	if (!core->data_worker && core->now_ns < peer->liveness.search_end_ns)
		weft__topic_loss_notify(core, peer, core->now_ns - peer->outage.ended_ns, TOPIC_LOSS_ANY);
}
