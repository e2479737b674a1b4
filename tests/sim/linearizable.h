/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether what clients saw of one register could have happened one operation at a time. Linearizability is local (Herlihy and
 * Wing, 1990), so a store is checked key by key.
 */
#ifndef LINEARIZABLE_H
#define LINEARIZABLE_H

#include <stdbool.h>
#include <stdint.h>

#define OPERATION_UNANSWERED UINT64_MAX /* it may take effect at any later time, or never */

enum operation_type { OPERATION_GET, OPERATION_PUT, OPERATION_CAS };

struct operation {
	enum operation_type type;
	bool refused;              /* a compare-and-set that found another value */
	uint64_t expected, value;  /* a register begins with 0 */
	uint64_t called, returned; /* on any one clock */
};

/* The operations are in the order of their calls. */
bool is_linearizable(const struct operation *operations, unsigned int count);

#endif
