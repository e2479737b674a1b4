/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query "host", for `weft access` and `weft status`. The answer has an object for each host, by name:
 *
 *     rules_hash, has_rules_file   the applied rules that it enforces (0: none), and whether it has a file too
 *     uid                          weftd's user
 *     checks                       for {"check": {"host", "uid", "grant", "write"}}, from that host: see rules_explain
 *     faults, format               for {"health": true}: see health.h; and the newest stored format that it knows
 *     rollback_obstacles           for {"rollback": true}: which of this host's files and settings version 0.2.0 refuses
 *
 * For {"recording": REVISION}, a host counts as missing until its publishers know the recording that was created at that revision.
 * Its object then has only `unrecorded`, the filter of its unrecorded markers in hexadecimal, and `election_ns`.
 */
#include "queries/host.h"

#include "access/access.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/clock.h>
#include <weft_internal/health.h>
#include <weft_internal/query.h>
#include <weft_internal/upgrade.h>

#define SESSION_LEASE_NS UINT64_C(120000000) /* a session trusts its list of recordings for 100 ms */

/* weftd cannot see a stopped recorder's directory, or a manifest that is only on disk. So it remembers them in empty files. */
enum marker { MARKER_RECORDER, MARKER_SPARSE_FILE, MARKER_COUNT };

static const struct {
	const char *file, *obstacle;
} markers[MARKER_COUNT] = {
	[MARKER_RECORDER] = {"had-recorder", "a recorder has written its directory in a newer format"},
	[MARKER_SPARSE_FILE] = {"had-sparse-file", "the cache has stored sparse files in a newer format"},
};

static const char *marker_path(const struct host_query_sources *host, enum marker marker, char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, "%s/%s", host->data_dir, markers[marker].file);
	return out;
}

static bool sync_path(const char *path, int flags)
{
	int fd = open(path, flags | O_CLOEXEC, 0600);
	bool is_synced = fd >= 0 && fsync(fd) == 0;

	if (fd >= 0)
		close(fd);
	return is_synced;
}

/* The marker must be as durable as the data that it stands for. The caller's worker waits for the disk only the first time. */
static void mark(struct host_query_sources *host, enum marker marker)
{
	char path[PATH_MAX];
	bool is_saved = false;

	if (host->data_dir) {
		marker_path(host, marker, path);
		if (atomic_load_explicit(&host->synced, memory_order_relaxed) & 1u << marker && access(path, F_OK) == 0)
			return;
		is_saved = sync_path(path, O_WRONLY | O_CREAT) && sync_path(host->data_dir, O_RDONLY | O_DIRECTORY);
	}
	atomic_fetch_or_explicit(is_saved ? &host->synced : &host->unsaved, 1u << marker, memory_order_relaxed);
}

static bool is_marked(const struct host_query_sources *host, enum marker marker)
{
	char path[PATH_MAX];

	return atomic_load_explicit(&host->unsaved, memory_order_relaxed) & 1u << marker ||
	       (host->data_dir && access(marker_path(host, marker, path), F_OK) == 0);
}

void host_note_recorder(void *host)
{
	mark(host, MARKER_RECORDER);
}

void host_note_sparse_file(void *host)
{
	mark(host, MARKER_SPARSE_FILE);
}

void host_note_recording(struct host_query_sources *host, uint64_t created, uint64_t unrecorded)
{
	atomic_store_explicit(&host->unrecorded, unrecorded, memory_order_relaxed);
	if (created == atomic_load_explicit(&host->recording, memory_order_relaxed))
		return;
	atomic_store_explicit(&host->recording_ns, weft_clock_now(weft_clock_real()), memory_order_relaxed);
	atomic_store_explicit(&host->recording, created, memory_order_release); /* pairs with knows_recording */
}

static bool knows_recording(const struct host_query_sources *host, uint64_t created)
{
	/* The first load pairs with host_note_recording. */
	return atomic_load_explicit(&host->recording, memory_order_acquire) >= created &&
	       weft_clock_now(weft_clock_real()) >=
		       atomic_load_explicit(&host->recording_ns, memory_order_relaxed) + SESSION_LEASE_NS;
}

static json_t *confirm_recording(const struct host_query_sources *host)
{
	uint64_t unrecorded = atomic_load_explicit(&host->unrecorded, memory_order_relaxed);

	return json_pack("{s{so sI}}", host->access->member, "unrecorded", json_sprintf("%#" PRIx64, unrecorded),
			 "election_ns", (json_int_t)host->election_ns);
}

