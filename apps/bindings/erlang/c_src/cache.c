/* SPDX-License-Identifier: Apache-2.0 */
/* The cache. A connection is never closed, because binaries may point into its blobs for as long as the VM runs. */
#include "nif.h"

#include <weft/cache.h>

static bool get_deadline(ErlNifEnv *env, ERL_NIF_TERM timeout, uint64_t *deadline_ns)
{
	unsigned int ms;

	*deadline_ns = WEFT_NEVER;
	if (!enif_get_uint(env, timeout, &ms))
		return enif_is_identical(timeout, enif_make_atom(env, "infinity"));
	*deadline_ns = weft_clock_now(weft_clock_real()) + ms * UINT64_C(1000000);
	return true;
}

/* cache_open(Cluster, Member, Timeout) */
NIF(cache_open)
{
	struct weft_cache *cache, **resource;
	struct weft_cache_opts opts;
	uint64_t deadline_ns;
	ERL_NIF_TERM term;
	int rc;

	weft_cache_opts_init(&opts, sizeof opts);
	if (!nif_get_text(env, argv[0], &opts.cluster) || !nif_get_text(env, argv[1], &opts.member) ||
	    !get_deadline(env, argv[2], &deadline_ns))
		return enif_make_badarg(env);
	rc = weft_cache_open(&opts, deadline_ns, &cache);
	if (rc)
		return nif_status(env, rc);
	resource = enif_alloc_resource(nif_cache_type, sizeof(struct weft_cache *));
	*resource = cache;
	term = enif_make_resource(env, resource);
	enif_release_resource(resource);
	return nif_result(env, 0, term);
}

/* cache_put(Cache, Data, Name, Pin, Timeout) */
NIF(cache_put)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_put_opts opts;
	struct weft_cache **cache;
	struct weft_blob_id id;
	uint64_t deadline_ns;
	ErlNifBinary data;
	const char *name;
	int rc, pin;

	if (!enif_get_resource(env, argv[0], nif_cache_type, (void **)&cache) ||
	    !enif_inspect_iolist_as_binary(env, argv[1], &data) || !nif_get_text(env, argv[2], &name) ||
	    !enif_get_int(env, argv[3], &pin) || !get_deadline(env, argv[4], &deadline_ns))
		return enif_make_badarg(env);
	weft_cache_put_opts_init(&opts, sizeof opts);
	opts.pin = pin;
	rc = weft_cache_put(*cache, data.data, data.size, &opts, deadline_ns, &id);
	if (rc == 0 && name)
		rc = weft_cache_name_set(*cache, name, &id, WEFT_CACHE_ANY_VERSION, deadline_ns, NULL);
	return rc ? nif_status(env, rc) : nif_result(env, 0, nif_string(env, weft_blob_id_format(&id, text)));
}

void nif_blob_free(ErlNifEnv *env, void *object)
{
	(void)env;
	weft_blob_release(*(const struct weft_blob **)object);
}

/* cache_get(Cache, IdOrName, Timeout): a resource binary over the mapping. */
NIF(cache_get)
{
	const struct weft_blob *blob, **resource;
	struct weft_cache_name found;
	struct weft_cache **cache;
	uint64_t deadline_ns;
	ERL_NIF_TERM binary;
	const char *key;
	int rc = 0;

	if (!enif_get_resource(env, argv[0], nif_cache_type, (void **)&cache) || !nif_get_text(env, argv[1], &key) ||
	    !key || !get_deadline(env, argv[2], &deadline_ns))
		return enif_make_badarg(env);
	if (weft_blob_id_parse(key, &found.id) != 0)
		rc = weft_cache_name_get(*cache, key, deadline_ns, &found);
	if (rc == 0)
		rc = weft_cache_get(*cache, &found.id, NULL, deadline_ns, &blob);
	if (rc)
		return nif_status(env, rc);
	resource = enif_alloc_resource(nif_blob_type, sizeof(const struct weft_blob *));
	*resource = blob;
	binary = enif_make_resource_binary(env, resource, blob->data, blob->size_bytes);
	enif_release_resource(resource);
	return nif_result(env, 0, binary);
}
