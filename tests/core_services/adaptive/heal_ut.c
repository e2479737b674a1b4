/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Peer comparison and healing in a simulated cluster, in rounds of ten virtual seconds.
 */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <weft/random.h>
#include <weft_internal/adaptive/heal.h>

#define HOSTS 8
#define ROUND_S 10
#define ROUND_NS (ROUND_S * UINT64_C(1000000000))
#define PACKETS 30        /* on a link in a round */
#define REQUESTS 1000     /* in a round */
#define EJECTION_ROUNDS 1 /* until the registry drops a dead host's instances */
#define MEMORY_BYTES 64e9

/* At 1, a host fails: with 30 % loss, 300 ms more latency or sync time, or no memory left. */
static double severity[HOSTS][HEALTH_SIGNALS], link_loss[HOSTS][HOSTS];
static struct health_link history[HOSTS][HOSTS];
static double average_bytes[HOSTS], used_share[HOSTS];
static unsigned int burst_rounds[HOSTS], outcomes[POLICY_RESOLVED + 1];
static const char *const names[HOSTS] = {"h0", "h1", "h2", "h3", "h4", "h5", "h6", "h7"};
static struct weft_random rng;
static struct policy_context context;
static struct policy_decision last;
static struct heal heal;
static size_t answering;
static uint64_t first_seed;

static void on_decision(const struct policy_decision *decision, void *user)
{
	(void)user;
	outcomes[decision->outcome]++;
	last = *decision;
}

static double uniform(double low, double high)
{
	return low + (high - low) * weft_random_unit(&rng);
}

static double exponential(double mean)
{
	return -mean * log(1 - weft_random_unit(&rng));
}

static void start(enum policy_mode mode, uint64_t seed)
{
	memset(severity, 0, sizeof severity);
	memset(link_loss, 0, sizeof link_loss);
	memset(history, 0, sizeof history);
	memset(average_bytes, 0, sizeof average_bytes);
	memset(burst_rounds, 0, sizeof burst_rounds);
	memset(outcomes, 0, sizeof outcomes);
	weft_random_seed(&rng, first_seed + seed);
	for (size_t i = 0; i < HOSTS; i++)
		used_share[i] = uniform(0.2, 0.8);
	context = (struct policy_context){.mode = mode, .has_quorum = true};
	answering = HOSTS;
	weft__heal_init(&heal, ROUND_NS, on_decision, NULL);
}

static struct health_link measure_link(size_t from, size_t to)
{
	struct health_link *link = &history[from][to];
	bool is_burst = burst_rounds[from] || burst_rounds[to];
	double loss = 0.003 + 0.03 * is_burst + link_loss[from][to] +
		      0.3 * (severity[from][HEALTH_LOSS] + severity[to][HEALTH_LOSS]);
	double lost = 0, gap = exponential(1 / loss);

	while (gap < PACKETS) {
		lost++;
		gap += exponential(1 / loss);
	}
	*link = (struct health_link){from, to, link->sent * HEALTH_DECAY + PACKETS, link->lost * HEALTH_DECAY + lost,
				     exponential(is_burst ? 0.05 : 0.002) +
					     0.3 * (severity[from][HEALTH_DELAY] + severity[to][HEALTH_DELAY])};
	return *link;
}

/* The noise: 0.3 % loss, exponential latencies and sync times, and on each host a burst of up to 20 s about every half hour. */
static void run(unsigned int rounds)
{
	while (rounds--) {
		struct health_link links[HOSTS * HOSTS];
		struct health_host hosts[HOSTS];
		struct health_report report;
		size_t count = 0;

		for (size_t i = 0; i < HOSTS; i++) {
			if (burst_rounds[i])
				burst_rounds[i]--;
			else if (weft_random_below(&rng, 180) == 0)
				burst_rounds[i] = 1 + (unsigned int)weft_random_below(&rng, 2);
		}
		for (size_t i = 0; i < answering; i++) {
			double available = (1 - used_share[i]) * (1 - severity[i][HEALTH_MEMORY]) * uniform(0.85, 1.15);

			hosts[i] = (struct health_host){
				names[i], exponential(burst_rounds[i] ? 0.08 : 0.003) + 0.3 * severity[i][HEALTH_SYNC],
				weft__health_memory_growth(&average_bytes[i], available * MEMORY_BYTES, MEMORY_BYTES,
							   ROUND_S)};
			for (size_t j = 0; j < answering; j++)
				if (i != j)
					links[count++] = measure_link(i, j);
		}
		context.now_ns += ROUND_NS;
		if (!weft__health_assess(hosts, answering, links, count, &report))
			CU_FAIL_FATAL("no memory");
		weft__heal_step(&heal, &context, &report, HOSTS);
	}
}

