/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls that are one request each: names, pins, removal, broadcast, listings and counters.
 */
#include "client/client.h"

#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/opts.h>

int weft_cache_pin(struct weft_cache *cache, const struct weft_blob_id *id, bool pinned, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_PIN, .id = *id, .flags = pinned ? CACHE_F_PIN : 0}};

	return weft__client_call(cache, &call, deadline_ns);
}

int weft_cache_pin_in_memory(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_PIN, .id = *id, .flags = CACHE_F_PIN | CACHE_F_MEMORY}};

	return weft__client_call(cache, &call, deadline_ns);
}

int weft_cache_remove(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_REMOVE, .id = *id}};

	return weft__client_call(cache, &call, deadline_ns);
}

int weft_cache_remove_everywhere(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_REMOVE, .id = *id, .flags = CACHE_F_ALL}};
	int rc = weft__client_call(cache, &call, deadline_ns);

	/* An older holder ignores the flag, and only it reports a missing blob. */
	if (rc == -WEFT_ENOENT || (rc == 0 && !(call.reply.flags & CACHE_F_ALL)))
		return weft_set_error(WEFT_EVERSION,
				      "the cache's holder is too old to remove a blob from other hosts; restart it");
	return rc;
}

void weft_cache_broadcast_opts_init(struct weft_cache_broadcast_opts *opts, size_t size)
{
	static const struct weft_cache_broadcast_opts defaults;

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_cache_broadcast(struct weft_cache *cache, const struct weft_blob_id *id,
			 const struct weft_cache_broadcast_opts *given, uint64_t deadline_ns, uint64_t *host_count)
{
	struct cache_call call = {.request = {.type = CACHE_BROADCAST, .id = *id}};
	struct weft_cache_broadcast_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_broadcast_opts, &opts, given);

	if (rc < 0)
		return rc;
	call.request.flags = opts.pin ? CACHE_F_PIN : 0;
	call.payload = opts.members;
	call.len_bytes = opts.members ? strlen(opts.members) : 0;
	call.on_progress = opts.on_progress;
	call.user = opts.user;
	if (call.len_bytes > CACHE_SMALL_BYTES)
		return weft_set_error(WEFT_EINVAL, "the list of members is longer than 64 KiB");
	rc = weft__client_call(cache, &call, deadline_ns);
	if (rc == 0 && host_count)
		*host_count = call.reply.value;
	return rc;
}

static int call_with_name(struct weft_cache *cache, struct cache_header request, const char *name, uint64_t deadline_ns,
			  struct weft_cache_name *out)
{
	struct cache_call call = {.request = request,
				  .payload = name,
				  .len_bytes = strlen(name),
				  .repeatable = request.type != CACHE_NAME_SET};
	int rc = weft__cache_check_name(name, call.len_bytes);

	if (rc == 0)
		rc = weft__client_call(cache, &call, deadline_ns);
	if (rc == 0 && out)
		*out = (struct weft_cache_name){call.reply.id, call.reply.value, call.reply.owner};
	return rc;
}

int weft_cache_name_get(struct weft_cache *cache, const char *name, uint64_t deadline_ns, struct weft_cache_name *out)
{
	return call_with_name(cache, (struct cache_header){.type = CACHE_NAME_GET}, name, deadline_ns, out);
}

int weft_cache_name_set(struct weft_cache *cache, const char *name, const struct weft_blob_id *id, uint64_t if_version,
			uint64_t deadline_ns, struct weft_cache_name *out)
{
	struct cache_header request = {.type = CACHE_NAME_SET, .value = if_version, .flags = id ? 0 : CACHE_F_DELETE};

	if (id)
		request.id = *id;
	return call_with_name(cache, request, name, deadline_ns, out);
}

int weft_cache_name_watch(struct weft_cache *cache, const char *name, uint64_t known_version, uint64_t deadline_ns,
			  struct weft_cache_name *out)
{
	return call_with_name(cache, (struct cache_header){.type = CACHE_NAME_WATCH, .value = known_version}, name,
			      deadline_ns, out);
}

/* Gives a mapping of call->reply.value records of call->reply.size bytes. */
static int map_listing(struct weft_cache *cache, struct cache_call *call, size_t record_bytes, uint64_t deadline_ns,
		       uint8_t **out)
{
	int rc = weft__client_call(cache, call, deadline_ns);

	if (rc < 0)
		return rc;
	if (call->reply.value && call->reply.size < record_bytes)
		rc = weft_set_error(WEFT_EVERSION, "the cache's holder is older than this library; restart it");
	else
		rc = weft__cache_map(call->fd, call->reply.value * call->reply.size, PROT_READ, out);
	close(call->fd);
	return rc;
}

