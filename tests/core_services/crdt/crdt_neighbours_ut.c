/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a catch-up ends. Members have the ids from 1 up, and the highest is tried first.
 */
#include "crdt/neighbours.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define VOTER 1

static struct crdt_replica replica = {.host = "self"};
static struct crdt_neighbours neighbours;
static uint64_t member_count;
static bool is_voter_up;

void fake_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit,
		       void *user) __asm__("__wrap_weft_mesh_members");

void fake_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	for (uint64_t id = is_voter_up ? VOTER : VOTER + 1; id <= member_count; id++)
		visit(&(struct weft_overlay_member){.id = id,
						    .boot_id = id + 100,
						    .state = WEFT_OVERLAY_ALIVE,
						    .is_neighbour = true},
		      user);
}

/* Every member answers at once, and is starting. */
static int catch_up(void)
{
	int rc;

	do {
		rc = weft__crdt_catch_up(&neighbours, &replica, (const void *)&member_count, (uint64_t[]){VOTER}, 1);
		replica.sync.is_done = replica.sync.is_partial = true;
	} while (replica.sync.peer);
	return rc;
}

static void start_beside_mirrors(uint64_t count)
{
	neighbours = (struct crdt_neighbours){.direction = CRDT_CATCH_UP};
	member_count = VOTER + count;
	is_voter_up = false;
	CU_ASSERT_EQUAL(catch_up(), -WEFT_EAGAIN);
}

static void starting_mirrors_do_not_stand_in_for_a_voter(void)
{
	for (uint64_t count = 1; count < CRDT_TRIED_MAX; count++) {
		start_beside_mirrors(count);
		is_voter_up = true;
		CU_ASSERT_EQUAL(catch_up(), 0);
	}
}

static void the_wait_for_a_missing_voter_ends(void)
{
	start_beside_mirrors(CRDT_TRIED_MAX + 1);
	replica.time.now_ns += 3000 * CRDT_MS;
	CU_ASSERT_EQUAL(catch_up(), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(starting_mirrors_do_not_stand_in_for_a_voter),
		SUITE_CASE(the_wait_for_a_missing_voter_ends),
	};

	return suite_main("crdt_neighbours", cases, SUITE_COUNT(cases), argc, argv);
}
