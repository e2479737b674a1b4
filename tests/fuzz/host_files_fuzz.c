/* SPDX-License-Identifier: Apache-2.0 */
/* The file with a host's cluster id and seeds, and the edits that commands make to weftd.yaml. */
#include "enrollment/cluster_file.h"
#include "enrollment/files.h"
#include "host/settings_text.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_cluster_file(const uint8_t *data, size_t size)
{
	char directory[] = "/tmp/weft-fuzz-XXXXXX", path[PATH_MAX];
	json_t *file = NULL, *rewritten = NULL;
	FILE *stream = mkdtemp(directory) ? fopen(file_path(directory, CLUSTER_FILE, path), "we") : NULL;

	WEFT_ASSERT(stream && (!size || fwrite(data, size, 1, stream) == 1) && fclose(stream) == 0);
	if (cluster_file_read(directory, &file) == 0) {
		json_t *seeds = json_object_get(file, "seeds");

		WEFT_ASSERT(group_of(file) && unlink(path) == 0);
		WEFT_ASSERT(cluster_file_write(directory, group_of(file), seeds) == 0);
		WEFT_ASSERT(cluster_file_read(directory, &rewritten) == 0 && group_of(rewritten) == group_of(file));
		WEFT_ASSERT(!seeds || json_equal(seeds, json_object_get(rewritten, "seeds")));
	}
	json_decref(file);
	json_decref(rewritten);
	WEFT_ASSERT(unlink(path) == 0 && rmdir(directory) == 0);
}

static void edit_settings(const char *text)
{
	char *merged = settings_text_merge(text, "name: \"h1\"\n");
	char *moved = settings_text_replace(text, "10.0.0.1", "[fd00::1]");

	WEFT_ASSERT(merged && strstr(merged, "name: \"h1\""));
	WEFT_ASSERT(moved && (strstr(text, "10.0.0.1") || strcmp(moved, text) == 0));
	WEFT_ASSERT(!strstr(moved, ":10.0.0.1:"));
	free(merged);
	free(moved);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *text = strndup(size ? (const char *)data : "", size);

	read_cluster_file(data, size);
	if (text)
		edit_settings(text);
	free(text);
	return 0;
}
