/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The deadline of a hand-over, in virtual time: one pinned blob, and members whose requests the test scripts.
 */
#include "suite.h"
#include "transfer/transfer.h"

#include <CUnit/Basic.h>
#include <stdlib.h>

#define MEMBERS 2
#define PIECES 40 /* one a second, so a transfer takes longer than the timeout */

static uint64_t now_ns, pushed_member, pushed_tag;
static unsigned int saved_count; /* further blobs, which are listed first */
static bool has_pushed_unsaved;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(weft__features_of) __wrap_weft__features_of;
__typeof__(weft__holder_find_keep) __wrap_weft__holder_find_keep;
__typeof__(weft__holder_keeps) __wrap_weft__holder_keeps;
__typeof__(weft__holder_owners) __wrap_weft__holder_owners;
__typeof__(weft__search_start) __wrap_weft__search_start;
__typeof__(weft__transfer_members) __wrap_weft__transfer_members;
__typeof__(weft__transfer_send) __wrap_weft__transfer_send;
__typeof__(weft__transfer_unique) __wrap_weft__transfer_unique;
__typeof__(weft_mesh_find) __wrap_weft_mesh_find;
__typeof__(weft_worker_now) __wrap_weft_worker_now;

enum weft__features __wrap_weft__features_of(const struct weft_cache_cluster *cluster, uint64_t member)
{
	(void)cluster, (void)member;
	return FEATURES_ALL_TYPES;
}

struct cache_keep *__wrap_weft__holder_find_keep(const struct weft_cache_holder *holder,
						 const struct cache_keep *wanted)
{
	(void)holder, (void)wanted;
	return NULL;
}

const struct weft_list *__wrap_weft__holder_keeps(const struct weft_cache_holder *holder)
{
	static struct weft_list none;

	(void)holder;
	weft_list_init(&none);
	return &none;
}

size_t __wrap_weft__holder_owners(const struct weft_cache_holder *holder, cache_owner_fn *visit, void *user)
{
	(void)holder;
	for (unsigned int i = 0; visit && i < saved_count; i++)
		visit(&(struct cache_ownership){.uid = 1, .is_pinned = true, .is_saved = true}, user);
	if (visit)
		visit(&(struct cache_ownership){.is_pinned = true}, user);
	return saved_count + 1;
}

uint64_t __wrap_weft__search_start(struct weft_cache_cluster *cluster, struct weft__transfer_message *query)
{
	(void)cluster, (void)query;
	return 0;
}

bool __wrap_weft__transfer_members(const struct weft_cache_cluster *cluster, enum weft__member_kind kind,
				   uint64_t except, struct weft__member_list *out)
{
	(void)cluster, (void)kind, (void)except;
	*out = (struct weft__member_list){calloc(MEMBERS, sizeof *out->ids), MEMBERS, MEMBERS + 1};
	for (size_t i = 0; out->ids && i < MEMBERS; i++)
		out->ids[i] = i + 1;
	return out->ids != NULL;
}

bool __wrap_weft__transfer_send(struct weft_cache_cluster *cluster, uint64_t member,
				const struct weft__transfer_message *message)
{
	(void)cluster;
	pushed_member = member;
	pushed_tag = message->tag;
	has_pushed_unsaved |= message->uid == 0;
	return true;
}

uint64_t __wrap_weft__transfer_unique(struct weft_cache_cluster *cluster)
{
	return ++cluster->unique;
}

bool __wrap_weft_mesh_find(const struct weft_mesh *mesh, uint64_t member, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_overlay_member){.id = member, .state = WEFT_OVERLAY_ALIVE}, user);
	return true;
}

uint64_t __wrap_weft_worker_now(const struct weft_worker *worker)
{
	(void)worker;
	return now_ns;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* The member that was pushed to requests all pieces, and reports status. Returns the status of the hand-over. */
static int transfer(struct weft_cache_cluster *cluster, int status)
{
	for (uint32_t piece = 0; piece < PIECES; piece++, now_ns += 1000 * TRANSFER_MS) {
		int rc = weft_cache_cluster_hand_over(cluster, NULL, 0);

		if (rc != -WEFT_EAGAIN)
			return rc;
		weft__hand_over_on_request(cluster, &(struct weft__transfer_message){.number = piece,
										     .members = {pushed_member}});
	}
	weft__hand_over_on_report(cluster, pushed_member,
				  &(struct weft__transfer_message){.status = status, .tag = pushed_tag});
	return weft_cache_cluster_hand_over(cluster, NULL, 0);
}

static void a_transfer_that_restarts_at_another_member_is_progress(void)
{
	struct weft_cache_cluster cluster = {.holder = (void *)&cluster};

	CU_ASSERT_EQUAL(transfer(&cluster, -WEFT_ENOMEM), -WEFT_EAGAIN);
	CU_ASSERT_EQUAL(transfer(&cluster, 0), 0);
	CU_ASSERT_EQUAL(pushed_member, 2);
	weft__hand_over_close(&cluster);
}

static void endless_restarts_do_not_keep_a_member_from_stopping(void)
{
	struct weft_cache_cluster cluster = {.holder = (void *)&cluster};
	int rc = -WEFT_EAGAIN;

	for (int i = 0; i < 100 && rc == -WEFT_EAGAIN; i++)
		rc = transfer(&cluster, -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(rc, -WEFT_EUNREACHABLE);
	weft__hand_over_close(&cluster);
}

static void blobs_that_are_not_on_disk_go_first(void)
{
	struct weft_cache_cluster cluster = {.holder = (void *)&cluster};

	saved_count = 100;
	has_pushed_unsaved = false;
	CU_ASSERT_EQUAL(weft_cache_cluster_hand_over(&cluster, NULL, 0), -WEFT_EAGAIN);
	CU_ASSERT_TRUE(has_pushed_unsaved);
	weft__hand_over_close(&cluster);
	saved_count = 0;
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_transfer_that_restarts_at_another_member_is_progress),
		SUITE_CASE(endless_restarts_do_not_keep_a_member_from_stopping),
		SUITE_CASE(blobs_that_are_not_on_disk_go_first),
	};

	return suite_main("cache_hand_over", cases, SUITE_COUNT(cases), argc, argv);
}
