/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ages of the subscriptions that a loss notice concerns: see loss.h.
 */
#ifndef WEFT_TOPIC_NOTICE_H
#define WEFT_TOPIC_NOTICE_H

#include "topic/protocol.h"

static inline uint64_t topic_notice_age(const struct topic_core *core, const struct topic_notice *notice)
{
	return core->now_ns - notice->until_ns;
}

static inline struct topic_notice topic_notice_of(const struct topic_core *core, uint64_t age_ns, uint64_t filter)
{
	return (struct topic_notice){true, core->now_ns - age_ns, filter, WEFT_NEVER, 0};
}

/* It spares the subscriptions that are younger than min_age_ns, unless they are synced. */
static inline struct topic_notice topic_notice_with_min_age(const struct topic_core *core, uint64_t age_ns,
							    uint64_t min_age_ns, uint64_t filter)
{
	struct topic_notice notice = topic_notice_of(core, topic_max(age_ns, min_age_ns), filter);

	notice.margin_ns = topic_notice_age(core, &notice) - age_ns;
	return notice;
}

/* Of the oldest subscriptions that it concerns. */
static inline uint64_t topic_notice_max_age(const struct topic_core *core, const struct topic_notice *notice)
{
	return topic_after(topic_notice_age(core, notice), notice->span_ns);
}

static inline void topic_notice_merge(const struct topic_core *core, struct topic_notice *notice,
				      struct topic_notice other)
{
	uint64_t age_ns, max_age_ns, synced_age_ns;

	if (!notice->is_set)
		*notice = other;
	age_ns = topic_min(topic_notice_age(core, notice), topic_notice_age(core, &other));
	max_age_ns = topic_max(topic_notice_max_age(core, notice), topic_notice_max_age(core, &other));
	synced_age_ns = topic_min(topic_notice_age(core, notice) - notice->margin_ns,
				  topic_notice_age(core, &other) - other.margin_ns);
	*notice = topic_notice_with_min_age(core, synced_age_ns, age_ns, notice->filter | other.filter);
	if (max_age_ns != WEFT_NEVER)
		notice->span_ns = max_age_ns - age_ns;
}

#endif
