/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holds that puts with CACHE_F_RETAIN leave behind. In a full cache, a new blob may be the only one that another put can evict.
 */
#include "client/client.h"

#include <stdlib.h>
#include <weft_internal/cache_retention.h>

struct retained_put {
	struct weft_list link;
	struct weft_blob_id id;
	uint64_t tag; /* a later holder ignores it, because tags are not reused */
};

#define RETAINED_OF(at) WEFT_CONTAINER_OF(at, struct retained_put, link)

int weft__retention_call(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	struct retained_put *put;
	int rc;

	call->request.flags |= cache->retains_puts ? CACHE_F_RETAIN : 0;
	if (!(call->request.flags & CACHE_F_RETAIN))
		return weft__client_call(cache, call, deadline_ns);
	put = malloc(sizeof *put);
	if (!put)
		return weft__client_no_memory();
	rc = weft__client_call(cache, call, deadline_ns);
	if (rc < 0) {
		free(put);
		return rc;
	}
	*put = (struct retained_put){.id = call->reply.id, .tag = call->request.tag};
	pthread_mutex_lock(&cache->lock);
	weft_list_push_back(&cache->retained, &put->link);
	pthread_mutex_unlock(&cache->lock);
	return 0;
}

void weft__retention_end(struct weft_cache *cache, const struct weft_blob_id *id)
{
	if (id && cache->retains_puts)
		return;
	pthread_mutex_lock(&cache->lock);
	WEFT_LIST_FOR_EACH(at, &cache->retained) {
		if (id && !cache_id_equal(&RETAINED_OF(at)->id, id))
			continue;
		weft__client_notify(cache, CACHE_RELEASE, RETAINED_OF(at)->tag, 0);
		weft_list_remove(at);
		free(RETAINED_OF(at));
		if (id)
			break;
	}
	pthread_mutex_unlock(&cache->lock);
}

void weft__cache_retain_puts(struct weft_cache *cache, bool is_on)
{
	cache->retains_puts = is_on;
	if (!is_on)
		weft__retention_end(cache, NULL);
}