static bool is_applied(const char *host, const char *peer)
{
	const struct heal_case *one = weft__heal_find(&heal, host, peer);

	return one && one->is_applied;
}

/* One signal of one host worsens over 5 to 30 minutes, and then the host dies. Returns the failed requests. */
static double degrade(enum policy_mode mode, uint64_t seed, unsigned int *drained)
{
	unsigned int rounds;
	double failed = 0, power;
	size_t victim;

	start(mode, seed);
	victim = weft_random_below(&rng, HOSTS);
	rounds = 30 + (unsigned int)weft_random_below(&rng, 151);
	power = uniform(1, 3);
	run(10);
	for (unsigned int round = 1; round <= rounds + EJECTION_ROUNDS; round++) {
		double level = fmin(1, pow((double)round / rounds, power));

		severity[victim][seed % HEALTH_SIGNALS] = level;
		/* Requests fail ever more often, and the drain of one round helps only in the next. */
		failed += REQUESTS * 0.0005;
		if (!is_applied(names[victim], ""))
			failed += (round > rounds ? 1 : 0.3 * level * level) * REQUESTS / HOSTS;
		if (round < rounds)
			run(1);
	}
	*drained += is_applied(names[victim], "");
	return failed;
}

static void a_degrading_host_is_drained_before_it_fails(void)
{
	unsigned int drained = 0, drained_when_off = 0;
	double failed = 0, failed_when_off = 0;

	for (uint64_t seed = 0; seed < 200; seed++) {
		failed += degrade(POLICY_ACT, seed, &drained);
		failed_when_off += degrade(POLICY_OFF, seed, &drained_when_off);
	}
	printf("drained in %u of 200 seeds; %.0f failed requests, and %.0f with the policy off\n", drained, failed,
	       failed_when_off);
	CU_ASSERT(drained >= 180);
	CU_ASSERT_EQUAL(drained_when_off, 0);
	CU_ASSERT(failed <= failed_when_off / 2);
}

static void a_noisy_day_causes_no_decision(void)
{
	start(POLICY_ACT, 0);
	run(24 * 3600 / ROUND_S);
	for (size_t i = 0; i <= POLICY_RESOLVED; i++)
		CU_ASSERT_EQUAL(outcomes[i], 0);
}

static void advice_changes_nothing_and_is_given_once(void)
{
	start(POLICY_ADVISE, 1);
	severity[2][HEALTH_SYNC] = 0.5;
	run(50);
	CU_ASSERT(outcomes[POLICY_ADVISED] == 1 && !is_applied("h2", ""));
	CU_ASSERT_STRING_EQUAL(last.summary, "Host h2 is degrading and should be drained");
	CU_ASSERT(last.evidence_count == 1 && last.evidence[0].value > 0.15 && last.evidence[0].baseline < 0.02);
	context.mode = POLICY_ACT;
	run(1);
	CU_ASSERT(is_applied("h2", ""));
	context.mode = POLICY_OFF;
	run(1);
	CU_ASSERT(outcomes[POLICY_REVERTED] == 1 && heal.case_count == 0);
}

static void a_relapse_doubles_the_wait(void)
{
	start(POLICY_ACT, 2);
	for (unsigned int relapses = 0; relapses < 2; relapses++) {
		severity[2][HEALTH_DELAY] = 0.5;
		run(HEAL_CONFIRM_ROUNDS);
		severity[2][HEALTH_DELAY] = 0;
		run((HEAL_RECOVER_ROUNDS << relapses) - 1);
		CU_ASSERT(is_applied("h2", ""));
		run(100);
		CU_ASSERT(!is_applied("h2", "") && outcomes[POLICY_RESOLVED] == relapses + 1);
	}
}

static void a_bad_link_is_not_blamed_on_its_ends(void)
{
	start(POLICY_ACT, 3);
	link_loss[5][1] = 0.3;
	run(20);
	CU_ASSERT(is_applied("h1", "h5") && outcomes[POLICY_APPLIED] == 1);
	link_loss[5][1] = 0;
	run(100);
	CU_ASSERT(!is_applied("h1", "h5") && outcomes[POLICY_RESOLVED] == 1);
}

