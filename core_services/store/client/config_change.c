/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What changes the configuration, as commands. What they say is judged by the state, where they are applied.
 */
#include "client/control_private.h"

#define TXN_ITEMS_MAX 16384u

/* A command with one field set. */
#define COMMAND(WHAT, field, value)                                                                               \
	(&(Pb__Command){PROTOBUF_C_MESSAGE_INIT(&pb__command__descriptor), .what_case = PB__COMMAND__WHAT_##WHAT, \
			.field = (value)})

_Static_assert((int)WEFT_CONFIG_IF_UNCHANGED == PB__COMPARE__WHAT__UNCHANGED &&
		       (int)WEFT_CONFIG_SET_SCHEMA == PB__OPERATION__WHAT__SCHEMA,
	       "the public numbers are those of the wire");

struct change_wait {
	struct client_wait wait;
	struct weft_config_result *out;
};

static void on_result(int status, const Pb__Result *result, const struct client_then *then)
{
	weft_config_done_fn *done = (weft_config_done_fn *)then->callback;

	done(status, status < 0 ? NULL : &(struct weft_config_result){result->revision, result->changes, result->id},
	     then->user);
}

static int start(struct weft_control *control, const Pb__Command *command, uint64_t deadline_ns,
		 weft_config_done_fn *done, void *user)
{
	return weft__client_command(control, command, deadline_ns,
				    (struct client_then){done ? on_result : NULL, (void (*)(void))done, user});
}

static void end_wait(int status, const struct weft_config_result *result, void *user)
{
	struct change_wait *waiter = user;

	if (result && waiter->out)
		*waiter->out = *result;
	weft__client_wait_end(status, &waiter->wait);
}

static int run(struct weft_control *control, const Pb__Command *command, uint64_t deadline_ns,
	       struct weft_config_result *out)
{
	struct change_wait waiter = {.out = out};
	int rc = weft__client_wait_begin(control, &waiter.wait);

	if (rc == 0)
		rc = start(control, command, deadline_ns, end_wait, &waiter);
	return rc < 0 ? rc : weft__client_wait(control, &waiter.wait);
}

/* ---- transactions; what builds one fails when the scratch is used up ---- */

static bool encode(struct scratch *scratch, const struct weft_value *value, ProtobufCBinaryData *out)
{
	if (value->type == WEFT_VALUE_NONE)
		return true;
	out->len = weft_value_encode(value, NULL, 0);
	out->data = weft__scratch_take(scratch, out->len);
	return out->data && weft_value_encode(value, out->data, out->len);
}

static Pb__Compare *build_compare(struct scratch *scratch, const struct weft_config_compare *compare)
{
	Pb__Compare *message = weft__scratch_take(scratch, sizeof *message);

	if (!message)
		return NULL;
	pb__compare__init(message);
	message->what = (Pb__Compare__What)compare->test;
	message->path = (char *)compare->path;
	message->revision = compare->revision;
	return encode(scratch, &compare->value, &message->value) ? message : NULL;
}

static Pb__Operation *build_operation(struct scratch *scratch, const struct weft_config_op *op)
{
	Pb__Operation *message = weft__scratch_take(scratch, sizeof *message);

	if (!message)
		return NULL;
	pb__operation__init(message);
	message->what = (Pb__Operation__What)op->action;
	message->path = (char *)op->path;
	message->lease = op->lease;
	return encode(scratch, &op->value, &message->value) ? message : NULL;
}

static bool build(struct scratch *scratch, const struct weft_config_txn *txn, Pb__Transaction *out)
{
	weft__scratch_reset(scratch);
	pb__transaction__init(out);
	out->ns = (char *)txn->ns;
	out->force = (txn->flags & WEFT_CONFIG_FORCE) != 0;
	out->dry_run = (txn->flags & WEFT_CONFIG_DRY_RUN) != 0;
	out->n_compares = txn->compare_count;
	out->compares = weft__scratch_take(scratch, txn->compare_count * sizeof(Pb__Compare *));
	out->n_operations = txn->op_count;
	out->operations = weft__scratch_take(scratch, txn->op_count * sizeof(Pb__Operation *));
	for (size_t i = 0; i < txn->compare_count; i++)
		if (!(out->compares[i] = build_compare(scratch, &txn->compares[i])))
			return false;
	for (size_t i = 0; i < txn->op_count; i++)
		if (!(out->operations[i] = build_operation(scratch, &txn->ops[i])))
			return false;
	return true;
}

/* What the state cannot see: on the wire no path is the empty one, and there is no place for other flags. */
static int check(const struct weft_config_txn *txn)
{
	if (txn->flags & ~(unsigned int)(WEFT_CONFIG_FORCE | WEFT_CONFIG_DRY_RUN))
		return weft_set_error(WEFT_EINVAL, "flags %#x of a transaction: not all are known", txn->flags);
	for (size_t i = 0; i < txn->op_count; i++)
		if (txn->ops[i].action == WEFT_CONFIG_DELETE_PREFIX && !txn->ops[i].path)
			return weft_set_error(WEFT_EINVAL, "operation %zu names no prefix; \"\" deletes all paths",
					      i + 1);
	return 0;
}

