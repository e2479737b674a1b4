/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of a topology for a modelled cluster, with seeded noise.
 */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <string.h>
#include <weft/random.h>
#include <weft_internal/adaptive/topology.h>

#define ROUND_NS UINT64_C(10000000000)

static struct topology_model {
	struct topology_chooser chooser;
	struct policy_context context;
	char current[TOPOLOGY_TEXT_BYTES];
	bool is_pinned;
	unsigned int members, senders, first_alive;
	double rate, latency_s, switched_latency_s;
	unsigned int switches, outcomes[POLICY_RESOLVED + 1];
} model;
static struct weft_random noise;

static void start(unsigned int members, unsigned int senders, double rate)
{
	model = (struct topology_model){.context = {.mode = POLICY_ACT, .has_quorum = true},
					.current = TOPOLOGY_DEFAULT,
					.members = members,
					.senders = senders,
					.rate = rate,
					.latency_s = 0.004,
					.switched_latency_s = 0.002};
	weft__topology_chooser_init(&model.chooser, ROUND_NS);
}

static bool is(const char *prefix)
{
	return strncmp(model.current, prefix, strlen(prefix)) == 0;
}

static double jitter(double value)
{
	return value * (0.8 + (double)weft_random_below(&noise, 400) / 1000);
}

static void run(unsigned int rounds)
{
	static struct topology_sample sample;
	struct policy_decision decision;
	const char *switch_to;

	while (rounds--) {
		double rate = jitter(model.rate);

		sample.member_count = model.members;
		sample.reply_count = 0;
		sample.latency_s = jitter(is(TOPOLOGY_DEFAULT) ? model.latency_s : model.switched_latency_s);
		for (unsigned int i = model.first_alive; i < model.members; i++) {
			struct topology_reply *reply = &sample.replies[sample.reply_count++];

			snprintf(reply->name, sizeof reply->name, "h%u", i);
			reply->received_per_s = rate - (i < model.senders ? rate / model.senders : 0);
		}
		model.context.now_ns += ROUND_NS;
		if (!weft__topology_chooser_step(&model.chooser, &model.context, model.current, model.is_pinned,
						 &sample, &decision, &switch_to))
			continue;
		model.outcomes[decision.outcome]++;
		model.switches += switch_to != NULL;
		if (switch_to)
			snprintf(model.current, sizeof model.current, "%s", switch_to);
	}
}

static void size_traffic_and_latency_decide(void)
{
	static const struct {
		unsigned int members, senders;
		double rate, latency_s;
		const char *expected;
	} cases[] = {{16, 16, 500, 0.004, "mesh"},        {16, 16, 20, 0.004, "hyparview"},
		     {16, 16, 20, 0.05, "mesh"},          {4, 4, 500, 0.05, "hyparview"},
		     {100, 100, 500, 0.004, "hyparview"}, {100, 2, 500, 0.004, "client-server:h0,h1,h2"},
		     {250, 2, 500, 0.004, "hyparview"}};

	for (size_t i = 0; i < SUITE_COUNT(cases); i++) {
		start(cases[i].members, cases[i].senders, cases[i].rate);
		model.latency_s = cases[i].latency_s;
		run(100);
		CU_ASSERT_STRING_EQUAL(model.current, cases[i].expected);
		CU_ASSERT_EQUAL(model.switches, !is(TOPOLOGY_DEFAULT));
	}
}

static void noise_at_the_limits_causes_one_switch(void)
{
	start(32, 32, 105);
	for (unsigned int i = 0; i < 8640; i++) {
		model.members = 30 + (unsigned int)weft_random_below(&noise, 4);
		run(1);
	}
	CU_ASSERT_EQUAL(model.switches, 1);
	model.members = 49;
	run(TOPOLOGY_WINDOW);
	CU_ASSERT(is(TOPOLOGY_DEFAULT) && model.outcomes[POLICY_RESOLVED] == 1);
}

static void a_worse_topology_is_reverted_and_not_retried_soon(void)
{
	start(16, 16, 500);
	model.switched_latency_s = 0.008;
	run(3 * TOPOLOGY_WINDOW);
	CU_ASSERT(is(TOPOLOGY_DEFAULT) && model.outcomes[POLICY_REVERTED] == 1);
	run(TOPOLOGY_BACKOFF_ROUNDS);
	CU_ASSERT_EQUAL(model.switches, 2);
}

static void the_loss_of_a_server_ends_client_server(void)
{
	start(100, 2, 500);
	run(30);
	CU_ASSERT(is("client-server:"));
	model.first_alive = 1;
	run(2);
	CU_ASSERT(is(TOPOLOGY_DEFAULT));
}

static void it_acts_only_when_it_may(void)
{
	start(16, 16, 500);
	model.context.mode = POLICY_ADVISE;
	run(50);
	model.context.mode = POLICY_ACT;
	model.is_pinned = true;
	run(50);
	model.is_pinned = model.context.has_quorum = false;
	run(50);
	CU_ASSERT(!model.switches && model.outcomes[POLICY_ADVISED] == 1 && model.outcomes[POLICY_WITHHELD] == 1);
	model.context.has_quorum = true;
	run(1);
	CU_ASSERT(is("mesh"));
	model.is_pinned = true;
	model.rate = 0;
	run(50);
	CU_ASSERT(is("mesh"));
	model.is_pinned = false;
	model.context.mode = POLICY_OFF;
	run(1);
	CU_ASSERT(is(TOPOLOGY_DEFAULT));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(size_traffic_and_latency_decide),
		SUITE_CASE(noise_at_the_limits_causes_one_switch),
		SUITE_CASE(a_worse_topology_is_reverted_and_not_retried_soon),
		SUITE_CASE(the_loss_of_a_server_ends_client_server),
		SUITE_CASE(it_acts_only_when_it_may),
	};

	weft_random_seed(&noise, suite_seed());
	return suite_main("topology policy", cases, SUITE_COUNT(cases), argc, argv);
}