int weft_cache_list(struct weft_cache *cache, const struct weft_blob_id *id, weft_blob_info_fn *visit, void *user,
		    uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_LIST, .flags = id ? 0 : CACHE_F_ALL}, .repeatable = true};
	uint8_t *records = NULL;
	int rc;

	if (id)
		call.request.id = *id;
	rc = map_listing(cache, &call, sizeof(struct weft_blob_info), deadline_ns, &records);
	for (uint64_t i = 0; rc == 0 && i < call.reply.value; i++) {
		struct cache_blob_record record = {0};

		memcpy(&record, records + i * call.reply.size, MIN(call.reply.size, sizeof record));
		rc = visit(&record.info, user);
	}
	weft__cache_unmap(records, call.reply.value * call.reply.size);
	return rc;
}

bool weft_blob_info_is_directory(const struct weft_blob_info *info)
{
	return ((const struct cache_blob_record *)info)->is_directory;
}

unsigned int weft_blob_info_storage(const struct weft_blob_info *info)
{
	return (unsigned int)((const struct cache_blob_record *)info)->storage ?: WEFT_BLOB_IN_MEMORY;
}

int weft_cache_list_names(struct weft_cache *cache, weft_cache_name_fn *visit, void *user, uint64_t deadline_ns)
{
	struct cache_call call = {.request.type = CACHE_NAME_LIST, .repeatable = true};
	uint8_t *records = NULL;
	int rc = map_listing(cache, &call, sizeof(struct cache_name_record), deadline_ns, &records);

	for (uint64_t i = 0; rc == 0 && i < call.reply.value; i++) {
		const struct cache_name_record *record = (const void *)(records + i * call.reply.size);

		rc = visit(record->name, &record->value, user);
	}
	weft__cache_unmap(records, call.reply.value * call.reply.size);
	return rc;
}

int weft_cache_describe(struct weft_cache *cache, uint64_t deadline_ns, struct weft_cache_stats *out, size_t size)
{
	struct cache_call call = {.request.type = CACHE_STATS, .repeatable = true};
	int rc = weft__client_call(cache, &call, deadline_ns);

	if (rc < 0)
		return rc;
	memset(out, 0, size);
	memcpy(out, call.text, size < call.text_bytes ? size : call.text_bytes);
	return 0;
}

int weft_cache_describe_storage(struct weft_cache *cache, uint64_t deadline_ns, struct weft_cache_storage_stats *out)
{
	struct weft_cache_storage_stats stats = {.size = out->size};
	struct cache_stats_record record;
	int rc = weft_cache_describe(cache, deadline_ns, (void *)&record, sizeof record);

	if (rc < 0)
		return rc;
	stats.disk_bytes = record.disk_bytes;
	stats.disk_only_bytes = record.disk_only_bytes;
	stats.loaded_bytes = record.loaded_bytes;
	stats.reused_bytes = record.reused_bytes;
	stats.run_copied_bytes = record.run_copied_bytes;
	stats.relayed_bytes = record.transfer.relayed_bytes;
	stats.data_worker_count = MIN(record.transfer.data_worker_count, WEFT_CACHE_DATA_WORKERS_MAX);
	memcpy(stats.data_workers, record.transfer.data_workers, sizeof stats.data_workers);
	memset(out, 0, stats.size);
	memcpy(out, &stats, MIN(stats.size, sizeof stats));
	return 0;
}

int weft_cache_count_copy(struct weft_cache *cache, uint64_t size_bytes, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_STATS, .flags = CACHE_F_COPIED, .value = size_bytes}};

	return weft__client_call(cache, &call, deadline_ns);
}

static int call_if_known(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	struct cache_stats_record record;
	int rc = weft_cache_describe(cache, deadline_ns, (void *)&record, sizeof record);

	if (rc == 0 && record.type_count <= call->request.type)
		return weft_set_error(WEFT_EVERSION, "the cache's holder is too old to report on copies; upgrade it");
	return rc ?: weft__client_call(cache, call, deadline_ns);
}

int weft_cache_sync(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns)
{
	struct cache_call call = {.request = {.type = CACHE_SYNC, .id = *id}, .repeatable = true};

	return call_if_known(cache, &call, deadline_ns);
}

int weft_cache_describe_copies(struct weft_cache *cache, const char *pin, uint64_t deadline_ns,
			       struct weft_cache_copies *out)
{
	struct cache_call call = {.request.type = CACHE_COPIES,
				  .payload = pin,
				  .len_bytes = strnlen(pin, WEFT_CACHE_NAME_MAX + 1),
				  .repeatable = true};
	int rc = call_if_known(cache, &call, deadline_ns);
	size_t size = out->size;

	if (rc < 0)
		return rc;
	memset(out, 0, size);
	memcpy(out, call.text, MIN(size, call.text_bytes));
	out->size = size;
	return 0;
}
