/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRLs that nodes pass on to each other, and what a node knows of its own revocation.
 */
#include "node/node_private.h"
#include "node/security.h"

#include <stdatomic.h>
#include <weft/clock.h>
#include <weft_internal/credentials_hash.h>

#define REFUSAL_VALID_NS UINT64_C(30000000000) /* not for ever, since a later CRL may lift a hold */

static int check(struct weft_node *node)
{
	return node->security.is_set && node->security.shared.certificates
		       ? weft__node_fork_check(&node->core)
		       : weft_set_error_static(WEFT_ENOENT, "the node has no certificate of its own");
}

int weft_node_export_crls(struct weft_node *node, uint64_t *version, char **out)
{
	struct weft__security *security = &node->security.shared;
	uint64_t current = UINT64_C(1) + atomic_load_explicit(&security->reloads, memory_order_relaxed);
	struct iovec text;
	int rc = check(node);

	if (rc == 0 && *version == current)
		return weft_set_error_static(WEFT_EAGAIN, "the CRLs have not changed");
	rc = rc ?: security->module->crls_export(security->credentials, &text);
	if (rc < 0)
		return rc;
	*version = current;
	*out = text.iov_base;
	return 0;
}

int weft_node_import_crls(struct weft_node *node, const char *text)
{
	struct weft__security *security = &node->security.shared;
	int rc = check(node) ?: security->module->crls_import(security->credentials, text);

	if (rc <= 0)
		return rc;
	atomic_fetch_add_explicit(&security->reloads, 1, memory_order_relaxed);
	atomic_fetch_add_explicit(&security->generation, 1, memory_order_relaxed);
	return 0;
}

bool weft_node_is_revoked(struct weft_node *node)
{
	struct weft__security *security = &node->security.shared;
	uint64_t refused_ns = atomic_load_explicit(&security->revoked_ns, memory_order_relaxed);

	if (!node->security.is_set || !security->certificates)
		return false;
	if (refused_ns && weft_clock_now(weft_clock_real()) < refused_ns + REFUSAL_VALID_NS &&
	    atomic_load_explicit(&security->revoked_reloads, memory_order_relaxed) ==
		    atomic_load_explicit(&security->reloads, memory_order_relaxed))
		return true;
	return security->module->is_revoked(security->credentials);
}

uint64_t weft__node_credentials_hash(struct weft_node *node)
{
	struct weft__security *security = &node->security.shared;

	if (!node->security.is_set || !security->certificates)
		return 0;
	return security->module->credentials_hash(security->credentials);
}
