/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge creates an empty marker file in weftd's data directory for each host that has had subscribers. Its successor waits for
 * those hosts, because it has no other way to know of one that is unreachable, and its neighbours may have restarted too.
 */
#include "topic/bridge.h"
#include "topic/loss.h"

#include <dirent.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define PREFIX "had-subscribers-1-" /* the number is the version */
#define ID_DIGITS 16u
#define WAIT_MAX_NS UINT64_C(4000000000)

static struct weft_topic_bridge *bridge_of(const struct topic_host *host)
{
	return host->table->endpoint->bridge;
}

/* False: the directory has no further marker. */
static bool next_marker(DIR *dir, const char **name, uint64_t *id)
{
	for (const struct dirent *entry; (entry = readdir(dir));) {
		const char *digits;

		if (strncmp(entry->d_name, PREFIX, strlen(PREFIX)) != 0)
			continue;
		digits = entry->d_name + strlen(PREFIX);
		if (strspn(digits, "0123456789abcdef") != ID_DIGITS || digits[ID_DIGITS])
			continue;
		*name = entry->d_name;
		*id = strtoull(digits, NULL, 16);
		return true;
	}
	return false;
}

void weft__topic_subscribers_load(struct weft_topic_bridge *bridge)
{
	const struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	DIR *dir = bridge->data_dir ? opendir(bridge->data_dir) : NULL;
	const char *name;
	uint64_t id;

	if (!dir)
		return;
	while (next_marker(dir, &name, &id)) {
		struct topic_host *host = id == bridge->own_id ? NULL : weft__topic_host_add(&bridge->hosts, id);

		if (host && !host->is_awaited) {
			host->is_awaited = host->has_subscriber_marker = true;
			bridge->awaited_count++;
		}
	}
	closedir(dir);
	/* The wait ends before publishers give weftd up. It delays readiness, so a longer grace time does not extend it. */
	bridge->awaited_until_ns = core->now_ns + topic_min(core->grace_ns / 5 * 4, WAIT_MAX_NS);
}

/* It deletes the markers of hosts that have not answered, or one that never returns would delay every start. */
void weft__topic_subscribers_on_ready(struct weft_topic_bridge *bridge)
{
	DIR *dir = bridge->awaited_count ? opendir(bridge->data_dir) : NULL;
	const char *name;
	uint64_t id;

	if (!dir)
		return;
	while (next_marker(dir, &name, &id)) {
		struct topic_host *host = weft__topic_host_find(&bridge->hosts, id);

		if (host && (!host->is_awaited || topic_is_in_digest(&host->peer)))
			continue;
		(void)unlinkat(dirfd(dir), name, 0);
		if (host)
			host->has_subscriber_marker = false;
	}
	closedir(dir);
}

static void stop_awaiting(struct topic_host *host)
{
	WEFT_ASSERT(host->is_awaited && bridge_of(host)->awaited_count);
	host->is_awaited = false;
	bridge_of(host)->awaited_count--;
}

void weft__topic_subscribers_review(struct topic_host *host)
{
	const struct topic_core *core = topic_endpoint_core(host->table->endpoint);

	if (!host->is_awaited || !topic_have_publishers_run(core))
		return;
	/* The member table may have listed it as alive, but this bridge has never known its subscriptions, however old. */
	weft__topic_loss_on_outdated(core, &host->peer, topic_wall_clock_ns());
	stop_awaiting(host);
	weft__topic_subscribers_save(host);
}

void weft__topic_subscribers_save(struct topic_host *host)
{
	const char *data_dir = bridge_of(host)->data_dir;
	bool needs_marker = topic_is_in_digest(&host->peer);
	char path[PATH_MAX];

	if (!data_dir || !host->is_added)
		return;
	if (host->is_awaited && host->peer.interest.version && topic_is_complete(&host->peer))
		stop_awaiting(host);
	if (needs_marker == host->has_subscriber_marker ||
	    (host->is_awaited && host->table->endpoint->core.is_starting))
		return;
	(void)snprintf(path, sizeof path, "%s/" PREFIX "%016" PRIx64, data_dir, host->id);
	if (needs_marker)
		weft__topic_marker_create(path);
	else
		(void)unlink(path);
	host->has_subscriber_marker = needs_marker;
}
