/* SPDX-License-Identifier: Apache-2.0 */
/* The seeds of randomised tests. This has no dependencies, because simulators and fuzzers without CUnit include it too. */
#ifndef SEED_H
#define SEED_H

#include <stdint.h>
#include <stdlib.h>

#define SEEDS_PER_RUN 1000000u /* so that runs with neighbouring values of WEFT_TEST_SEED share no seed */

/* $WEFT_TEST_SEED, or 1. */
static inline uint64_t seed_of_run(void)
{
	const char *given = getenv("WEFT_TEST_SEED");

	return given && *given ? strtoull(given, NULL, 0) : 1;
}

/* One of this run's seeds. By default it equals the index. */
static inline uint64_t nth_seed(uint64_t index)
{
	return (seed_of_run() - 1) * SEEDS_PER_RUN + index;
}

#endif
