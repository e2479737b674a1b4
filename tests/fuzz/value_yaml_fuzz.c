/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any text may come as YAML, of a value or of a tree of paths: it is refused, or written and read again it is the same.
 */
#include "fuzz.h"
#include "value/tree.h"

#include <stdlib.h>
#include <string.h>

static void as_value(const char *text, size_t len_bytes)
{
	struct weft_value *value, *again;
	char *written;

	if (weft_value_from_yaml(text, len_bytes, "f", NULL, &value) < 0)
		return;
	if (weft_value_to_yaml(value, WEFT_YAML_LINE, &written) < 0 ||
	    weft_value_from_yaml(written, strlen(written), "f", NULL, &again) < 0 || !weft_value_equal(value, again))
		abort();
	weft_value_free(&again);
	weft_value_free(&value);
	free(written);
}

static void on_note(const char *path, const char *message, void *user)
{
	(void)path;
	(void)user;
	if (!*message)
		abort();
}

static void as_tree(const char *text, size_t len_bytes)
{
	struct items tree = {0}, again = {0};
	char *written = NULL;
	struct flaw flaw;
	struct reader reader = {&flaw, "f", .on_note = on_note};

	if (weft__tree_read(&reader, text, len_bytes, "", &tree) &&
	    (weft__tree_write(&tree, 0, &written) < 0 ||
	     !weft__tree_read(&reader, written, strlen(written), "", &again) || again.count != tree.count))
		abort();
	for (size_t i = 0; i < again.count; i++)
		if (strcmp(tree.at[i].key, again.at[i].key) != 0 ||
		    !weft_value_equal(tree.at[i].value, again.at[i].value))
			abort();
	weft__items_free(&again);
	weft__items_free(&tree);
	free(written);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	as_value((const char *)data, len_bytes);
	as_tree((const char *)data, len_bytes);
	weft_value_yaml_line((const char *)data, len_bytes, "a/0/b");
	return 0;
}
