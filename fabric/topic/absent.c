/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge keeps streams for absent hosts only in memory. So it also creates an empty marker file for each such host in weftd's data
 * directory, from which its successor knows that the host needs a loss notice.
 *
 * The name of one more file holds the loss filter of the topics that were published here. Once there is one, each host also has an
 * interest marker. Its modification time says since when publishers may have missed the host's new subscriptions.
 */
#include "topic/bridge.h"
#include "topic/loss.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define ABSENT_PREFIX "had-absent-"
#define PUBLISHED_PREFIX "had-published-1-" /* the number is the version */
#define INTEREST_PREFIX "had-interest-1-"
#define SECOND_NS UINT64_C(1000000000)
/* Special times of an interest marker: publishers have missed no subscription, or may have missed all. */
#define TIME_CURRENT UINT64_C(0)
#define TIME_ALWAYS (2 * SECOND_NS)
#define TIME_AWAY (4 * SECOND_NS) /* they have missed none so far, but the host is unreachable */

static void path_of(const struct topic_host *host, const char *prefix, char path[PATH_MAX])
{
	(void)snprintf(path, PATH_MAX, "%s/%s%016llx", host->table->endpoint->bridge->data_dir, prefix,
		       (unsigned long long)host->id);
}

static bool has_prefix(const char *name, const char *prefix)
{
	return strncmp(name, prefix, strlen(prefix)) == 0;
}

void weft__topic_marker_create(const char *path)
{
	if (mknod(path, S_IFREG | 0600, 0) < 0 && errno != EEXIST)
		weft_log(WEFT_LOG_WARN, "fallback", "cannot create the marker file %s: %m", path);
}

static void set_time(const char *path, uint64_t time_ns)
{
	const struct timespec time = {(time_t)(time_ns / SECOND_NS), (long)(time_ns % SECOND_NS)};

	(void)utimensat(AT_FDCWD, path, (const struct timespec[]){time, time}, AT_SYMLINK_NOFOLLOW);
}

/* ---- whose interest is outdated ---- */

/* Before its first interest, a host may have subscriptions of any age. If it stays reachable and silent it has none, so the timer saves again. */
static bool awaits_first_interest(struct topic_host *host)
{
	struct topic_endpoint *endpoint = host->table->endpoint;
	const struct topic_core *core = &endpoint->core;
	const struct topic_peer *peer = &host->peer;

	if (!topic_is_first_interest(core, peer) || !topic_have_publishers_run(core))
		return false;
	if (topic_is_away(peer) || host->queried_ns)
		return true;
	if (core->now_ns - topic_max(peer->loss.added_ns, peer->outage.ended_ns) >= topic_detection_ns(core))
		return false;
	weft_timer_set(endpoint->worker, &endpoint->bridge->markers.timer, core->now_ns + topic_detection_ns(core));
	return true;
}

/* A host that is connected gets its notices at once, so only those that wait for a probe are saved. */
void weft__topic_interest_save(struct topic_host *host)
{
	const struct topic_core *core = &host->table->endpoint->core;
	const struct topic_peer *peer = &host->peer;
	bool is_in_touch = !topic_is_away(peer) && peer->loss.interest_state == TOPIC_INTEREST_CURRENT;
	enum topic_saved_interest lossless = is_in_touch ? TOPIC_SAVED_CURRENT : TOPIC_SAVED_AWAY;
	uint64_t age_ns = 0, now_ns, lossless_ns = is_in_touch ? TIME_CURRENT : TIME_AWAY;
	char path[PATH_MAX];

	if (!core->losses.on_activity || !core->losses.published || host->marker == TOPIC_MARKER_UNKNOWN ||
	    peer->loss.interest_state == TOPIC_INTEREST_UNKNOWN)
		return;
	if (awaits_first_interest(host))
		age_ns = INT64_MAX;
	else if (!is_in_touch || (peer->loss.is_due && (host->saved_interest == TOPIC_SAVED_OUTDATED ||
							peer->loss.notice.span_ns != WEFT_NEVER)))
		age_ns = topic_min(weft__topic_loss_unreported_age(core, peer), INT64_MAX);
	if (age_ns ? host->saved_interest == TOPIC_SAVED_OUTDATED && age_ns <= core->now_ns - host->outdated_ns
		   : host->saved_interest == lossless)
		return;
	path_of(host, INTEREST_PREFIX, path);
	if (host->saved_interest == TOPIC_NOT_SAVED)
		weft__topic_marker_create(path);
	now_ns = topic_wall_clock_ns();
	set_time(path, age_ns ? topic_max(now_ns - topic_min(now_ns, age_ns), TIME_ALWAYS) : lossless_ns);
	host->saved_interest = age_ns ? TOPIC_SAVED_OUTDATED : lossless;
	host->outdated_ns = core->now_ns - age_ns;
}

