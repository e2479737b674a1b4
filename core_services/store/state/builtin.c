/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands of the state machine itself: sessions, leases, limits and compaction.
 */
#include "state/service.h"
#include "state/state_private.h"

#include <inttypes.h>
#include <weft/errors.h>

static int compact(struct state_command *command, const Pb__Command *message)
{
	struct store *store = command->store;
	uint64_t revision = message->compact;

	if (revision > store->revision)
		return weft_set_error(WEFT_ERANGE, "cannot compact up to revision %" PRIu64 ": the latest is %" PRIu64,
				      revision, store->revision);
	weft__history_compact(store, revision);
	return 0;
}

static int set_limits(struct state_command *command, const Pb__Command *message)
{
	const Pb__Limits *limits = message->limits;
	struct store *store = command->store;

	if (limits->quota_bytes > STORE_QUOTA_MAX_BYTES || limits->history_bytes > STORE_HISTORY_MAX_BYTES)
		return weft_set_error(WEFT_ERANGE,
				      "the quota is at most %" PRIu64 " GiB, and the history %" PRIu64 " MiB",
				      STORE_QUOTA_MAX_BYTES >> 30, STORE_HISTORY_MAX_BYTES >> 20);
	if (limits->quota_bytes)
		store->usage.quota_bytes = limits->quota_bytes;
	if (limits->history_bytes)
		store->usage.history_bytes = limits->history_bytes;
	return 0;
}

static int grant_lease(struct state_command *command, const Pb__Command *message)
{
	return weft__lease_grant(command, message->grant);
}

static int renew_lease(struct state_command *command, const Pb__Command *message)
{
	return weft__lease_renew(command, message->renew);
}

static int revoke_lease(struct state_command *command, const Pb__Command *message)
{
	return weft__lease_revoke(command, message->revoke);
}

static int expire_lease(struct state_command *command, const Pb__Command *message)
{
	return weft__lease_expire(command, message->expire);
}

static int open_session(struct state_command *command, const Pb__Command *message)
{
	return weft__session_apply_open(command, message->open);
}

static int attach_session(struct state_command *command, const Pb__Command *message)
{
	return weft__session_apply_attach(command, message->attach);
}

static int close_session(struct state_command *command, const Pb__Command *message)
{
	return weft__session_apply_close(command, message->close);
}

static const struct command_handler handlers[] = {
	{PB__COMMAND__WHAT_GRANT, COMMAND_FROM_SESSION, grant_lease},
	{PB__COMMAND__WHAT_RENEW, COMMAND_FROM_ANY, renew_lease},
	{PB__COMMAND__WHAT_REVOKE, COMMAND_FROM_ANY, revoke_lease},
	{PB__COMMAND__WHAT_EXPIRE, COMMAND_FROM_MEMBER, expire_lease},
	{PB__COMMAND__WHAT_OPEN, COMMAND_FROM_MEMBER, open_session},
	{PB__COMMAND__WHAT_ATTACH, COMMAND_FROM_MEMBER, attach_session},
	{PB__COMMAND__WHAT_CLOSE, COMMAND_FROM_MEMBER, close_session},
	{PB__COMMAND__WHAT_LIMITS, COMMAND_FROM_SESSION, set_limits},
	{PB__COMMAND__WHAT_COMPACT, COMMAND_FROM_ANY, compact},
	{0},
};

const struct state_service weft__builtin_service = {.handlers = handlers, .key_spaces = ""};
