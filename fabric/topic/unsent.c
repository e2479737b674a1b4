/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Markers of messages that were published while a cluster's weftd was down. The publisher may have exited when weftd returns, so it
 * leaves an empty file for each bit of its loss filter, from which weftd makes a loss notice.
 *
 * weftd cannot delete another user's file in /var/tmp. So a marker takes the modification time of the saved recordings, and counts only
 * while the two are equal. weftd renews that time once it has read the markers.
 */
#include "topic/connection.h"
#include "topic/loss.h"
#include "topic/recordings_file.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <weft_internal/replay_topics.h>
#include <weft_internal/saved_recordings.h>

#define PATH_BYTES SAVED_RECORDINGS_PATH_BYTES
#define TICK_MS 20
#define RENEW_MS 20 /* a session renews a marker at most this often */
#define VERSION "1"
#define WILL_VERSION "1"
#define ENDED_WILLS_MAX 64u /* of a user in a directory */

/* The markers of one domain. A name is the prefix, two digits for the bit, and a random end, or another user could take it first. */
struct markers {
	char prefix[48], will_prefix[48];
	char list_dir[PATH_BYTES]; /* where the saved recordings are */
	struct timespec time;
	DIR *dir;
	/* The one that next_marker has found. */
	const char *name;
	struct stat file;
	unsigned int bit;
};

/* False: no weftd has saved its recordings in shared_dir, or anywhere if that is NULL. */
static bool markers_init(struct markers *markers, const struct topic_domain *domain, const char *shared_dir)
{
	char path[PATH_BYTES];
	int fd = shared_dir
			 ? weft__saved_recordings_open_in(shared_dir, domain->id, domain->dir, domain->uids,
							  domain->uid_count, path)
			 : weft__saved_recordings_open(domain->id, domain->dir, domain->uids, domain->uid_count, path);
	struct stat list;
	uint64_t hash;
	bool has_list = fd >= 0 && fstat(fd, &list) == 0;

	if (fd >= 0)
		close(fd);
	if (!has_list)
		return false;
	*markers = (struct markers){.time = list.st_mtim};
	memcpy(markers->list_dir, path, strrchr(path, '/') - path);
	/* In the shared directory, the list's name also tells network namespaces apart. */
	hash = *domain->dir && !shared_dir ? domain->id
					   : weft_siphash((const uint64_t[2]){0}, path, strrchr(path, '-') - path);
	(void)snprintf(markers->prefix, sizeof markers->prefix, "weft-unsent-" VERSION "-%016" PRIx64 "-", hash);
	(void)snprintf(markers->will_prefix, sizeof markers->will_prefix, "weft-will-" WILL_VERSION "-%016" PRIx64 "-",
		       hash);
	return true;
}

static bool next_marker(struct markers *markers)
{
	size_t len = strlen(markers->prefix);

	for (const struct dirent *entry; markers->dir && (entry = readdir(markers->dir));) {
		const char *name = markers->name = entry->d_name;

		if (strncmp(name, markers->prefix, len) != 0 || strspn(name + len, "0123456789") != 2)
			continue;
		markers->bit = (unsigned int)strtoul(name + len, NULL, 10);
		if (markers->bit < TOPIC_FILTER_BITS &&
		    fstatat(dirfd(markers->dir), name, &markers->file, AT_SYMLINK_NOFOLLOW) == 0 &&
		    S_ISREG(markers->file.st_mode))
			return true;
	}
	return false;
}

/* Opens the next saved will among the entries of dir, which may be NULL. */
static struct topic_will_file *next_will(const struct markers *markers, DIR *entries, const char *dir)
{
	struct topic_will_file *file = NULL;

	for (const struct dirent *entry; !file && entries && (entry = readdir(entries));)
		if (strncmp(entry->d_name, markers->will_prefix, strlen(markers->will_prefix)) == 0)
			file = weft__topic_will_file_open(dir, entry->d_name);
	return file;
}

/* ---- a session ---- */

