/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sampler of a member's metrics.
 */
#include "runner/runner.h"
#include "state/store.h"

bool weft__replica_sample(void *user)
{
	static const char *const names[] = {WEFT__RAFT_METRICS(WEFT__METRIC_NAME)};
	struct replica *replica = user;
	const struct storage_status *disk = weft__storage_status(replica->storage);
	const struct store *store = weft__state_store(replica->state);
	const struct raft_status *status = &replica->status;
	const struct weft__raft_metrics values = {
		.serving = weft__replica_phase(replica) == WEFT_MEMBER_SERVING,
		.has_leader = status->leader != 0,
		.is_leader = status->leader && status->leader == replica->self.id,
		.term = status->term,
		.last_index = status->last_index,
		.commit_index = status->commit_index,
		.applied_index = status->applied_index,
		.pending = replica->pending.count,
		.shed = replica->pending.shed,
		.refused = replica->refused,
		.log_bytes = disk->log_bytes,
		.sync_ns = disk->sync_ns,
		.disk_error = *weft__storage_error(replica->storage) != '\0',
		.used_bytes = weft__store_usage(store).used_bytes,
		.quota_bytes = weft__store_usage(store).quota_bytes,
	};

	weft__metric_group_set(replica->metrics, names, (struct weft_label){"node", replica->self.name}, &values,
			       sizeof values);
	weft__replica_check_problems(replica);
	return false;
}