/* False: the host has no interest marker. */
static bool inherit_time(struct topic_host *host, const char *path)
{
	struct stat file;

	if (!host->has_inherited_time && lstat(path, &file) == 0) {
		host->inherited_time_ns = (uint64_t)file.st_mtim.tv_sec * SECOND_NS + (uint64_t)file.st_mtim.tv_nsec;
		host->has_inherited_time = true;
	}
	return host->has_inherited_time;
}

static void load_interest(struct topic_core *core, struct topic_host *host)
{
	uint64_t now_ns = topic_wall_clock_ns(), time_ns;
	char path[PATH_MAX];

	path_of(host, INTEREST_PREFIX, path);
	if (!inherit_time(host, path)) {
		if (host->table->endpoint->bridge->markers.inherited)
			weft__topic_loss_on_outdated(core, &host->peer, WEFT_NEVER);
		return;
	}
	time_ns = host->inherited_time_ns;
	if (topic_have_publishers_run(core) || time_ns > now_ns) /* the latter if the clock was set back */
		time_ns = TIME_ALWAYS;
	if (time_ns != TIME_CURRENT && time_ns != TIME_AWAY)
		weft__topic_loss_on_outdated(core, &host->peer, now_ns - topic_min(now_ns, time_ns));
}

void weft__topic_notice_widen(struct topic_host *host)
{
	if (!host->has_inherited_time || host->inherited_time_ns != TIME_CURRENT)
		weft__topic_loss_widen(&host->table->endpoint->core, &host->peer);
}

/* It deletes a marker that is outdated that far already, or those of hosts that never return would pile up. */
static void outdate_unmet_hosts(struct weft_topic_bridge *bridge)
{
	DIR *dir = opendir(bridge->data_dir);

	if (!dir)
		return;
	for (const struct dirent *entry; (entry = readdir(dir));) {
		struct topic_host *host;
		char path[PATH_MAX];

		if (!has_prefix(entry->d_name, INTEREST_PREFIX))
			continue;
		host = weft__topic_host_add(&bridge->hosts,
					    strtoull(entry->d_name + strlen(INTEREST_PREFIX), NULL, 16));
		if (!host || host->is_added)
			continue;
		path_of(host, INTEREST_PREFIX, path);
		if (inherit_time(host, path) && host->inherited_time_ns == TIME_ALWAYS)
			(void)unlink(path);
		else
			set_time(path, TIME_ALWAYS);
	}
	closedir(dir);
	bridge->markers.are_unmet_outdated = true;
}

/* ---- the topics that were published ---- */

static void save_published(struct weft_topic_bridge *bridge, uint64_t filter)
{
	char old_path[PATH_MAX], path[PATH_MAX];

	(void)snprintf(old_path, sizeof old_path, "%s/" PUBLISHED_PREFIX "%016llx", bridge->data_dir,
		       (unsigned long long)bridge->markers.published);
	(void)snprintf(path, sizeof path, "%s/" PUBLISHED_PREFIX "%016llx", bridge->data_dir,
		       (unsigned long long)filter);
	if (rename(old_path, path) < 0)
		weft__topic_marker_create(path);
	bridge->markers.published = filter;
}

