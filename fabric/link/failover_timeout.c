/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long a failover may take. Time is counted in ticks, so that a stall of this worker uses up only one.
 */
#include "link/failover_private.h"

#include <sys/param.h>

#define TICK_NS UINT64_C(1000000000)
#define DEFAULT_LIMIT_NS (10 * TICK_NS)
#define SEARCH_NS (7 * TICK_NS) /* what the default limit leaves after the default peer timeout */
#define HANDSHAKES 4u           /* one for each address that a peer may have */
#define TICKS_PER_PATH 3u

/* The initiator may notice the failure a whole peer timeout after the acceptor, and must then try each address. */
static uint64_t limit_ns(const struct weft__link *link)
{
	const struct weft_node_opts *opts = &link->context->node->opts;
	const struct weft__failover *failover = link->failover;
	uint64_t peer_timeout_ns = __atomic_load_n(&opts->peer_timeout_ns, __ATOMIC_RELAXED);

	if (failover->was_idle && !failover->is_initiator) /* the peer has probably closed the link */
		return TICK_NS;
	if (failover->peer_died)
		return DEFAULT_LIMIT_NS;
	return MAX(DEFAULT_LIMIT_NS, peer_timeout_ns + MAX(SEARCH_NS, HANDSHAKES * opts->connect_timeout_ns));
}

void weft__failover_timeout_start(struct weft__link *link)
{
	link->failover->waited_ns = 0;
	weft__failover_set_timer(link, &link->failover->timeout, TICK_NS);
}

/*
 * While the link resumes on a new path, that path's timeouts judge the peer, which may only be stalled. The first ticks still
 * count, so that a series of paths that carry no data comes to an end.
 */
bool weft__failover_timeout_tick(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	bool has_path = link->state == WEFT__LINK_UP;

	if (has_path && failover->resume_ticks++ >= TICKS_PER_PATH) {
		weft__failover_set_timer(link, &failover->timeout, TICK_NS);
		return true;
	}
	failover->waited_ns += TICK_NS;
	/* A path that was found just in time gets all its ticks. */
	if (failover->waited_ns >= limit_ns(link) + (has_path ? TICKS_PER_PATH * TICK_NS : 0))
		return false;
	weft__failover_set_timer(link, &failover->timeout, TICK_NS);
	return true;
}
