/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's timeouts: from the options, else from the environment, else left at 0 for each driver's default.
 */
#include "node/timeouts.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/parse.h>

#define SECOND_NS UINT64_C(1000000000)
#define TIMEOUT_MIN_NS (SECOND_NS / 10)
#define TIMEOUT_MAX_NS (SECOND_NS * 86400 * 365)

static int resolve(uint64_t *timeout_ns, const char *option, const char *variable, bool use_environment)
{
	const char *text = use_environment ? secure_getenv(variable) : NULL;
	char why[256];

	if (*timeout_ns && *timeout_ns < TIMEOUT_MIN_NS)
		return weft_set_error(WEFT_EINVAL, "%s %llu: the minimum is 100 ms, and the unit is nanoseconds",
				      option, (unsigned long long)*timeout_ns);
	if (*timeout_ns > TIMEOUT_MAX_NS) /* WEFT_NEVER, which deadlines can't be added to */
		*timeout_ns = TIMEOUT_MAX_NS;
	if (*timeout_ns || !text || !*text ||
	    weft_parse_duration(text, SECOND_NS, TIMEOUT_MIN_NS, TIMEOUT_MAX_NS, timeout_ns) == 0)
		return 0;
	snprintf(why, sizeof why, "%s", weft_last_error());
	return weft_set_error(WEFT_EINVAL, "%s: %s", variable, why);
}

int weft__timeouts_resolve(struct weft_node_opts *opts, bool use_environment)
{
	int rc = resolve(&opts->peer_timeout_ns, "peer_timeout_ns", "WEFT_PEER_TIMEOUT", use_environment);

	if (rc < 0)
		return rc;
	return resolve(&opts->connect_timeout_ns, "connect_timeout_ns", "WEFT_CONNECT_TIMEOUT", use_environment);
}
