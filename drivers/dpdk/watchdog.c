/* SPDX-License-Identifier: Apache-2.0 */
#include "dpdk/watchdog.h"

#include <sys/param.h>

/* Fewer may be frames that need no reply, such as announcements. */
#define SENDING_CHECKS 5u
#define OFFERED_CHECKS 2u

bool weft__watchdog_needs_counter(const struct watchdog *watchdog)
{
	return watchdog->sending_checks >= OFFERED_CHECKS;
}

static enum watchdog_verdict judge(const struct watchdog *watchdog)
{
	unsigned int backoff = MIN(watchdog->resets, WATCHDOG_BACKOFF_MAX);

	if (watchdog->sending_checks < SENDING_CHECKS)
		return WATCHDOG_OK;
	if (watchdog->stalled_checks >= WATCHDOG_STALL_CHECKS << backoff && watchdog->offered_checks >= OFFERED_CHECKS)
		return WATCHDOG_TX_STALLED;
	/* A host that has never had a peer is most likely alone. */
	return watchdog->has_received && watchdog->silent_checks >= WATCHDOG_SILENCE_CHECKS << watchdog->silence_backoff
		       ? WATCHDOG_RX_SILENT
		       : WATCHDOG_OK;
}

static void restart_counts(struct watchdog *watchdog)
{
	watchdog->silent_checks = watchdog->sending_checks = watchdog->stalled_checks = watchdog->offered_checks = 0;
	watchdog->tx_counter = 0;
}

static enum watchdog_verdict check_traffic(struct watchdog *watchdog, const struct watchdog_sample *sample)
{
	enum watchdog_verdict verdict;

	if (sample->has_received) {
		restart_counts(watchdog);
		watchdog->has_received = true;
		watchdog->resets = 0;
		if (watchdog->silence_backoff && ++watchdog->traffic_checks >= WATCHDOG_TRAFFIC_CHECKS)
			watchdog->silence_backoff = 0;
		return WATCHDOG_OK;
	}
	watchdog->sending_checks += sample->has_offered;
	watchdog->silent_checks += watchdog->sending_checks > 0;
	if (sample->tx_counter == WATCHDOG_UNKNOWN || sample->tx_counter != watchdog->tx_counter) {
		watchdog->tx_counter = sample->tx_counter;
		watchdog->stalled_checks = watchdog->offered_checks = 0;
	} else {
		watchdog->offered_checks += sample->has_offered;
		watchdog->stalled_checks += watchdog->offered_checks > 0;
	}
	verdict = sample->is_up ? judge(watchdog) : WATCHDOG_OK;
	if (verdict != WATCHDOG_OK || !sample->is_up)
		restart_counts(watchdog);
	if (verdict != WATCHDOG_OK) {
		watchdog->resets++;
		watchdog->was_stalled = verdict == WATCHDOG_TX_STALLED;
		watchdog->silence_backoff = MIN(watchdog->silence_backoff + 1, WATCHDOG_BACKOFF_MAX);
		watchdog->traffic_checks = 0;
	}
	return verdict;
}

static enum watchdog_verdict check_queues(struct watchdog *watchdog, const struct watchdog_sample *sample)
{
	if (!sample->is_up || !sample->has_stuck_queue) {
		watchdog->stuck_checks = 0;
		if (watchdog->stuck_resets && ++watchdog->unstuck_checks >= WATCHDOG_TRAFFIC_CHECKS)
			watchdog->stuck_resets = 0;
		return WATCHDOG_OK;
	}
	watchdog->unstuck_checks = 0;
	if (++watchdog->stuck_checks < WATCHDOG_STALL_CHECKS << MIN(watchdog->stuck_resets, WATCHDOG_BACKOFF_MAX))
		return WATCHDOG_OK;
	restart_counts(watchdog);
	watchdog->stuck_checks = 0;
	watchdog->stuck_resets++;
	watchdog->was_stalled = true;
	return WATCHDOG_QUEUE_STUCK;
}

enum watchdog_verdict weft__watchdog_check(struct watchdog *watchdog, const struct watchdog_sample *sample)
{
	enum watchdog_verdict verdict = check_traffic(watchdog, sample);

	return verdict == WATCHDOG_OK ? check_queues(watchdog, sample) : verdict;
}
