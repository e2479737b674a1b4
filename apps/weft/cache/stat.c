/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands that show what the cache contains: ls and stat.
 */
#include "cache/cache.h"

#include <inttypes.h>
#include <string.h>

#define COUNTER(field)                                           \
	{                                                        \
#field, offsetof(struct weft_cache_stats, field) \
	}

static const struct {
	const char *name;
	size_t offset;
} counters[] = {
	COUNTER(budget_bytes),
	COUNTER(share_bytes),
	COUNTER(used_bytes),
	COUNTER(own_bytes),
	COUNTER(pinned_bytes),
	COUNTER(mapped_bytes),
	COUNTER(huge_bytes),
	COUNTER(reserved_bytes),
	COUNTER(blobs),
	COUNTER(files),
	COUNTER(clients),
	COUNTER(hits),
	COUNTER(misses),
	COUNTER(puts),
	COUNTER(duplicates),
	COUNTER(evictions),
	COUNTER(recovered),
	COUNTER(put_bytes),
	COUNTER(hashed_bytes),
	COUNTER(fetched_bytes),
	COUNTER(served_bytes),
	COUNTER(put_copied_bytes),
	COUNTER(repack_copied_bytes),
	COUNTER(transfer_copied_bytes),
};

static json_t *blob_json(const struct weft_blob_info *info)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], numa[16];
	unsigned int storage = weft_blob_info_storage(info);

	snprintf(numa, sizeof numa, "%d", info->numa_node);
	return json_pack("{s:s, s:I, s:I, s:b, s:b, s:I, s:b, s:I, s:s, s:I, s:b, s:b, s:b, s:b, s:b}", "id",
			 weft_blob_id_format(&info->id, id), "size_bytes", (json_int_t)info->size_bytes, "owner",
			 (json_int_t)info->owner, "shared", info->shared, "pinned", info->pinned, "mappings",
			 (json_int_t)info->mappings, "packed", info->packed, "huge_bytes", (json_int_t)info->huge_bytes,
			 "numa",
			 info->numa_node >= 0                     ? numa
			 : info->numa_node == WEFT_CACHE_NUMA_ANY ? "any"
								  : "interleave",
			 "misplaced_bytes", (json_int_t)info->misplaced_bytes, "directory",
			 weft_blob_info_is_directory(info), "in_memory", storage & WEFT_BLOB_IN_MEMORY, "on_disk",
			 storage & WEFT_BLOB_ON_DISK, "pinned_in_memory", storage & WEFT_BLOB_PINNED_IN_MEMORY,
			 "damaged", storage & WEFT_BLOB_DAMAGED);
}

/* Takes the object. */
static void print_fields(const struct invocation *in, json_t *object)
{
	if (in->cluster.json || !object)
		print_json_line(object);
	else
		print_object(object);
}

static int print_blob(const struct weft_blob_info *info, void *in)
{
	print_fields(in, blob_json(info));
	return 0;
}

static void add_transfer_counters(json_t *object, const struct weft_cache_storage_stats *stats)
{
	json_object_set_new(object, "relayed_bytes", json_integer((json_int_t)stats->relayed_bytes));
	for (unsigned int i = 0; i < stats->data_worker_count; i++) {
		char name[32];

		snprintf(name, sizeof name, "data%u_sent_bytes", i);
		json_object_set_new(object, name, json_integer((json_int_t)stats->data_workers[i].sent_bytes));
		snprintf(name, sizeof name, "data%u_received_bytes", i);
		json_object_set_new(object, name, json_integer((json_int_t)stats->data_workers[i].received_bytes));
	}
}

