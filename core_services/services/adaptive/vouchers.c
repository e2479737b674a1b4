/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Vouches for local submitters of fast tasks that are too old to send a submit token (docs/guide/work.md). A voucher is a key in the
 * queue's namespace, so only a host that may write to the queue can make one.
 */
#include "host.h"

#include <stdio.h>
#include <weft/hash.h>
#include <weft/problem.h>

#define TTL_NS UINT64_C(30000000000)
#define RETRY_NS UINT64_C(500000000)
#define FAILURE_NS UINT64_C(10000000000)

static void add_to_hash(const char *ns, const char *path, void *hash)
{
	*(uint64_t *)hash += weft_hash_u64(weft_hash_string(ns) + 3 * weft_hash_string(path));
}

uint64_t vouchers_hash(const struct weft_member *member)
{
	uint64_t hash = 0;

	weft_member_vouchers(member, add_to_hash, &hash);
	return hash;
}

static void add_key(const char *ns, const char *path, void *keys)
{
	char name[256];

	snprintf(name, sizeof name, "%s/%s", ns, path);
	json_object_set_new(keys, name, json_pack("[ss]", ns, path));
}

static int collect(struct weft_member *member, void *keys)
{
	weft_member_vouchers(member, add_key, keys);
	return 0;
}

static int commit(struct vouchers *vouchers, struct weft_control *control, const json_t *key, bool is_wanted)
{
	struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = json_string_value(json_array_get(key, 1))};
	struct weft_config_txn txn = {.ns = json_string_value(json_array_get(key, 0)), .ops = &op, .op_count = 1};

	if (is_wanted)
		op = (struct weft_config_op){WEFT_CONFIG_SET, op.path, weft_value_string(""), vouchers->lease};
	return weft_config_commit(control, &txn, adaptive_deadline(), NULL);
}

static int keep_lease(struct vouchers *vouchers, struct weft_control *control)
{
	int rc = vouchers->lease ? weft_config_lease_renew(control, vouchers->lease, adaptive_deadline())
				 : -WEFT_EEXPIRED;

	if (rc != -WEFT_EEXPIRED)
		return rc;
	json_decref(vouchers->stored);
	vouchers->stored = json_object();
	vouchers->lease = 0;
	return weft_config_lease_grant(control, TTL_NS, adaptive_deadline(), &vouchers->lease);
}

/* A queue that refuses a change, for example by its schema, does not hold up the others. */
static int store(struct vouchers *vouchers, struct weft_control *control, json_t *wanted)
{
	int rc = keep_lease(vouchers, control), failure = 0;
	const char *name;
	json_t *key;
	void *next;

	if (rc < 0)
		return rc;
	json_object_foreach(wanted, name, key) {
		if (json_object_get(vouchers->stored, name) || rc == -WEFT_ETIMEDOUT)
			continue;
		rc = commit(vouchers, control, key, true);
		if (rc == 0)
			json_object_set(vouchers->stored, name, key);
		failure = failure ?: rc;
	}
	json_object_foreach_safe(vouchers->stored, next, name, key)
	{
		if (json_object_get(wanted, name) || rc == -WEFT_ETIMEDOUT)
			continue;
		rc = commit(vouchers, control, key, false);
		if (rc == 0)
			json_object_del(vouchers->stored, name);
		failure = failure ?: rc;
	}
	return failure;
}

/* If this fails, the lease expires. */
static void revoke_all(struct vouchers *vouchers, struct weft_control *control)
{
	if (control && vouchers->lease)
		(void)weft_config_lease_revoke(control, vouchers->lease, adaptive_deadline());
	json_decref(vouchers->stored);
	vouchers->stored = NULL;
	vouchers->lease = 0;
	vouchers->due_ns = WEFT_NEVER;
}

uint64_t vouchers_update(struct adaptive *host, uint64_t hash, uint64_t now_ns)
{
	struct vouchers *vouchers = &host->vouchers;
	struct weft_control *control;
	json_t *wanted;
	int rc;

	if (hash == vouchers->hash && now_ns < vouchers->due_ns)
		return vouchers->due_ns;
	vouchers->hash = hash;
	control = adaptive_control(host);
	if (!hash) {
		revoke_all(vouchers, control);
		return vouchers->due_ns;
	}
	wanted = json_object();
	rc = control ? adaptive_call_member(host, collect, wanted) ?: store(vouchers, control, wanted)
		     : -WEFT_EUNREACHABLE;
	json_decref(wanted);
	if (rc < 0)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "store", "vouchers", FAILURE_NS,
				   "cannot be written, so workers refuse old submitters here: %s", weft_error_text(rc));
	vouchers->due_ns = now_ns + (rc < 0 ? RETRY_NS : TTL_NS / 3);
	return vouchers->due_ns;
}
