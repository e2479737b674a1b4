/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Extra turns have to be earned by a run of long gaps, so that a poller that was descheduled once keeps its short turns.
 */
#include "node/cadence.h"

#include <sys/param.h>

#define QUIET_NS 1000000u
#define LONG_GAP_NS 250000u
#define CATCH_UP_MAX_NS 2000000u
#define SCORE_LONG_GAP 3u
#define SCORE_RARE 8u
#define CONNECT_GAP_MIN_NS 50000000u
#define CONNECT_GAP_DIVISOR 50u /* a peer that does not answer costs the caller 2 % of its time */
#define CONNECT_WAIT_MAX_NS 20000000u

uint64_t weft__cadence_update(struct weft__cadence *cadence, uint64_t now_ns)
{
	uint64_t gap_ns = now_ns - cadence->updated_ns;

	if (cadence->has_network_traffic)
		cadence->network_ns = now_ns;
	if (cadence->has_local_traffic)
		cadence->local_ns = now_ns;
	cadence->has_network_traffic = cadence->has_local_traffic = false;
	cadence->is_network_idle = !cadence->network_ns ||
				   (now_ns - cadence->network_ns > QUIET_NS && now_ns - cadence->local_ns < QUIET_NS);
	cadence->updated_ns = now_ns;
	if (gap_ns < LONG_GAP_NS) {
		cadence->rare_score -= cadence->rare_score > 0;
		return 0;
	}
	cadence->rare_score = MIN(cadence->rare_score + SCORE_LONG_GAP, SCORE_RARE);
	return cadence->rare_score == SCORE_RARE ? now_ns + MIN(gap_ns, CATCH_UP_MAX_NS) : 0;
}

uint64_t weft__cadence_connect_wait_ns(const struct weft__cadence *cadence, uint64_t now_ns)
{
	if (!cadence->updated_ns || now_ns < cadence->updated_ns + CONNECT_GAP_MIN_NS)
		return 0;
	return MIN((now_ns - cadence->updated_ns) / CONNECT_GAP_DIVISOR, CONNECT_WAIT_MAX_NS);
}
