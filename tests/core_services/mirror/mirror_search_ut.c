/* SPDX-License-Identifier: Apache-2.0 */
/* How often mirrors look for a parent, under a virtual clock. */
#include "suite.h"
#include "tree.h"

#include <CUnit/CUnit.h>

#define MS MIRROR_MS
#define MIRRORS 20

static void grow(void)
{
	tree_open(suite_seed(), 3, 3, NULL);
	for (int i = 0; i < MIRRORS; i++)
		tree_add_mirror(NULL);
	tree_commit(1);
	tree_run(3000 * MS);
}

static bool are_all_current(void)
{
	for (unsigned int i = tree.root_count; i < tree.count; i++)
		if (tree.hosts[i].mirror && !tree_status(&tree.hosts[i]).is_current)
			return false;
	return true;
}

static void without_a_leader_mirrors_search_ever_less_often(void)
{
	grow();
	tree.searches = 0;
	tree_elect(NULL);
	tree_run(60000 * MS);
	CU_ASSERT(tree.searches > MIRRORS && tree.searches < 16 * MIRRORS);
	tree_elect(&tree.hosts[1]);
	tree_run(1500 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

static void a_mirror_that_loses_its_parent_during_a_long_pause_searches_at_once(void)
{
	grow();
	tree_elect(NULL);
	tree_run(60000 * MS);
	tree_kill(&tree.hosts[0]);
	tree_elect(&tree.hosts[1]);
	tree_run(3000 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

static void a_mirror_that_lacks_cpu_puts_its_search_off(void)
{
	struct tree_host *orphan;

	grow();
	for (orphan = &tree.hosts[tree.root_count]; tree_parent(orphan)->is_root;)
		orphan++;
	tree.busy_until_ns = tree.now_ns + 5000 * MS;
	tree_kill(tree_parent(orphan));
	tree_run(4900 * MS);
	CU_ASSERT(!tree_parent(orphan));
	tree_run(2000 * MS);
	CU_ASSERT(are_all_current());
	tree_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(without_a_leader_mirrors_search_ever_less_often),
		SUITE_CASE(a_mirror_that_loses_its_parent_during_a_long_pause_searches_at_once),
		SUITE_CASE(a_mirror_that_lacks_cpu_puts_its_search_off),
	};

	return suite_main("mirror search", cases, SUITE_COUNT(cases), argc, argv);
}
