/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's options: defaults, checks that name the field, and copies of what the caller may free.
 */
#include "context/memory.h"
#include "node/networks.h"
#include "node/node_private.h"
#include "node/timeouts.h"
#include "wire/control.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <weft/opts.h>
#include <weft/parse.h>
#include <weft_internal/local_socket.h>
#include <weft_internal/node_flags.h>

#define LINKS_DEFAULT 4096u /* one host gets half */
#define MEMORY_MIN_BYTES ((size_t)8 << 20)

void weft_node_opts_init(struct weft_node_opts *opts, size_t size)
{
	const struct weft_node_opts defaults = {
		.role = WEFT_NODE_LEAF | WEFT_NODE_MEMBER,
		.worker_count = 1,
		.idle = WEFT_IDLE_ADAPTIVE,
		.pages = WEFT_PAGES_AUTO,
		.memory_max_bytes = (size_t)1 << 30,
		.link_idle_ns = UINT64_C(300000000000),
		.links_max = LINKS_DEFAULT,
		.channels_max = 1024,
		.connections_max = 256,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const struct weft_node_opts *opts)
{
	if (opts->name && !weft__name_valid(opts->name))
		return weft_set_error(WEFT_EINVAL,
				      "name \"%s\": a node's name is 1 to %d of [A-Za-z0-9._-], with no leading dot",
				      opts->name, WEFT_NAME_MAX);
	if (!opts->role || opts->role & ~(unsigned int)(WEFT_NODE_LEAF | WEFT_NODE_MEMBER))
		return weft_set_error(WEFT_EINVAL, "role %#x: allowed are leaf, member or both", opts->role);
	if (opts->worker_count > WEFT__WORKERS_MAX / 2)
		return weft_set_error(WEFT_EINVAL, "worker_count %u: the limit is %d", opts->worker_count,
				      WEFT__WORKERS_MAX / 2);
	if ((unsigned int)opts->idle > WEFT_IDLE_LINGER)
		return weft_set_error(WEFT_EINVAL, "idle %d is not an idle strategy", (int)opts->idle);
	if ((unsigned int)opts->pages > WEFT_PAGES_HUGETLB)
		return weft_set_error(WEFT_EINVAL, "pages %d is not a page kind", (int)opts->pages);
	if (opts->memory_max_bytes < MEMORY_MIN_BYTES)
		return weft_set_error(WEFT_EINVAL, "memory_max_bytes %zu: a node needs at least %zu",
				      opts->memory_max_bytes, MEMORY_MIN_BYTES);
	if (opts->memory_max_bytes > WEFT_PATH_MEMORY_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL,
				      "memory_max_bytes %zu: a node has at most %zu, because its peers map no more; "
				      "open several nodes",
				      opts->memory_max_bytes, (size_t)WEFT_PATH_MEMORY_MAX_BYTES);
	if (weft__check_initial_memory(opts->initial_memory_bytes) < 0)
		return -WEFT_EINVAL;
	if (!opts->links_max || !opts->channels_max)
		return weft_set_error(WEFT_EINVAL, "links_max %u, channels_max %u: a node needs at least one of each",
				      opts->links_max, opts->channels_max);
	if (opts->flags & ~(uint64_t)(WEFT_NODE_MANY_PEERS | WEFT_NODE_PSK_ONLY | WEFT__NODE_LAST_ADDRESS_FIRST |
				      WEFT__NODE_LAZY_MEMORY))
		return weft_set_error(WEFT_EINVAL, "flags %#llx: some are unknown; use a newer weft",
				      (unsigned long long)opts->flags);
	if (!opts->connections_max)
		return weft_set_error(WEFT_EINVAL, "connections_max 0: to disable verbs, give no verbs address");
	return 0;
}

/* PROGRAM-PID, with what a name may not hold replaced. */
static void default_name(char name[WEFT_NAME_MAX + 1])
{
	snprintf(name, WEFT_NAME_MAX + 1, "%.48s-%d", program_invocation_short_name, (int)getpid());
	for (char *at = name; *at; at++) {
		char one[2] = {*at, 0};

		if (!weft__name_valid(one) && !(at > name && *at == '.'))
			*at = '_';
	}
}

/* NULL stays NULL; false when there is no memory. */
static bool copy_string(const char *from, char **to)
{
	*to = from ? strdup(from) : NULL;
	return !from || *to;
}

/* One word of WEFT_REQUIRE. */
static int require_part(void *user, const char *word)
{
	unsigned int *require = user;
	char known[128] = "";

	for (unsigned int bit = 1; bit <= WEFT_REQUIRE_NETWORKS; bit <<= 1) {
		const char *name = weft_require_name((enum weft_require)bit);
		size_t len = strlen(known);

		if (strcmp(word, name) == 0) {
			*require |= bit;
			return 0;
		}
		snprintf(known + len, sizeof known - len, "%s%s", len ? ", " : "", name);
	}
	return weft_set_error(WEFT_EINVAL, "WEFT_REQUIRE: \"%.40s\" is not one of %s", word, known);
}

/* The caller's list, even an empty one, overrides the environment. */
static int take_allowed_uids(struct weft_node *node, const uint32_t *uids, unsigned int count)
{
	static const uint32_t no_uids;
	unsigned int *taken = &node->core.opts.allowed_uid_count;
	int rc = 0;

	*taken = uids ? count : 0;
	if (*taken && !(node->allowed_uids = calloc(count, sizeof *uids)))
		return weft_set_error(WEFT_ENOMEM, "no memory for a list of users");
	if (*taken)
		memcpy(node->allowed_uids, uids, count * sizeof *uids);
	else if (!uids && !node->core.simulation)
		rc = weft__local_users_from_environment(&node->allowed_uids, taken);
	/* Never NULL: a node that is opened with these options must not fall back to the environment. */
	node->core.opts.allowed_uids = node->allowed_uids ?: &no_uids;
	return rc;
}

static int read_links_max(struct weft_node_opts *opts)
{
	const char *text = secure_getenv("WEFT_LINKS_MAX");
	uint64_t count;

	if (opts->links_max != LINKS_DEFAULT || !text || !*text)
		return 0;
	if (weft_parse_number(text, 1, 1u << 20, &count) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_LINKS_MAX: %s", weft_last_error());
	opts->links_max = (unsigned int)count;
	return 0;
}

int weft__node_opts_take(struct weft_node *node, const struct weft_node_opts *opts)
{
	int rc = check(opts);

	if (rc < 0)
		return rc;
	if (opts->name)
		strcpy(node->core.name, opts->name);
	else
		default_name(node->core.name);
	node->core.opts = *opts;
	rc = take_allowed_uids(node, opts->allowed_uids, opts->allowed_uid_count);
	if (rc == 0 && !node->core.simulation)
		rc = weft__network_each(secure_getenv("WEFT_REQUIRE"), ',', require_part, &node->core.opts.require);
	if (rc == 0 && !node->core.simulation)
		rc = read_links_max(&node->core.opts) ?: weft__runner_read_cores(node);
	if (rc == 0)
		rc = weft__timeouts_resolve(&node->core.opts, !node->core.simulation);
	if (rc < 0)
		return rc;
	if (!copy_string(opts->cores, &node->cores) || !copy_string(opts->runtime_dir, &node->runtime_dir))
		return weft_set_error(WEFT_ENOMEM, "no memory for a node's options");
	node->core.opts.name = node->core.name;
	node->core.opts.cores = node->cores;
	node->core.opts.runtime_dir = node->runtime_dir;
	node->core.opts.driver = node->core.opts.faults = node->core.opts.trust = NULL;
	node->core.opts.listen = node->core.opts.peers = node->core.opts.security = node->core.opts.share = NULL;
	node->core.opts.key_file = node->core.opts.tls_dir = node->core.opts.direct_ports = NULL;
	node->core.opts.runner_cores = NULL;
	node->core.opts.key = NULL;
	if (opts->hardening && prctl(PR_SET_DUMPABLE, 0) < 0)
		return weft_set_error(weft_error_from_errno(errno), "hardening: PR_SET_DUMPABLE: %s", strerror(errno));
	return 0;
}

void weft__node_opts_drop(struct weft_node *node)
{
	free(node->cores);
	free(node->runtime_dir);
	free(node->allowed_uids);
}