/* Uses this user's markers again where there are any. Returns the bits that it could not mark. */
static uint64_t mark(struct markers *markers, const char *dir, uint64_t filter)
{
	const struct timespec times[2] = {markers->time, markers->time};
	uint64_t failed = 0;

	markers->dir = opendir(dir);
	while (filter && next_marker(markers))
		if (filter >> markers->bit & 1 && markers->file.st_uid == geteuid() &&
		    utimensat(dirfd(markers->dir), markers->name, times, AT_SYMLINK_NOFOLLOW) == 0)
			filter &= ~(UINT64_C(1) << markers->bit);
	if (markers->dir)
		closedir(markers->dir);
	for (; filter; filter &= filter - 1) {
		char path[2 * PATH_BYTES];
		int fd;

		(void)snprintf(path, sizeof path, "%s/%s%02d-XXXXXX", dir, markers->prefix, __builtin_ctzll(filter));
		fd = mkostemp(path, O_CLOEXEC);
		if (fd < 0 || futimens(fd, times) < 0)
			failed |= filter & -filter;
		if (fd >= 0)
			close(fd);
	}
	return failed;
}

static const char *dir_of(const struct markers *markers, const struct topic_domain *domain)
{
	return *domain->user_dir.path ? domain->user_dir.path : *domain->dir ? domain->dir : markers->list_dir;
}

/* A reboot empties the runtime directory. A container sees neither of these. */
static bool markers_init_durable(struct markers *markers, const struct topic_domain *domain)
{
	return *domain->dir && (markers_init(markers, domain, SAVED_RECORDINGS_SHARED_DIR) ||
				markers_init(markers, domain, SAVED_RECORDINGS_SERVICE_DIR));
}

/* First cleans up after this user's ended sessions: it deletes empty and outdated wills, and turns the excess into markers. */
static void create_will(struct topic_endpoint *endpoint, struct markers *markers, const char *dir)
{
	uint64_t list_ns = topic_time_ns(markers->time);
	DIR *entries = opendir(dir);
	unsigned int count = 0;

	for (struct topic_will_file *file; (file = next_will(markers, entries, dir));) {
		bool deletes = file->uid == geteuid() && !weft__topic_will_file_is_locked(file);
		uint64_t filter = deletes ? weft__topic_will_file_read(file).filter : 0;

		if (filter && file->list_ns == list_ns)
			deletes = ++count >= ENDED_WILLS_MAX && mark(markers, dir, filter) == 0;
		weft__topic_will_file_close(&file, deletes);
	}
	if (entries)
		closedir(entries);
	weft__topic_will_file_create(&endpoint->will.files, dir, markers->will_prefix, list_ns);
}

bool weft__topic_unsent_create_wills(struct topic_endpoint *endpoint)
{
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	struct markers markers;
	bool has_list = markers_init(&markers, domain, NULL);

	if (has_list)
		create_will(endpoint, &markers, dir_of(&markers, domain));
	if (!markers_init_durable(&markers, domain))
		return has_list;
	create_will(endpoint, &markers, markers.list_dir);
	return true;
}

void weft__topic_unsent_init(struct topic_endpoint *endpoint)
{
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	struct markers markers;

	weft__topic_recordings_load(endpoint);
	if (endpoint->core.list.is_saved && markers_init(&markers, domain, NULL))
		weft__topic_loss_on_bridge_down(&endpoint->core,
						faccessat(AT_FDCWD, dir_of(&markers, domain), W_OK, AT_EACCESS) == 0);
	if (endpoint->core.list.is_saved)
		weft__topic_saved_will_begin(endpoint);
}

bool weft__topic_unsent_mark(struct topic_endpoint *endpoint, uint64_t filter)
{
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	uint64_t now_ns = weft_worker_renew_now(endpoint->worker), failed = 0;
	struct markers markers, durable;

	if (now_ns - endpoint->marked_ns >= RENEW_MS * UINT64_C(1000000)) {
		endpoint->marked = 0;
		endpoint->marked_ns = now_ns;
	}
	filter &= ~endpoint->marked;
	if (filter && markers_init(&markers, domain, NULL))
		failed = mark(&markers, dir_of(&markers, domain), filter);
	if (filter && markers_init_durable(&durable, domain))
		failed &= mark(&durable, durable.list_dir, filter);
	if (failed) {
		weft_log(WEFT_LOG_WARN, "fallback", "cannot create the marker file %s/%s*", dir_of(&markers, domain),
			 markers.prefix);
		return false;
	}
	endpoint->marked |= filter;
	return true;
}

