/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Freeing space can take some first: a worker must start, register and claim a task before it can delete it. Such commands may
 * use a reserve above the quota. The leader decides and marks them in the log, so all members apply them alike.
 */
#include "runner/reserve_policy.h"
#include "runner/runner.h"
#include "state/command.h"
#include "state/store.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define RESERVE_MIN_BYTES (UINT64_C(1) << 20)
#define RESERVE_SHARE 16                    /* the reserve is this fraction of the quota */
#define UNAPPLIED_BYTES (UINT64_C(1) << 20) /* allowance for the entries before the command */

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

void *weft__reserve_amend(const void *command, size_t *len_bytes, void *user)
{
	const size_t head_bytes = sizeof(struct command_head);
	struct replica *replica = user;
	struct store_usage usage = weft__store_usage(weft__state_store(replica->state));
	Pb__Command mark = PB__COMMAND__INIT, *message;
	uint8_t *amended = NULL;
	bool is_half_free;

	if (!is_available(replica, usage) || *len_bytes < head_bytes || *len_bytes > RESERVE_COMMAND_MAX_BYTES)
		return NULL;
	is_half_free = usage.used_bytes < replica->reserve.base_bytes + reserve_bytes(usage) / 2;
	mark.version = COMMAND_VERSION_RESERVE;
	mark.uses_reserve = true;
	message = pb__command__unpack(NULL, *len_bytes - head_bytes, (const uint8_t *)command + head_bytes);
	if (message && weft__reserve_is_entitled(message, is_half_free) && is_supported(replica))
		amended = malloc(*len_bytes + pb__command__get_packed_size(&mark));
	pb__command__free_unpacked(message, NULL);
	if (amended) /* concatenated protobuf messages merge */
		*len_bytes += pb__command__pack(&mark, mempcpy(amended, command, *len_bytes));
	return amended;
}
