/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tables of cases of the conformance suite of datagram drivers, one for each file.
 */
#ifndef NET_CONFORMANCE_H
#define NET_CONFORMANCE_H

#include <stdbool.h>
#include <stdint.h>

struct net_case {
	const char *sentence;
	void (*run)(void);
	uint32_t needs, unless; /* enum weft_net_caps */
};

#define NET_CASE(function, needs)             \
	{                                     \
#function, function, needs, 0 \
	}
#define NET_CASE_UNLESS(function, unless)      \
	{                                      \
#function, function, 0, unless \
	}
#define NET_CASES_END \
	{             \
		0     \
	}

extern const struct net_case net_sending[], net_steering[], net_addresses[], net_life[], net_waking[], net_threads[];

/* Makes what nets of the kind need, then does as node_use. Each program of the suite has its own. */
bool net_conformance_use(const char *kind);

#endif
