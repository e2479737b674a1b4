/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The states of a member that need an operator. Each is raised anew every second, and so ends by itself.
 */
#include "registry/name.h"
#include "registry/record.h"
#include "runner/runner.h"
#include "state/lease.h"

#include <weft/problem.h>
#include <weft/raft.h>

#define PERIOD_NS (1000 * RUNNER_MS)
#define HOLD_NS (5 * PERIOD_NS / 2)
#define SETTLE_NS (10 * PERIOD_NS) /* members come and go in a restart */
#define INSTANCES_PER_CHECK 512

#define WARN(kind, subject, ...) weft_problem_raise(WEFT_PROBLEM_WARNING, kind, subject, HOLD_NS, __VA_ARGS__)
#define CRITICAL(kind, subject, ...) weft_problem_raise(WEFT_PROBLEM_CRITICAL, kind, subject, HOLD_NS, __VA_ARGS__)

static void check_self(struct replica *replica, uint64_t now_ns)
{
	const char *name = replica->self.name, *disk_error = weft__storage_error(replica->storage);

	if (replica->current || !replica->problems.current_ns)
		replica->problems.current_ns = now_ns;
	if (replica->joining.is_removed)
		CRITICAL("member", name, RUNNER_REMOVED);
	else if (*disk_error)
		CRITICAL("member", name, "cannot write to its disk: %s", disk_error);
	else if (now_ns > replica->problems.current_ns + SETTLE_NS)
		CRITICAL("member", name, "is not serving: %s",
			 *replica->joining.hindrance ? replica->joining.hindrance : "see `weft status`");
	else if (replica->snapshots.error)
		WARN("member", name, "cannot store a snapshot: %s", weft_error_text(replica->snapshots.error));
	else if (replica->has_refused_newer)
		WARN("member", name, "has refused commands of a newer version: upgrade it");
	else if (replica->trouble == WEFT_RAFT_DISK_SLOW)
		WARN("member", name, "has a slow disk");
	WEFT_LIST_FOR_EACH(at, &replica->peers.all) {
		const struct peer *peer = PEER_OF(at);

		if (peer->applies && peer->hindrance)
			WARN("peer", peer->name, "%s", peer->hindrance);
	}
}

static void check_store(const struct replica *replica)
{
	const struct store *store = weft__state_store(replica->state);
	struct store_usage usage = weft__store_usage(store);

	if (weft__store_is_full(store))
		CRITICAL("cluster", replica->opts.cluster, "has used up its storage quota");
	else if (usage.used_bytes > usage.quota_bytes / 10 * 9)
		WARN("cluster", replica->opts.cluster,
		     "uses over 90 %% of its storage quota: see `weft config limits`");
	if (weft__lease_count(replica->state) > (size_t)LEASES_MAX / 5 * 4)
		WARN("store", "leases", "are over 80 %% used: see `weft config leases`");
}

static void check_voters(struct replica *replica, uint64_t now_ns)
{
	struct cluster_roster roster;
	unsigned int voters = 0, limited = 0;

	weft__leading_roster(replica, &roster);
	for (unsigned int i = 0; i < roster.membership->count; i++) {
		const struct raft_member *member = &roster.membership->members[i];

		voters += member->voter;
		limited += roster.is_limited[i] && !member->voter && weft__role_of(member) <= ROLE_VOTER;
		if (!roster.progress[i].answers && now_ns > roster.progress[i].heard_ns + SETTLE_NS)
			WARN("member", member->name,
			     "does not answer the leader: restart it, or `weft raft remove` it");
		if (member->voter && roster.is_limited[i] && !(member->flags & ROLE_GIVEN_MASK))
			WARN("voter", member->name, "is limited by the access rules, but can become the leader");
	}
	if ((voters % 2 && (!limited || voters >= roster.voters_wanted)) ||
	    replica->problems.term != replica->status.term)
		replica->problems.voters_ns = now_ns;
	replica->problems.term = replica->status.term;
	if (now_ns > replica->problems.voters_ns + SETTLE_NS)
		WARN("Raft", "voters", "number %u, not %u: %s", voters, roster.voters_wanted,
		     limited ? "a host needs write on config:* to vote" : "see `weft raft status`");
}

/* A part of the registry each time. The subject is the node, because access rules may hide the service's name. */
static void check_instances(struct replica *replica)
{
	struct member_problems *scan = &replica->problems;
	struct key after = {scan->after, scan->after_bytes};

	for (int i = 0; i < INSTANCES_PER_CHECK; i++) {
		const struct version *record = weft__store_next(weft__state_store(replica->state), RECORDS_PREFIX,
								after);
		struct weft_instance instance;

		if (!record) {
			scan->last_parts = scan->parts;
			scan->after_bytes = scan->parts = 0;
			return;
		}
		after = version_key(record);
		if (weft__record_decode(version_value(record), record->value_bytes, &instance) &&
		    instance.conditions & (WEFT_UNHEALTHY | WEFT_OVERLOADED))
			weft_problem_raise(WEFT_PROBLEM_WARNING, "instance", instance.peer,
					   HOLD_NS * (1 + scan->last_parts), "is %s on %s",
					   instance.conditions & WEFT_UNHEALTHY ? "unhealthy" : "overloaded",
					   instance.member);
	}
	memcpy(scan->after, after.data, scan->after_bytes = after.len_bytes);
	scan->parts++;
}

void weft__replica_check_problems(struct replica *replica)
{
	uint64_t now_ns = weft_worker_now(replica->worker);

	if (now_ns < replica->problems.due_ns)
		return;
	replica->problems.due_ns = now_ns + PERIOD_NS;
	check_self(replica, now_ns);
	if (weft__replica_leads(replica)) {
		check_store(replica);
		check_voters(replica, now_ns);
		check_instances(replica);
	}
	weft_problems_expire();
}
