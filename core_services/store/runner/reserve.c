/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Freeing space can take some first: a worker must start, register and claim a task before it can delete it. Such commands may
 * use a reserve above the quota. The leader decides and marks them in the log, so all members apply them alike.
 */
#include "runner/ca_guard.h"
#include "runner/runner.h"
#include "state/command.h"
#include "state/store.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/members.h>
#include <weft/service.h>
#include <weft_internal/replay_topics.h>

#define RESERVE_MIN_BYTES (UINT64_C(1) << 20)
#define RESERVE_SHARE 16                      /* the reserve is this fraction of the quota */
#define UNAPPLIED_BYTES (UINT64_C(1) << 20)   /* allowance for the entries before the command */
#define COMMAND_MAX_BYTES ((size_t)256 << 10) /* a claim rewrites its task */
#define WORK_NAMESPACES "work."

static uint64_t reserve_bytes(struct store_usage usage)
{
	return MAX(usage.quota_bytes / RESERVE_SHARE, RESERVE_MIN_BYTES);
}

static bool is_available(struct replica *replica, struct store_usage usage)
{
	uint64_t base_bytes = MAX(usage.quota_bytes, usage.used_bytes); /* the quota may be set below the usage */

	if (replica->reserve.quota_bytes != usage.quota_bytes || base_bytes < replica->reserve.base_bytes)
		replica->reserve.base_bytes = base_bytes;
	replica->reserve.quota_bytes = usage.quota_bytes;
	return usage.used_bytes + UNAPPLIED_BYTES > usage.quota_bytes &&
	       usage.used_bytes < replica->reserve.base_bytes + reserve_bytes(usage);
}

/* An older member would stop at a marked command. */
static bool is_supported(const struct replica *replica)
{
	const struct raft_membership *membership = weft__raft_membership(replica->raft);
	const struct mirror_record *record;

	for (unsigned int i = 0; i < membership->count; i++)
		if (weft__level_of(&membership->members[i]) < FEATURE_LEVEL_RESERVE)
			return false;
	for (unsigned int i = 0; (record = weft__mirror_record(replica->mirroring.protocol, i)); i++)
		if (weft__level_of(&record->member) < FEATURE_LEVEL_RESERVE)
			return false;
	return true;
}

static bool has_prefix(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Other registrations get only half of the reserve, so that they cannot keep workers and supervisors from starting. */
static bool is_essential(const Pb__RegistryCommand *command)
{
	return command->what != PB__REGISTRY_COMMAND__WHAT__REGISTER || has_prefix(command->name, WORK_NAMESPACES) ||
	       has_prefix(command->name, WEFT_SERVICE_NAMESPACE "/");
}

static bool is_entitled(const Pb__Command *command, bool is_half_free)
{
	const Pb__Transaction *txn = command->transaction;

	if (command->what_case != PB__COMMAND__WHAT_TRANSACTION)
		return command->what_case == PB__COMMAND__WHAT_REGISTRY &&
		       (is_half_free || is_essential(command->registry));
	if (strcmp(txn->ns, WEFT_TOPOLOGY_NAMESPACE) == 0 || strcmp(txn->ns, WEFT_SERVICE_NAMESPACE) == 0 ||
	    strcmp(txn->ns, RECORDINGS_NAMESPACE) == 0 || strcmp(txn->ns, ENROLLMENT_NAMESPACE) == 0)
		return true;
	if (!has_prefix(txn->ns, WORK_NAMESPACES))
		return false;
	/* A claim has a lease, and a result or a requeue deletes a key. A submission does neither. */
	for (size_t i = 0; i < txn->n_operations; i++)
		if (txn->operations[i]->lease || txn->operations[i]->what == PB__OPERATION__WHAT__DELETE)
			return true;
	return false;
}

void *weft__reserve_amend(const void *command, size_t *len_bytes, void *user)
{
	const size_t head_bytes = sizeof(struct command_head);
	struct replica *replica = user;
	struct store_usage usage = weft__store_usage(weft__state_store(replica->state));
	Pb__Command mark = PB__COMMAND__INIT, *message;
	uint8_t *amended = NULL;
	bool is_half_free;

	if (!is_available(replica, usage) || *len_bytes < head_bytes || *len_bytes > COMMAND_MAX_BYTES)
		return NULL;
	is_half_free = usage.used_bytes < replica->reserve.base_bytes + reserve_bytes(usage) / 2;
	mark.version = COMMAND_VERSION_RESERVE;
	mark.uses_reserve = true;
	message = pb__command__unpack(NULL, *len_bytes - head_bytes, (const uint8_t *)command + head_bytes);
	if (message && is_entitled(message, is_half_free) && is_supported(replica))
		amended = malloc(*len_bytes + pb__command__get_packed_size(&mark));
	pb__command__free_unpacked(message, NULL);
	if (amended) /* concatenated protobuf messages merge */
		*len_bytes += pb__command__pack(&mark, mempcpy(amended, command, *len_bytes));
	return amended;
}