/* Each append log has a seal, and version 0.2.0 opens none of them. */
static bool has_append_log(const char *path)
{
	DIR *dir = path ? opendir(path) : NULL;
	bool is_found = path && !dir && errno != ENOENT; /* what cannot be read is not called safe */

	for (const struct dirent *entry; dir && !is_found && (entry = readdir(dir));)
		is_found = fnmatch("*.seal", entry->d_name, 0) == 0;
	if (dir)
		closedir(dir);
	return is_found;
}

/* Version 0.2.0 reads only version 1, which fabric/cache/holder/disk_index.c writes while that suffices. */
static bool has_newer_cache_index(const char *dir)
{
	char path[PATH_MAX], line[32];
	bool is_newer;
	FILE *file;

	if (!dir)
		return false;
	snprintf(path, sizeof path, "%s/weft-cache.index", dir);
	file = fopen(path, "re");
	if (!file)
		return errno != ENOENT;
	is_newer = !fgets(line, sizeof line, file) || strcmp(line, "weft cache index 1\n") != 0;
	fclose(file);
	return is_newer;
}

static json_t *rollback_obstacles(const struct host_query_sources *host)
{
	json_t *obstacles = json_array();

	if (has_append_log(host->data_dir))
		json_array_append_new(obstacles, json_string("data_dir has replicated data in a newer format"));
	if (has_append_log(host->event_dir))
		json_array_append_new(obstacles, json_string("event_dir has events in a newer format"));
	if (has_newer_cache_index(host->cache_dir))
		json_array_append_new(obstacles, json_string("cache_dir has an index in a newer format"));
	for (enum marker marker = 0; marker < MARKER_COUNT; marker++)
		if (is_marked(host, marker))
			json_array_append_new(obstacles, json_string(markers[marker].obstacle));
	if (host->newer_setting)
		json_array_append_new(obstacles, json_sprintf("the setting %s is newer", host->newer_setting));
	return obstacles;
}

/* With the lock. NULL: the question is for another host, or malformed. */
static json_t *explain(const struct access *access, json_t *check)
{
	struct weft_access_request request = {0};
	const char *host, *grant;
	json_int_t uid;
	int is_write;

	if (json_unpack(check, "{ss sI ss sb}", "host", &host, "uid", &uid, "grant", &grant, "write", &is_write) < 0 ||
	    strcmp(host, access->member) != 0 || !rules_parse_request(grant, &request))
		return NULL;
	request.uid = (uint32_t)uid;
	request.is_write = is_write;
	return rules_explain(&access->sets, host, !request.uid || request.uid == access->own_uid, &request);
}

static json_t *answer(const json_t *request, void *user)
{
	const struct host_query_sources *host = user;
	struct access *access = host->access;
	json_int_t created = json_integer_value(json_object_get(request, "recording"));
	json_t *own;

	if (created)
		return knows_recording(host, (uint64_t)created) ? confirm_recording(host) : NULL;
	pthread_mutex_lock(&access->lock);
	own = json_pack("{sI sb sI so*}", "rules_hash", (json_int_t)access->enforced_hash, "has_rules_file",
			access->sets.file != NULL, "uid", (json_int_t)access->own_uid, "checks",
			explain(access, json_object_get(request, "check")));
	pthread_mutex_unlock(&access->lock);
	if (json_is_true(json_object_get(request, "rollback")))
		json_object_set_new(own, "rollback_obstacles", rollback_obstacles(host));
	if (json_is_true(json_object_get(request, "health")))
		json_object_update_new(own, json_pack("{so si}", "faults", health_own_faults(access->member), "format",
						      FORMAT_CURRENT));
	return json_pack("{so}", access->member, own);
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	json_t *merged = json_object();

	(void)request, (void)user;
	for (size_t i = 0; i < json_array_size(answers); i++)
		json_object_update(merged, json_array_get(answers, i));
	return merged;
}

void host_query_add(struct queries *queries, struct host_query_sources *host)
{
	queries_add_kind(queries, &(struct query_kind){.name = "host",
						       .answer = answer,
						       .merge = merge,
						       .is_open = true,
						       .is_slow = true,
						       .user = host});
}
