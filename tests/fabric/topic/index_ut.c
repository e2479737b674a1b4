/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trie against weft__topic_matches, on random names.
 */
#include "suite.h"
#include "topic/protocol.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define NAMES 400

static struct name {
	struct weft_list link;
	struct topic_node *node;
	char text[32];
	bool is_pattern;
	unsigned int visits;
} names[NAMES];

static void draw(struct weft_random *random, struct name *name)
{
	static const char *const tokens[] = {"a", "ab", "b", "*", ">"};
	size_t len = 0;

	name->is_pattern = weft_random_below(random, 2);
	for (uint64_t left = 1 + weft_random_below(random, 4); left--;) {
		uint64_t choices = name->is_pattern ? 4 + !left : 3;

		len += (size_t)snprintf(name->text + len, sizeof name->text - len, "%s%s",
					tokens[weft_random_below(random, choices)], left ? "." : "");
	}
}

static void count_visit(struct topic_node *node, void *user)
{
	const struct name *sought = user;

	WEFT_LIST_FOR_EACH(at, sought->is_pattern ? &node->streams : &node->interests)
		WEFT_CONTAINER_OF(at, struct name, link)->visits++;
}

static void check_search(struct topic_index *index, struct name *sought, const struct name *end)
{
	(sought->is_pattern ? weft__topic_index_topics : weft__topic_index_patterns)(index, sought->text, count_visit,
										     sought);
	for (struct name *name = names; name < end; name++) {
		const struct name *pattern = sought->is_pattern ? sought : name;
		const struct name *topic = sought->is_pattern ? name : sought;

		CU_ASSERT_FATAL(name->visits == (name->is_pattern != sought->is_pattern &&
						 weft__topic_matches(pattern->text, topic->text)));
		name->visits = 0;
	}
}

static void searches_find_each_match_once_as_names_are_removed(void)
{
	struct weft_random random;
	struct topic_index index;

	weft_random_seed(&random, suite_seed());
	weft__topic_index_init(&index, weft_random_next(&random));
	for (struct name *name = names; name < names + NAMES; name++) {
		draw(&random, name);
		name->node = weft__topic_index_add(&index, name->text);
		CU_ASSERT_STRING_EQUAL_FATAL(name->node->name, name->text);
		weft_list_push_back(name->is_pattern ? &name->node->interests : &name->node->streams, &name->link);
	}
	for (unsigned int count = NAMES; count > 0; count--) {
		struct name *last = &names[count - 1];

		check_search(&index, last, last + 1);
		weft_list_remove(&last->link);
		weft__topic_index_prune(&index, last->node);
	}
	CU_ASSERT_EQUAL(index.by_token.count, 0);
	weft__topic_index_fini(&index);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(searches_find_each_match_once_as_names_are_removed)};

	return suite_main("topic index", cases, SUITE_COUNT(cases), argc, argv);
}