static void on_activity(struct topic_core *core)
{
	struct weft_topic_bridge *bridge = WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core);

	if (core->losses.published != bridge->markers.published)
		save_published(bridge, core->losses.published);
	/* A session that opened between two bridges has not waited for the hosts that this one has given up. */
	if (bridge->awaited_count && !core->is_starting && core->losses.last_closed_ns > core->losses.restarted_ns)
		core->losses.held_until_ns = topic_min(core->losses.held_until_ns, core->now_ns);
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS) {
			weft__topic_subscribers_review(TOPIC_HOST(TOPIC_PEER(at)));
			weft__topic_interest_save(TOPIC_HOST(TOPIC_PEER(at)));
		}
	if (bridge->markers.are_unmet_outdated || !core->losses.published)
		return;
	if (topic_have_publishers_run(core) || (core->losses.for_hosts.is_set && !core->is_starting))
		outdate_unmet_hosts(bridge);
	else if (core->losses.held_until_ns != WEFT_NEVER)
		weft_timer_set(core->worker, &bridge->markers.timer, core->losses.held_until_ns);
}

static void on_grace_passed(struct weft_timer *timer, void *bridge)
{
	(void)timer;
	on_activity(topic_endpoint_core(&((struct weft_topic_bridge *)bridge)->endpoint));
}

void weft__topic_published_load(struct weft_topic_bridge *bridge)
{
	struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	DIR *dir = bridge->data_dir ? opendir(bridge->data_dir) : NULL;
	uint64_t filter = 0;

	if (!dir)
		return;
	for (const struct dirent *entry; (entry = readdir(dir));)
		if (has_prefix(entry->d_name, PUBLISHED_PREFIX))
			filter |= strtoull(entry->d_name + strlen(PUBLISHED_PREFIX), NULL, 16);
	closedir(dir);
	bridge->markers.inherited = bridge->markers.published = filter;
	weft_timer_init(&bridge->markers.timer, on_grace_passed, bridge);
	weft__topic_loss_on_restart(core, filter);
	core->losses.on_activity = on_activity;
	on_activity(core);
}

void weft__topic_markers_close(struct weft_topic_bridge *bridge)
{
	if (bridge->endpoint.core.losses.on_activity)
		weft_timer_cancel(bridge->endpoint.worker, &bridge->markers.timer);
	bridge->endpoint.core.losses.on_activity = NULL;
}

/* ---- the hosts for which streams are kept ---- */

/* Later subscriptions were unknown to the bridge that created the file. */
static uint64_t age_of(const struct stat *file)
{
	time_t seconds = time(NULL) - file->st_mtime - 1;

	return seconds > 0 && seconds < INT32_MAX ? (uint64_t)seconds * SECOND_NS : 0;
}

void weft__topic_marker_load(struct topic_host *host)
{
	struct topic_core *core = topic_endpoint_core(host->table->endpoint);
	char path[PATH_MAX];
	struct stat file;

	if (!host->table->endpoint->bridge->data_dir || !host->is_added)
		return;
	if (host->marker == TOPIC_MARKER_UNKNOWN) {
		load_interest(core, host);
		if (host->table->endpoint->will.has_executed)
			weft__topic_notice_widen(host);
		path_of(host, ABSENT_PREFIX, path);
		host->marker = lstat(path, &file) == 0 ? TOPIC_MARKER_PRESENT : TOPIC_MARKER_ABSENT;
		if (host->marker == TOPIC_MARKER_PRESENT)
			weft__topic_loss_on_absent(core, &host->peer, age_of(&file));
	}
	weft__topic_interest_save(host);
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
		path_of(host, ABSENT_PREFIX, path);
		(void)unlink(path); /* or the host gets a needless notice after a restart */
		host->marker = TOPIC_MARKER_ABSENT;
	} else if (host->marker == TOPIC_MARKER_ABSENT && has_streams && topic_is_gone(peer) &&
		   !weft_list_empty(&peer->interests)) {
		path_of(host, ABSENT_PREFIX, path);
		weft__topic_marker_create(path);
		host->marker = TOPIC_MARKER_PRESENT;
	}
}
