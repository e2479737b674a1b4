/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache, while weftd or `weft cache serve` runs: `blobs` prints each version of the blob named "motd" until Ctrl-C;
 * `blobs "some words"` stores a new version.
 */
#include <stdio.h>
#include <string.h>
#include <weft/cache.h>

int main(int argc, char **argv)
{
	struct weft_cache_name name = {0};
	const struct weft_blob *blob;
	struct weft_cache *cache;
	struct weft_blob_id id;

	if (weft_cache_open(NULL, WEFT_NEVER, &cache) < 0)
		return weft_fail(NULL);
	if (argc > 1) {
		if (weft_cache_put(cache, argv[1], strlen(argv[1]), NULL, WEFT_NEVER, &id) < 0 ||
		    weft_cache_name_set(cache, "motd", &id, WEFT_CACHE_ANY_VERSION, WEFT_NEVER, NULL) < 0)
			return weft_fail(NULL);
		weft_cache_close(&cache);
		return 0;
	}
	while (weft_cache_name_watch(cache, "motd", name.version, WEFT_NEVER, &name) == 0) {
		if (name.version == 0) /* deleted */
			continue;
		if (weft_cache_get(cache, &name.id, NULL, WEFT_NEVER, &blob) < 0)
			break;
		printf("%.*s\n", (int)blob->size_bytes, (const char *)blob->data); /* read in place */
		fflush(stdout);
		weft_blob_release(blob);
	}
	return weft_fail(NULL);
}