static void old_measurements_of_an_idle_link_do_not_count(void)
{
	const struct health_host hosts[] = {{"a", NAN, NAN}, {"b", NAN, NAN}, {"c", NAN, NAN}};
	struct health_link links[] = {{0, 1, 100, 0, 0}, {0, 2, 100, 0, 0}, {1, 2, 3, 0.5, 0.2}};
	struct health_report report;

	CU_ASSERT(weft__health_assess(hosts, 3, links, 3, &report) && report.finding_count == 0);
	links[2] = (struct health_link){1, 2, 100, 0, 0.2};
	CU_ASSERT(weft__health_assess(hosts, 3, links, 3, &report) && report.finding_count == 1);
}

static void shared_trouble_and_minorities_cause_no_action(void)
{
	start(POLICY_ACT, 4);
	for (size_t i = 0; i < HOSTS; i++)
		severity[i][HEALTH_LOSS] = severity[i][HEALTH_SYNC] = 0.3;
	run(100);
	CU_ASSERT_EQUAL(outcomes[POLICY_APPLIED], 0);
	start(POLICY_ACT, 4);
	severity[0][HEALTH_SYNC] = 0.5;
	context.has_quorum = false;
	run(20);
	context.has_quorum = true;
	answering = HOSTS / 2;
	run(20);
	CU_ASSERT(outcomes[POLICY_APPLIED] == 0 && outcomes[POLICY_WITHHELD] == 1);
}

static void at_most_a_quarter_is_drained(void)
{
	start(POLICY_ACT, 5);
	severity[0][HEALTH_SYNC] = severity[1][HEALTH_SYNC] = severity[2][HEALTH_SYNC] = 0.5;
	run(100);
	CU_ASSERT(outcomes[POLICY_APPLIED] == 2 && outcomes[POLICY_WITHHELD] == 1);
}

static void an_action_that_overloads_the_others_is_reverted(void)
{
	start(POLICY_ACT, 6);
	severity[0][HEALTH_SYNC] = 0.5;
	run(10);
	for (size_t i = 1; i < HOSTS; i++)
		severity[i][HEALTH_DELAY] = 0.2;
	run(5);
	CU_ASSERT(outcomes[POLICY_REVERTED] == 1 && !is_applied("h0", ""));
	for (size_t i = 1; i < HOSTS; i++)
		severity[i][HEALTH_DELAY] = 0;
	run(300);
	CU_ASSERT_EQUAL(outcomes[POLICY_APPLIED], 1);
}

static void a_new_leader_keeps_a_silent_host_drained_and_restores_it(void)
{
	start(POLICY_ACT, 7);
	weft__heal_adopt(&heal, "h7", "");
	answering = HOSTS - 1;
	run(30);
	CU_ASSERT(is_applied("h7", ""));
	answering = HOSTS;
	run(60);
	CU_ASSERT(!is_applied("h7", "") && outcomes[POLICY_RESOLVED] == 1);
}

static void the_guard_admits_its_burst_and_then_its_rate(void)
{
	struct policy_guard guard = {.interval_ns = 100, .burst = 2};
	unsigned int admitted = 0;

	start(POLICY_ACT, 0);
	for (; context.now_ns < 1000; context.now_ns++)
		admitted += weft__policy_admit(&guard, &context, &last);
	CU_ASSERT(admitted == 2 + 9 && last.outcome == POLICY_WITHHELD);
	context.has_quorum = false;
	CU_ASSERT_FALSE(weft__policy_admit(&guard, &context, &last));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_degrading_host_is_drained_before_it_fails),
		SUITE_CASE(a_noisy_day_causes_no_decision),
		SUITE_CASE(advice_changes_nothing_and_is_given_once),
		SUITE_CASE(a_relapse_doubles_the_wait),
		SUITE_CASE(a_bad_link_is_not_blamed_on_its_ends),
		SUITE_CASE(old_measurements_of_an_idle_link_do_not_count),
		SUITE_CASE(shared_trouble_and_minorities_cause_no_action),
		SUITE_CASE(at_most_a_quarter_is_drained),
		SUITE_CASE(an_action_that_overloads_the_others_is_reverted),
		SUITE_CASE(a_new_leader_keeps_a_silent_host_drained_and_restores_it),
		SUITE_CASE(the_guard_admits_its_burst_and_then_its_rate),
	};

	first_seed = 1000 * suite_seed();
	return suite_main("heal", cases, SUITE_COUNT(cases), argc, argv);
}
