/* SPDX-License-Identifier: Apache-2.0 */
#include "mistake.h"
#include "seed.h"
#include "world.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEEDS_FOR_A_MISTAKE 2000
#define SEEDS_THAT_REACH_ALL 200

static const char usage[] = "Runs Raft groups through faults, and checks them (docs/internals/testing.md).\n"
			    "  --seed N        the first seed (1, unless WEFT_TEST_SEED is set)\n"
			    "  --seeds N       how many (1)\n"
			    "  --members N     1 to 7, or 0 for any of them (5)\n"
			    "  --trace         prints all that happens\n"
			    "Only raft_sim_mistaken:\n"
			    "  --mistake NAME  makes that one of mistakes.txt\n"
			    "  --mistakes      then makes each in turn, which must be caught within 2000 seeds\n"
			    "Exit status: 0 all is well, 1 it is not, 2 wrong usage.\n";

struct plan {
	uint64_t seed, seeds;
	unsigned int members;
	bool tracing, mistakes;
};

unsigned int mistake;

static bool report(const struct plan *plan, const uint64_t *tallies)
{
#define X(name, text) text,
	static const char *const texts[] = {TALLIES(X)};
#undef X
	bool must_reach = plan->seeds >= SEEDS_THAT_REACH_ALL && (!plan->members || plan->members >= 3), reached = true;

	printf("%lu seeds: every property holds, every history is linearizable\n", plan->seeds);
	for (unsigned int i = 0; i < TALLY_COUNT; i++) {
		printf("%12lu %s%s\n", tallies[i], texts[i], must_reach && !tallies[i] ? ": NEVER REACHED" : "");
		reached &= tallies[i] > 0;
	}
	return reached || !must_reach;
}

static bool run_seeds(const struct plan *plan)
{
	uint64_t tallies[TALLY_COUNT] = {0};

	for (uint64_t seed = plan->seed; seed - plan->seed < plan->seeds; seed++) {
		if (!run_seed(seed, plan->members, plan->tracing)) {
			printf("seed %lu violates %s\n", seed, world.violation);
			printf("replay: %s --seed %lu --members %u%s%s --trace\n", program_invocation_name, seed,
			       plan->members, mistake ? " --mistake " : "", mistake ? mistake_names[mistake - 1] : "");
			return false;
		}
		for (unsigned int i = 0; i < TALLY_COUNT; i++)
			tallies[i] += world.tallies[i];
	}
	return report(plan, tallies);
}

/* A seed counts only if it passes without the mistake. */
static bool is_caught(const struct plan *plan, unsigned int which)
{
	printf("%-36s ", mistake_names[which - 1]);
	mistake = which;
	for (uint64_t seed = plan->seed; seed - plan->seed < SEEDS_FOR_A_MISTAKE; seed++) {
		if (run_seed(seed, plan->members, false))
			continue;
		printf("seed %4lu  %s\n", seed, world.violation);
		mistake = 0;
		if (run_seed(seed, plan->members, false))
			return true;
		puts("  which FAILS WITHOUT IT too");
		return false;
	}
	puts("NOT CAUGHT");
	return false;
}

static bool catch_mistakes(const struct plan *plan)
{
	unsigned int count = 0, caught = 0;

	while (mistake_names[count])
		caught += is_caught(plan, ++count);
	printf("%u of %u mistakes caught\n", caught, count);
	return count && caught == count;
}

static _Noreturn void refuse(const char *argument)
{
	fprintf(stderr, "%s: cannot use '%s'\n%s", program_invocation_name, argument, usage);
	exit(2);
}

static uint64_t number(const char *text, uint64_t most)
{
	char *end;
	uint64_t value = strtoull(text, &end, 10);

	if (end == text || *end || value > most)
		refuse(text);
	return value;
}

static unsigned int mistake_named(const char *name)
{
	for (unsigned int i = 0; mistake_names[i]; i++)
		if (!strcmp(mistake_names[i], name))
			return i + 1;
	refuse(name);
}

int main(int argc, char **argv)
{
	static const struct option options[] = {
		{"seed", required_argument, NULL, 's'},    {"seeds", required_argument, NULL, 'n'},
		{"members", required_argument, NULL, 'm'}, {"trace", no_argument, NULL, 't'},
		{"mistake", required_argument, NULL, 'x'}, {"mistakes", no_argument, NULL, 'X'},
		{"help", no_argument, NULL, 'h'},          {0},
	};
	struct plan plan = {.seed = nth_seed(1), .seeds = 1, .members = 5};

	setlinebuf(stdout);
	for (int option; (option = getopt_long(argc, argv, "-:", options, NULL)) != -1;) {
		if (option == 's')
			plan.seed = number(optarg, INT64_MAX);
		else if (option == 'n')
			plan.seeds = number(optarg, INT64_MAX);
		else if (option == 'm')
			plan.members = number(optarg, MACHINES_MAX);
		else if (option == 't')
			plan.tracing = true;
		else if (option == 'x')
			mistake = mistake_named(optarg);
		else if (option == 'X')
			plan.mistakes = true;
		else if (option == 'h')
			return fputs(usage, stdout) == EOF;
		else
			refuse(argv[optind - 1]);
	}
	return !run_seeds(&plan) || (plan.mistakes && !catch_mistakes(&plan));
}
