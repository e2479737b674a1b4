/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing groups; see group.h.
 */
#include "job/group.h"

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

static int add_ranks(struct weft_job *group, const struct weft_job *parent, const unsigned int *ranks)
{
	const struct weft_job *root = group->root;

	memset(group->rank_of_root, 0xff, root->size * sizeof *group->rank_of_root);
	for (unsigned int rank = 0; rank < group->size; rank++) {
		unsigned int root_rank;

		if (weft__job_check_rank(parent, ranks[rank]) < 0)
			return -WEFT_EINVAL;
		root_rank = parent->peers[ranks[rank]].root_rank;
		if (group->rank_of_root[root_rank] != WEFT_JOB_ANY_RANK)
			return weft_set_error(WEFT_EINVAL, "rank %u is listed twice for a group", ranks[rank]);
		group->rank_of_root[root_rank] = rank;
		weft__job_place_rank(group, rank, &root->hosts[root->peers[root_rank].host]);
		group->peers[rank].root_rank = root_rank;
		group->peers[rank].addresses = root->peers[root_rank].addresses;
	}
	group->rank = group->rank_of_root[root->rank];
	if (group->rank == WEFT_JOB_ANY_RANK)
		return weft_set_error(WEFT_EINVAL, "rank %u opens a group that does not list it", parent->rank);
	weft__job_sort_by_host(group);
	return 0;
}

static int describe(struct weft_job *group, const struct weft_job *parent, const unsigned int *ranks)
{
	static const struct job_launcher_ops no_launcher = {0};
	struct weft_job *root = parent->root;
	int rc = weft__job_allocate_ranks(group);

	group->root = root;
	group->launcher.ops = &no_launcher;
	group->worker = root->worker;
	group->features = root->features;
	group->stripes = root->stripes;
	group->skips_final_barrier = root->skips_final_barrier;
	if (rc < 0)
		return rc;
	group->rank_of_root = malloc(root->size * sizeof *group->rank_of_root);
	if (!group->rank_of_root)
		return weft_set_error(WEFT_ENOMEM, "no memory for a group of %u ranks", group->size);
	return add_ranks(group, parent, ranks);
}

/* Afterwards no callback knows the group. */
static void unregister(struct weft_job *group)
{
	weft_work_cancel(group->worker, &group->abort);
	weft__job_requests_close(group);
	weft_list_remove(&group->in_root);
	weft__group_review_unexpected(group->root);
}

static int join(struct weft_job *group, uint64_t deadline_ns)
{
	struct weft_job *root = group->root;
	struct weft_error_scope scope;
	uint64_t hash = 0;
	int rc;

	if (weft_worker_in_callback(root->worker))
		return weft_set_error(WEFT_EINVAL, "a callback must not wait for other ranks");
	if (group->id <= root->groups->last_id || group->id > WEFT_JOB_GROUP_ID_MAX)
		return weft_set_error(WEFT_EINVAL, "a group's ID must be above this rank's last, %u, and at most %u",
				      root->groups->last_id, WEFT_JOB_GROUP_ID_MAX);
	rc = root->is_threaded ? weft__job_requests_open(group) : 0;
	if (rc < 0)
		return rc;
	root->groups->last_id = group->id;
	weft_list_push_front(&root->groups->open, &group->in_root);
	weft__group_review_unexpected(root);
	for (unsigned int rank = 0; rank < group->size; rank++)
		hash = weft_hash_u64(hash + group->peers[rank].root_rank + 1);
	/* The barrier connects the tree, over which the ranks then watch each other. */
	group->deadline_ns = deadline_ns;
	rc = weft__job_group_barrier(group, hash);
	group->deadline_ns = WEFT_NEVER;
	if (rc < 0) {
		weft_error_scope_begin(&scope);
		unregister(group);
		weft_error_scope_end(&scope, 0);
	}
	return rc;
}

int weft_job_open_group(struct weft_job *job, uint32_t id, const unsigned int *ranks, unsigned int count,
			uint64_t deadline_ns, struct weft_job **out)
{
	struct weft_job *group;
	int rc;

	if (weft_worker_forked(job->worker))
		return weft_set_error(WEFT_EFORK, "the job belongs to the parent process");
	if (!ranks || !count || count > job->size)
		return weft_set_error(WEFT_EINVAL, "a group needs a list of 1 to %u ranks", job->size);
	if (!(job->features & JOB_FEATURE_GROUPS))
		return weft_set_error(WEFT_ENOTSUP, "a rank's weft is too old for groups: upgrade it on all hosts");
	group = weft__job_new();
	if (!group)
		return -WEFT_ENOMEM;
	group->id = id;
	group->size = count;
	rc = describe(group, job, ranks);
	if (rc == 0) {
		weft__job_acquire(group);
		rc = weft__job_leave(group, join(group, deadline_ns));
	}
	if (rc < 0) {
		weft__job_free(group);
		return rc;
	}
	atomic_fetch_add_explicit(&job->root->references, 1, memory_order_relaxed);
	*out = group;
	return 0;
}

void weft__group_fail_all(struct weft_job *root)
{
	WEFT_LIST_FOR_EACH(at, &root->groups->open) {
		struct weft_job *group = WEFT_CONTAINER_OF(at, struct weft_job, in_root);

		weft__job_fail(group, JOB_RANK_GAVE_UP, group->rank);
	}
}

/* Without a final barrier, nothing else tells the caller that its last messages may be lost. */
static int check_links(const struct weft_job *group)
{
	for (unsigned int rank = 0; rank < group->size; rank++) {
		const struct job_peer *peer = &group->peers[rank];
		const struct group_link *link = weft__group_link_of(peer);

		if (peer->is_connected && !peer->closing && link->state != GROUP_LINK_UP && link->has_undelivered)
			return weft_set_error(WEFT_EPEERRESET,
					      "rank %u on %s died or lost its network, and may lack messages", rank,
					      weft_job_host_name(group, rank));
	}
	return 0;
}

/* A state follows the group's messages in one lane, so the other ranks have them all when they hear of it. */
int weft__group_finish(struct weft_job *group)
{
	struct weft_error_scope scope;
	int rc = 0;

	if (group->state == JOB_FAILED) {
		rc = weft__job_failure_error(group);
	} else if (!group->skips_final_barrier) {
		group->state = JOB_CLOSING;
		weft__group_notify(group);
		rc = weft__job_final_barrier(group);
	}
	weft_error_scope_begin(&scope);
	weft__job_requests_close(group);
	if (rc == 0) {
		group->state = JOB_CLOSED;
		weft__group_notify(group);
		weft__group_flush(group, WEFT_NEVER); /* like a job, it waits for every rank that counts as alive */
	}
	unregister(group);
	weft_error_scope_end(&scope, 0);
	return rc == 0 && group->skips_final_barrier ? check_links(group) : rc;
}
