/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any text as a service file, and as each kind of stored record. A tree that is accepted survives failures and storage.
 */
#include "fuzz.h"
#include "supervisor/model.h"

#include <weft/assert.h>

static void exercise(struct tree *tree)
{
	struct weft_value *record;
	struct tree *copy;

	for (unsigned int i = 0; i < tree->node_count; i++)
		if (!tree->nodes[i].is_group)
			WEFT_ASSERT(weft__tree_fail(tree, i, false, i).end <= tree->node_count);
	WEFT_ASSERT(weft__tree_encode(tree, &record) == 0 && weft__tree_decode(record, 1, &copy) == 0);
	WEFT_ASSERT(copy->node_count == tree->node_count && copy->has_failed == tree->has_failed);
	weft__tree_free(copy);
	weft_value_free(&record);
}

void fuzz_text(const char *text, size_t len_bytes)
{
	static const char *const paths[] = {SERVICES_PREFIX "s", HOSTS_PREFIX "h", SLOTS_PREFIX "s/p/0"};
	struct weft_value *value;
	struct model model = {0};
	struct tree *tree;

	if (weft__tree_parse(&(struct weft_yaml){text, len_bytes, "file"}, &tree) == 0) {
		exercise(tree);
		weft__tree_free(tree);
	}
	if (weft_value_from_yaml(text, len_bytes, NULL, NULL, &value) < 0)
		return;
	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++)
		weft__model_update(&model, &(struct weft_config_entry){.path = paths[i], .value = *value}, 0);
	if ((tree = weft__model_service(&model, "s")))
		exercise(tree);
	weft__model_clear(&model);
	weft_value_free(&value);
}
