/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a slow member that blocks becomes a leaf of both trees. It limits the stream wherever it is, but as a leaf it has less to do.
 * In return, another member gets a third child. Among equal hosts that costs a third of the rate, and a stream that fills their
 * links always queues at one of them, which then looks slow. So the origin compares the rates, and reverts a change for the worse.
 */
#include "topic/tree/tree.h"

#include <weft/problem.h>

#define SAMPLE_NS UINT64_C(100000000)
#define LEAF_NS UINT64_C(60000000000)
#define PROBLEM_NS UINT64_C(1000000000)

/* In bytes per millisecond; 0: the sample is still too short. */
static uint32_t rate_since(const struct topic_core *core, const struct topic_trees *trees, struct topic_sample start)
{
	uint64_t span_ns = core->now_ns - start.ns;

	if (span_ns < SAMPLE_NS)
		return 0;
	return (uint32_t)topic_min((topic_trees_sample(core, trees).bytes - start.bytes) / (span_ns / 1000000) + 1,
				   UINT32_MAX);
}

void weft__topic_leaves_add(struct topic_core *core, struct topic_trees *trees, const struct topic_member *member)
{
	struct topic_reader *reader = member->reader;
	struct topic_stream_fan_out *fan_out = &reader->stream->fan_out;
	struct topic_leaf_trial *trial = &fan_out->leaf_trial;

	if (core->now_ns >= reader->tree.leaf_until_ns) {
		uint32_t rate = rate_since(core, trees, member->slow_since);

		if (!rate || trees->state != TOPIC_TREES_RUNNING ||
		    (trial->state == TOPIC_TRIAL_FAILED && core->now_ns < trial->retry_ns && rate >= trial->rate))
			return;
		*trial = (struct topic_leaf_trial){.state = TOPIC_TRIAL_RUNNING,
						   .rate = rate,
						   .peer_id = reader->peer->id};
		fan_out->problem_ns = core->now_ns + PROBLEM_NS;
		trees->state = TOPIC_TREES_DRAINING;
	} else if (core->now_ns >= fan_out->problem_ns) {
		fan_out->problem_ns = core->now_ns + PROBLEM_NS;
		weft_problem_raise(WEFT_PROBLEM_WARNING, "topic", reader->stream->topic, 2 * PROBLEM_NS,
				   "is limited by the link or weftd of %s", reader->peer->member);
	}
	reader->tree.leaf_until_ns = core->now_ns + LEAF_NS;
}

/* NULL if the member on trial has left, or relays again. */
static struct topic_reader *leaf_on_trial(const struct topic_trees *trees, const struct topic_leaf_trial *trial)
{
	for (unsigned int i = 0; i < trees->count; i++)
		if (trees->places[i].is_leaf && trees->members[i].reader->peer->id == trial->peer_id)
			return trees->members[i].reader;
	return NULL;
}

void weft__topic_leaves_review(struct topic_core *core, struct topic_trees *trees)
{
	struct topic_leaf_trial *trial = &trees->source.stream->fan_out.leaf_trial;
	struct topic_reader *leaf;
	uint32_t rate;

	if (!trees->round.is_loaded)
		trees->loaded_since = topic_trees_sample(core, trees);
	rate = rate_since(core, trees, trees->loaded_since);
	if (!rate || trial->state != TOPIC_TRIAL_RUNNING || trees->state != TOPIC_TREES_RUNNING)
		return;
	leaf = leaf_on_trial(trees, trial);
	if (!leaf || rate >= trial->rate - trial->rate / 5) {
		trial->state = TOPIC_NO_TRIAL;
		return;
	}
	*trial = (struct topic_leaf_trial){.state = TOPIC_TRIAL_FAILED,
					   .rate = rate,
					   .retry_ns = core->now_ns + LEAF_NS};
	leaf->tree.leaf_until_ns = 0;
	trees->state = TOPIC_TREES_DRAINING;
}

void weft__topic_leaves_restart_samples(const struct topic_core *core, struct topic_trees *trees)
{
	trees->loaded_since = topic_trees_sample(core, trees);
	for (unsigned int i = 0; i < trees->count; i++)
		trees->members[i].slow_since = trees->loaded_since;
}
