/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any value may come as a schema; after a '%' comes a document. A schema that is accepted can be asked about anything, and what fits it
 * path by path also fits it as one map.
 */
#include "fuzz.h"
#include "value/tree.h"

#include <stdlib.h>
#include <string.h>

static void check(const struct weft_value *schema, const char *text)
{
	struct weft_value *value = NULL;
	struct items tree = {0};
	char *written = NULL;
	struct flaw flaw;
	bool fits;

	weft_value_from_yaml(text, strlen(text), "f", schema, &value);
	weft_value_free(&value);
	fits = weft__schema_check(schema) == 0 &&
	       weft__tree_read(&(struct reader){.flaw = &flaw}, text, strlen(text), "", &tree);
	for (size_t i = 0; fits && i < tree.count; i++)
		weft__schema_check_mutable(schema, tree.at[i].key, strlen(tree.at[i].key), WORK_UNLIMITED);
	fits = fits && weft__tree_has_required(&tree, schema, &flaw) && weft__tree_fits(&tree, schema, &flaw);
	if (fits && weft__tree_write(&tree, 0, &written) == 0 && !strchr(written, '/') &&
	    weft_value_from_yaml(written, strlen(written), "f", NULL, &value) == 0 &&
	    weft_value_validate(value, schema) < 0)
		abort();
	weft_value_free(&value);
	weft__items_free(&tree);
	free(written);
}

void fuzz_text(const char *text, size_t len_bytes)
{
	const char *mark = memchr(text, '%', len_bytes);
	struct weft_value *schema;

	if (mark && weft_value_from_yaml(text, (size_t)(mark - text), "schema", NULL, &schema) == 0) {
		check(schema, mark + 1);
		weft_value_free(&schema);
	}
}
