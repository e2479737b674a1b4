/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How processes divide a shared rate. Pure: each computes its own share from the same demands, so the shares add up to the rate.
 */
#ifndef WEFT_COORDINATION_GUARD_SHARE_H
#define WEFT_COORDINATION_GUARD_SHARE_H

#include <math.h>
#include <stdint.h>
#include <sys/param.h>

#define DEMAND_UNLIMITED UINT32_MAX

/* In calls per second, with headroom. A power of two, so that a steady caller has nothing new to write to the log. */
static inline uint32_t share_demand(uint64_t admitted, uint64_t elapsed_ns)
{
	double wanted = 1.25e9 * (double)admitted / (double)elapsed_ns;
	uint32_t demand = admitted > 0;

	while (demand < wanted && demand < 1u << 31)
		demand *= 2;
	return demand;
}

/* An idle process keeps a tenth of an equal share, so that its next call need not wait for a report. */
static inline double share_wanted(double rate, unsigned int count, uint32_t demand)
{
	return demand == DEMAND_UNLIMITED ? INFINITY : MAX(demand, rate / count / 10);
}

/* Max-min fairness: demands below a common level are met, and the others get that level. What is left is split equally. */
static inline double share_of(double rate, const uint32_t *demands, unsigned int count, unsigned int self)
{
	double level = rate / count, own = share_wanted(rate, count, demands[self]);
	unsigned int met_before = 0;

	for (;;) {
		unsigned int met = 0;
		double left = rate;

		for (unsigned int i = 0; i < count; i++) {
			double wanted = share_wanted(rate, count, demands[i]);

			met += wanted <= level;
			left -= wanted <= level ? wanted : 0;
		}
		if (met == count)
			return own + left / count;
		if (met <= met_before)
			return MIN(own, level);
		met_before = met;
		level = left / (count - met);
	}
}

#endif
