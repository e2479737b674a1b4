/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A folder of the configuration, read into memory and written as YAML.
 */
#include "client/folder.h"

#include "client/client.h"
#include <stdlib.h>
#include <string.h>

#define TEXT_MAX_BYTES (WEFT_VALUE_BYTES_MAX - 4096) /* what can be imported, with a comment in front */

int weft__folder_prefix(const char *folder, char prefix[FOLDER_PREFIX_BYTES])
{
	char *end;

	folder = folder ? folder + (folder[0] == '/') : "";
	if (strlen(folder) >= SCHEMA_PATH_MAX)
		return weft_set_error(WEFT_EINVAL, "the folder '%.40s...' is too long: a path has at most %u bytes",
				      folder, SCHEMA_PATH_MAX);
	end = stpcpy(prefix, folder);
	if (end > prefix && end[-1] != '/')
		strcpy(end, "/");
	return 0;
}

int weft__folder_add(struct items *tree, const struct weft_config_entry *entry)
{
	struct flaw flaw;
	struct item *item = weft__items_add(tree, entry->path, 0, &flaw);

	return item ? weft_value_copy(&entry->value, &item->value) : weft__flaw_report(&flaw, NULL);
}

struct export
{
	char prefix[FOLDER_PREFIX_BYTES];
	struct items tree;
};

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	struct export *export = user;

	if (strncmp(entry->path, export->prefix, strlen(export->prefix)) != 0)
		return weft_set_error(WEFT_EPROTO, "the member has listed a path outside '%.100s'", export->prefix);
	return entry->lease ? 0 : weft__folder_add(&export->tree, entry);
}

int weft_config_export(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
		       char **out, uint64_t *as_of)
{
	struct weft_config_range folder = *range;
	struct export export = {0};
	uint64_t revision = 0;
	char *text = NULL;
	int rc = weft__folder_prefix(range->prefix, export.prefix);

	folder.prefix = export.prefix;
	if (rc == 0)
		rc = weft__client_list_stored(control, &folder, deadline_ns, on_entry, &export, &revision);
	if (rc == 0)
		rc = weft__tree_write(&export.tree, strlen(export.prefix), &text);
	if (rc == 0 && strlen(text) > TEXT_MAX_BYTES) {
		free(text);
		rc = weft_set_error(WEFT_EMSGSIZE,
				    "an export is at most 1 GiB: export one folder at a time, or use weft backup");
	} else if (rc == 0) {
		*out = text;
	}
	if (rc == 0 && as_of)
		*as_of = revision;
	weft__items_free(&export.tree);
	return rc;
}