int weft_config_commit_async(struct weft_control *control, const struct weft_config_txn *txn, uint64_t deadline_ns,
			     weft_config_done_fn *done, void *user)
{
	Pb__Transaction message;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	if (txn->compare_count > TXN_ITEMS_MAX || txn->op_count > TXN_ITEMS_MAX ||
	    !build(&control->building, txn, &message))
		return weft_set_error(
			WEFT_EMSGSIZE,
			"a transaction has less than 2 MiB, and at most %u compares and as many operations: make several",
			TXN_ITEMS_MAX);
	rc = check(txn);
	return rc < 0 ? rc : start(control, COMMAND(TRANSACTION, transaction, &message), deadline_ns, done, user);
}

int weft_config_commit(struct weft_control *control, const struct weft_config_txn *txn, uint64_t deadline_ns,
		       struct weft_config_result *out)
{
	struct change_wait waiter = {.out = out};
	int rc = weft__client_wait_begin(control, &waiter.wait);

	if (rc == 0)
		rc = weft_config_commit_async(control, txn, deadline_ns, end_wait, &waiter);
	return rc < 0 ? rc : weft__client_wait(control, &waiter.wait);
}

int weft_config_set(struct weft_control *control, const char *ns, const char *path, struct weft_value value,
		    uint64_t deadline_ns, struct weft_config_result *out)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, path, value, 0};

	return weft_config_commit(control, &(struct weft_config_txn){ns, .ops = &op, .op_count = 1}, deadline_ns, out);
}

int weft_config_set_async(struct weft_control *control, const char *ns, const char *path, struct weft_value value,
			  uint64_t deadline_ns, weft_config_done_fn *done, void *user)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, path, value, 0};
	struct weft_config_txn txn = {ns, .ops = &op, .op_count = 1};

	return weft_config_commit_async(control, &txn, deadline_ns, done, user);
}

int weft_config_cas(struct weft_control *control, const char *ns, const char *path, uint64_t revision,
		    struct weft_value value, uint64_t deadline_ns, struct weft_config_result *out)
{
	struct weft_config_compare compare = {WEFT_CONFIG_IF_REVISION, path, .revision = revision};
	struct weft_config_op op = {WEFT_CONFIG_SET, path, value, 0};

	return weft_config_commit(control, &(struct weft_config_txn){ns, &compare, 1, &op, 1, 0}, deadline_ns, out);
}

int weft_config_delete(struct weft_control *control, const char *ns, const char *path, uint64_t deadline_ns,
		       struct weft_config_result *out)
{
	struct weft_config_op op = {WEFT_CONFIG_DELETE, .path = path};

	return weft_config_commit(control, &(struct weft_config_txn){ns, .ops = &op, .op_count = 1}, deadline_ns, out);
}

/* ---- the others ---- */

int weft_config_compact(struct weft_control *control, uint64_t revision, uint64_t deadline_ns)
{
	return run(control, COMMAND(COMPACT, compact, revision), deadline_ns, NULL);
}

int weft_config_set_limits(struct weft_control *control, uint64_t quota_bytes, uint64_t history_bytes,
			   uint64_t deadline_ns)
{
	Pb__Limits limits = PB__LIMITS__INIT;

	limits.quota_bytes = quota_bytes;
	limits.history_bytes = history_bytes;
	return run(control, COMMAND(LIMITS, limits, &limits), deadline_ns, NULL);
}

int weft_config_lease_grant(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns, uint64_t *out)
{
	struct weft_config_result result = {0};
	int rc = run(control, COMMAND(GRANT, grant, ttl_ns), deadline_ns, &result);

	if (rc == 0)
		*out = result.lease;
	return rc;
}

int weft_config_lease_grant_async(struct weft_control *control, uint64_t ttl_ns, uint64_t deadline_ns,
				  weft_config_done_fn *done, void *user)
{
	return start(control, COMMAND(GRANT, grant, ttl_ns), deadline_ns, done, user);
}

int weft_config_lease_renew(struct weft_control *control, uint64_t lease, uint64_t deadline_ns)
{
	return run(control, COMMAND(RENEW, renew, lease), deadline_ns, NULL);
}

int weft_config_lease_revoke(struct weft_control *control, uint64_t lease, uint64_t deadline_ns)
{
	return run(control, COMMAND(REVOKE, revoke, lease), deadline_ns, NULL);
}

int weft_config_lease_revoke_async(struct weft_control *control, uint64_t lease, uint64_t deadline_ns,
				   weft_config_done_fn *done, void *user)
{
	return start(control, COMMAND(REVOKE, revoke, lease), deadline_ns, done, user);
}