/* A session that has met a bridge has its will instead of a marker, and a publisher that has failed needs no report. */
bool weft__topic_unsent_on_close(struct topic_endpoint *endpoint, const struct topic_stream *stream)
{
	struct topic_core *core = &endpoint->core;
	const struct topic_peer *bridge = topic_find_bridge(core);

	if (!core->list.is_saved || stream->next <= 1 || stream->owed || stream->state == TOPIC_STREAM_FAILED ||
	    topic_is_unconfirmed(stream) || weft__is_replay_topic(stream->topic))
		return true;
	if (bridge)
		return !topic_is_away(bridge) || !stream->is_in_will ||
		       endpoint->will.storage != TOPIC_WILL_NOT_SAVED || topic_loss_predates_outage(stream, bridge);
	return weft__topic_loss_is_reported_by_peer(core, stream) ||
	       weft__topic_unsent_mark(endpoint, weft__topic_loss_filter(stream->topic));
}

/* ---- the bridge ---- */

static bool may_publish(const struct topic_core *core, const struct topic_domain *domain, uint32_t uid)
{
	for (unsigned int i = 0; i < domain->uid_count; i++)
		if (domain->uids[i] == uid)
			return weft__topic_may_publish_any(core, &(struct topic_peer){.uid = uid});
	return false;
}

/* Only the wall clock spans a reboot. A file's time may lag behind it by a tick. */
static uint64_t age_of(const struct stat *file)
{
	struct timespec now;
	int64_t age_ms;

	clock_gettime(CLOCK_REALTIME, &now);
	age_ms = (now.tv_sec - file->st_ctim.tv_sec) * 1000 + (now.tv_nsec - file->st_ctim.tv_nsec) / 1000000;
	age_ms -= TICK_MS + RENEW_MS;
	return age_ms > 0 && age_ms < INT64_MAX / 1000000 ? (uint64_t)age_ms * 1000000 : 0;
}

static void load(struct topic_core *core, const struct topic_domain *domain, struct markers *markers, const char *dir)
{
	markers->dir = opendir(dir);
	if (!markers->dir)
		return;
	/* Wills come first, because a session may turn one into a marker meanwhile. */
	for (struct topic_will_file *file; (file = next_will(markers, markers->dir, dir));) {
		if (may_publish(core, domain, file->uid))
			weft__topic_saved_will_load(WEFT_CONTAINER_OF(core, struct topic_endpoint, core), file,
						    topic_time_ns(markers->time));
		else
			weft__topic_will_file_close(&file, false);
	}
	rewinddir(markers->dir);
	while (next_marker(markers)) {
		if (markers->file.st_mtim.tv_sec == markers->time.tv_sec &&
		    markers->file.st_mtim.tv_nsec == markers->time.tv_nsec &&
		    may_publish(core, domain, markers->file.st_uid))
			weft__topic_loss_notify_hosts(core, age_of(&markers->file), WEFT_NEVER,
						      UINT64_C(1) << markers->bit);
		(void)unlinkat(dirfd(markers->dir), markers->name, 0);
	}
	closedir(markers->dir);
}

void weft__topic_unsent_load(struct topic_endpoint *endpoint)
{
	struct topic_core *core = topic_endpoint_core(endpoint);

	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &endpoint->listeners[zone].domain;
		char dir[WEFT__LOCAL_PATH_BYTES];
		struct markers markers;

		if (markers_init(&markers, domain, SAVED_RECORDINGS_SERVICE_DIR))
			load(core, domain, &markers, markers.list_dir);
		if (markers_init(&markers, domain, SAVED_RECORDINGS_SHARED_DIR))
			load(core, domain, &markers, markers.list_dir);
		if (!*domain->dir || !markers_init(&markers, domain, NULL))
			continue;
		load(core, domain, &markers, domain->dir);
		for (unsigned int i = 1; i < domain->uid_count; i++) {
			weft__local_user_path(dir, domain->dir, domain->uids[i]);
			load(core, domain, &markers, dir);
		}
	}
}
