/* SPDX-License-Identifier: Apache-2.0 */
/* Fault specifications that follow WEFT_TEST_SEED. */
#ifndef WEFT_TESTS_FAULT_SEEDED_H
#define WEFT_TESTS_FAULT_SEEDED_H

#include "seed.h"

#include <stdio.h>

#define SEEDED_MAX_BYTES 128
/* The text lives until the end of the caller's block. */
#define SEEDED(index, faults) with_seed((char[SEEDED_MAX_BYTES]){0}, index, faults)

static inline const char *with_seed(char *text, uint64_t index, const char *faults)
{
	snprintf(text, SEEDED_MAX_BYTES, "seed=%llu,%s", (unsigned long long)nth_seed(index), faults);
	return text;
}

#endif
