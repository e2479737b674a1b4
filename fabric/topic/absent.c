/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge keeps streams for absent hosts only in memory. So it also creates an empty marker file for each such host in weftd's data
 * directory, from which its successor knows that the host needs a loss notice.
 *
 * The name of one more file holds the loss filter of the topics that were published here, for the hosts that a bridge has never met.
 */
#include "topic/bridge.h"
#include "topic/loss.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define PUBLISHED_PREFIX "had-published-1-" /* the number is the version */

static void path_of(const struct topic_host *host, char path[PATH_MAX])
{
	(void)snprintf(path, PATH_MAX, "%s/had-absent-%016llx", host->table->endpoint->bridge->data_dir,
		       (unsigned long long)host->id);
}

/* Later subscriptions were unknown to the bridge that created the file. Only the wall clock spans a reboot. */
static uint64_t age_of(const struct stat *file)
{
	time_t seconds = time(NULL) - file->st_mtime - 1;

	return seconds > 0 && seconds < INT32_MAX ? (uint64_t)seconds * 1000000000 : 0;
}

void weft__topic_marker_load(struct topic_host *host)
{
	struct topic_core *core = topic_endpoint_core(host->table->endpoint);
	char path[PATH_MAX];
	struct stat file;

	if (!host->table->endpoint->bridge->data_dir || !host->is_added || host->marker != TOPIC_MARKER_UNKNOWN)
		return;
	path_of(host, path);
	host->marker = lstat(path, &file) == 0 ? TOPIC_MARKER_PRESENT : TOPIC_MARKER_ABSENT;
	if (host->marker == TOPIC_MARKER_PRESENT)
		weft__topic_loss_on_absent(core, &host->peer, age_of(&file));
}

static void create(const char *path)
{
	if (mknod(path, S_IFREG | 0600, 0) < 0 && errno != EEXIST)
		weft_log(WEFT_LOG_WARN, "fallback", "cannot create the marker file %s: %m", path);
}

static void save_published(struct topic_core *core, uint64_t filter)
{
	const char *dir = WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core)->data_dir;
	char old_path[PATH_MAX], path[PATH_MAX];

	(void)snprintf(old_path, sizeof old_path, "%s/" PUBLISHED_PREFIX "%016llx", dir,
		       (unsigned long long)core->losses.published);
	(void)snprintf(path, sizeof path, "%s/" PUBLISHED_PREFIX "%016llx", dir, (unsigned long long)filter);
	if (rename(old_path, path) < 0)
		create(path);
}

void weft__topic_published_load(struct weft_topic_bridge *bridge)
{
	DIR *dir = bridge->data_dir ? opendir(bridge->data_dir) : NULL;
	uint64_t filter = 0;

	for (const struct dirent *entry; dir && (entry = readdir(dir));)
		if (strncmp(entry->d_name, PUBLISHED_PREFIX, strlen(PUBLISHED_PREFIX)) == 0)
			filter |= strtoull(entry->d_name + strlen(PUBLISHED_PREFIX), NULL, 16);
	weft__topic_loss_on_restart(topic_endpoint_core(&bridge->endpoint), filter, dir ? save_published : NULL);
	if (dir)
		closedir(dir);
}

/* A host that has returned has the grace time to take its streams. */
static bool has_caught_up(const struct topic_peer *peer, bool has_streams)
{
	return !topic_is_away(peer) && !peer->loss.is_due && (!has_streams || peer->liveness.deadline_ns == WEFT_NEVER);
}

void weft__topic_marker_update(struct topic_host *host, bool has_streams)
{
	const struct topic_peer *peer = &host->peer;
	char path[PATH_MAX];

	if (host->marker == TOPIC_MARKER_PRESENT && has_caught_up(peer, has_streams)) {
		path_of(host, path);
		(void)unlink(path); /* or the host gets a needless notice after a restart */
		host->marker = TOPIC_MARKER_ABSENT;
	} else if (host->marker == TOPIC_MARKER_ABSENT && has_streams && topic_is_gone(peer) &&
		   !weft_list_empty(&peer->interests)) {
		path_of(host, path);
		create(path);
		host->marker = TOPIC_MARKER_PRESENT;
	}
}