static int run_stat(struct invocation *in)
{
	struct weft_cache_storage_stats storage = {.size = sizeof storage};
	struct weft_cache_stats stats;
	struct weft_blob_id id;
	json_t *object;
	int rc;

	if (in->argument_count) {
		rc = cache_resolve(in, in->arguments[0], &id);
		return cluster_status(rc < 0 ? rc
					     : weft_cache_list(in->cache, &id, print_blob, in, cache_deadline(in)));
	}
	rc = weft_cache_describe(in->cache, cache_deadline(in), &stats, sizeof stats)
		     ?: weft_cache_describe_storage(in->cache, cache_deadline(in), &storage);
	if (rc < 0)
		return cluster_status(rc);
	object = json_object();
	for (size_t i = 0; i < sizeof counters / sizeof *counters; i++) {
		uint64_t value;

		memcpy(&value, (const char *)&stats + counters[i].offset, sizeof value);
		json_object_set_new(object, counters[i].name, json_integer((json_int_t)value));
	}
	json_object_set_new(object, "disk_bytes", json_integer((json_int_t)storage.disk_bytes));
	json_object_set_new(object, "disk_only_bytes", json_integer((json_int_t)storage.disk_only_bytes));
	json_object_set_new(object, "loaded_bytes", json_integer((json_int_t)storage.loaded_bytes));
	json_object_set_new(object, "reused_bytes", json_integer((json_int_t)storage.reused_bytes));
	json_object_set_new(object, "run_copied_bytes", json_integer((json_int_t)storage.run_copied_bytes));
	add_transfer_counters(object, &storage);
	print_fields(in, object);
	return 0;
}

static const struct argp_option stat_options[] = {CACHE_OPTIONS};
const struct subcommand cache_stat = {
	stat_options, "[ID|NAME]", "Show the counters of this host's cache, or the details of a blob.", 0, 1,
	false,        run_stat};

static int list_blob(const struct weft_blob_info *info, void *array)
{
	return json_array_append_new(array, blob_json(info)) ? weft_set_error_static(WEFT_ENOMEM, NULL) : 0;
}

static int list_name(const char *name, const struct weft_cache_name *value, void *array)
{
	return json_array_append_new(array, cache_name_json(name, value)) ? weft_set_error_static(WEFT_ENOMEM, NULL)
									  : 0;
}

static const char *storage_text(const json_t *blob)
{
	bool is_on_disk = json_is_true(json_object_get(blob, "on_disk"));

	if (json_is_true(json_object_get(blob, "in_memory")))
		return is_on_disk ? "memory,disk" : "memory";
	return is_on_disk ? "disk" : "damaged";
}

static void print_list(const json_t *array, bool has_names)
{
	json_t *table = table_new(has_names ? "ID\t>VERSION\t>OWNER\tNAME"
					    : "ID\t>BYTES\t>OWNER\t>MAPPINGS\tFLAGS\tSTORAGE"),
	       *row;
	size_t i;

	json_array_foreach(array, i, row)
		if (has_names)
			table_row(table, "%s\t%lld\t%lld\t%s", text_field(row, "id"), integer_field(row, "version"),
				  integer_field(row, "owner"), text_field(row, "name"));
		else
			table_row(table, "%s\t%lld\t%lld\t%lld\t%s%s%s\t%s", text_field(row, "id"),
				  integer_field(row, "size_bytes"), integer_field(row, "owner"),
				  integer_field(row, "mappings"),
				  json_is_true(json_object_get(row, "shared")) ? "shared" : "private",
				  json_is_true(json_object_get(row, "pinned")) ? ",pinned" : "",
				  json_is_true(json_object_get(row, "directory")) ? ",directory" : "",
				  storage_text(row));
	table_print(table, 0);
}

static int list_blobs_or_names(struct invocation *in)
{
	json_t *array = json_array();
	int rc = in->names ? weft_cache_list_names(in->cache, list_name, array, cache_deadline(in))
			   : weft_cache_list(in->cache, NULL, list_blob, array, cache_deadline(in));

	if (rc == 0 && in->cluster.json)
		print_json_line(json_incref(array));
	else if (rc == 0)
		print_list(array, in->names);
	json_decref(array);
	return cluster_status(rc);
}

static int run_ls(struct invocation *in)
{
	if (in->pins && in->names)
		usage_error("give --names or --pins, not both");
	return in->pins ? cache_list_pins(in) : list_blobs_or_names(in);
}

static const struct argp_option ls_options[] = {{"names", OPTION_NAMES, NULL, 0, "list the names instead", 0},
						{"pins", OPTION_PINS, NULL, 0, "list the cluster-wide pins instead", 0},
						CACHE_OPTIONS};
const struct subcommand cache_ls = {ls_options, NULL, "List the blobs on this host.", 0, 0, false, run_ls};
