/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's timeouts: from the options, else from the environment, else left at 0 for the default.
 */
#include "node/timeouts.h"

#include "node/node_private.h"
#include "path/path.h"

#include <stdlib.h>
#include <weft/parse.h>

#define SECOND_NS UINT64_C(1000000000)
#define TIMEOUT_MIN_NS (SECOND_NS / 10)
#define TIMEOUT_MAX_NS (SECOND_NS * 86400 * 365)

static int resolve(uint64_t *timeout_ns, uint64_t min_ns, const char *option, const char *variable,
		   bool use_environment)
{
	const char *text = use_environment ? secure_getenv(variable) : NULL;

	if (*timeout_ns && *timeout_ns < min_ns)
		return weft_set_error(WEFT_EINVAL, "%s %llu: the minimum is 100 ms, and the unit is nanoseconds",
				      option, (unsigned long long)*timeout_ns);
	if (*timeout_ns > TIMEOUT_MAX_NS) /* WEFT_NEVER, which deadlines can't be added to */
		*timeout_ns = TIMEOUT_MAX_NS;
	if (*timeout_ns || !text || !*text)
		return 0;
	if (weft_parse_duration(text, SECOND_NS, min_ns, TIMEOUT_MAX_NS, timeout_ns) < 0)
		return weft_set_error(WEFT_EINVAL, "%s: %s", variable, weft_last_error());
	*timeout_ns += !*timeout_ns; /* 0 would mean the default */
	return 0;
}

int weft__timeouts_resolve(struct weft_node_opts *opts, bool use_environment)
{
	int rc = resolve(&opts->peer_timeout_ns, TIMEOUT_MIN_NS, "peer_timeout_ns", "WEFT_PEER_TIMEOUT",
			 use_environment);

	if (rc == 0)
		rc = resolve(&opts->stall_timeout_ns, TIMEOUT_MIN_NS, "stall_timeout_ns", "WEFT_STALL_TIMEOUT",
			     use_environment);
	if (rc == 0)
		rc = resolve(&opts->connect_timeout_ns, TIMEOUT_MIN_NS, "connect_timeout_ns", "WEFT_CONNECT_TIMEOUT",
			     use_environment);
	if (rc == 0)
		rc = resolve(&opts->linger_ns, 0, "linger_ns", "WEFT_LINGER", use_environment);
	return rc;
}

int weft_node_set_peer_timeout(struct weft_node *node, uint64_t timeout_ns)
{
	int rc = weft__node_fork_check(&node->core);

	if (rc < 0)
		return rc;
	if (timeout_ns < TIMEOUT_MIN_NS)
		return weft_set_error(WEFT_EINVAL, "the minimum peer timeout is 100 ms, and the unit is nanoseconds");
	if (timeout_ns > TIMEOUT_MAX_NS)
		timeout_ns = TIMEOUT_MAX_NS;
	__atomic_store_n(&node->core.opts.peer_timeout_ns, timeout_ns, __ATOMIC_RELAXED);
	for (unsigned int i = 0; i < node->core.rail_count; i++)
		if (node->core.rails[i].datagrams)
			weft__path_set_peer_timeout(node->core.rails[i].device, timeout_ns);
	return 0;
}
