/* SPDX-License-Identifier: Apache-2.0 */
#include "recordings.h"

#include "enrollment/records.h"
#include "queries/host.h"

#include <stdlib.h>
#include <strings.h>
#include <weft/config.h>
#include <weft/problem.h>
#include <weft/replay.h>
#include <weft_internal/replay_topics.h>

#define PREFIX RECORDINGS_NAMESPACE "/"
#define HOSTS_PREFIX RECORDS_NAMESPACE "/" RECORDS_HOSTS
#define KEYS_MAX (4 * WEFT_RECORDINGS_MAX)
#define KEY_BYTES 2048                  /* holds any key, or the search would not advance */
#define SAVE_NS UINT64_C(3600000000000) /* or a cleaner of /var/tmp would take the saved list for unused */
#define SETTLE_NS UINT64_C(4000000000)  /* for which the member serves before it deletes unrecorded markers */
#define CLEAR_NS UINT64_C(60000000000)  /* a session also leaves a marker if weftd is only slow to answer */
#define STALL_NS UINT64_C(1000000000)   /* between two looks at the store, after which the list counts as stale */
#define EXPIRY_NS (STALL_NS * 3 / 2) /* the same for the bridge; longer, so that the runner announces each recovery */

/* Call it after the bridge has saved the list: see weft__topic_recordings_mark. */
static void set_newest_applied(struct daemon_recordings *recordings, uint64_t created)
{
	recordings->newest_applied = created;
	if (recordings->host_query)
		host_note_recording(recordings->host_query, created,
				    created ? weft__topic_bridge_unrecorded(recordings->bridge, false) : 0);
}

/* With the lock. The bridge saves its list only once it is ready. */
static void note_saved_peers(struct daemon_recordings *recordings)
{
	if (recordings->host_query && recordings->is_applied && !recordings->is_list_due)
		atomic_store_explicit(recordings->has_saved_peers, recordings->has_peers, memory_order_relaxed);
}

void recordings_set_ready(struct daemon_recordings *recordings, struct host_query_sources *host_query)
{
	recordings->host_query = host_query;
	set_newest_applied(recordings, recordings->newest_applied);
	pthread_mutex_lock(&recordings->lock);
	note_saved_peers(recordings);
	pthread_mutex_unlock(&recordings->lock);
}

static void apply(struct weft_work_item *item, unsigned int events)
{
	struct daemon_recordings *recordings = WEFT_CONTAINER_OF(item, struct daemon_recordings, change);
	const struct recording_list *list = &recordings->list;
	struct weft_recording items[WEFT_RECORDINGS_MAX];
	uint64_t primaries[WEFT_RECORDINGS_MAX] = {0};
	int rc = 0;

	(void)events;
	pthread_mutex_lock(&recordings->lock);
	/* No command deletes the saved list of a cluster that was set up by hand, so an empty one is not saved there. */
	weft__topic_bridge_set_store(recordings->bridge,
				     recordings->has_peers && (recordings->is_enrolled || list->count),
				     recordings->is_current);
	if (recordings->is_clear_due)
		(void)weft__topic_bridge_unrecorded(recordings->bridge, true);
	recordings->is_clear_due = false;
	if (!recordings->is_list_due) {
		set_newest_applied(recordings, recordings->newest_applied); /* the markers may have changed */
		pthread_mutex_unlock(&recordings->lock);
		return;
	}
	recordings->is_list_due = false;
	for (unsigned int i = 0; i < list->count; i++) {
		items[i] = (struct weft_recording){list->items[i].name, list->items[i].pattern, list->items[i].copies};
		primaries[i] = list->items[i].primary;
	}
	if (recordings->is_known)
		weft__topic_bridge_set_primaries(recordings->bridge, primaries);
	if (recordings->is_known || list->count)
		rc = weft_topic_bridge_set_recordings(recordings->bridge, items, list->count);
	set_newest_applied(recordings, rc == 0 && list->count ? list->items[list->count - 1].created : 0);
	recordings->is_applied = recordings->is_known;
	note_saved_peers(recordings);
	pthread_mutex_unlock(&recordings->lock);
	if (rc < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "recordings", "list", WEFT_NEVER, "is not applied: %s",
				   weft_last_error());
	else
		weft_problem_clear("recordings", "list");
}

void recordings_init(struct daemon_recordings *recordings, _Atomic bool *has_saved_peers)
{
	recordings->has_saved_peers = has_saved_peers;
	pthread_mutex_init(&recordings->lock, NULL);
	recordings->change.run = apply;
}

void recordings_attach(struct daemon_recordings *recordings, struct weft_worker *worker,
		       struct weft_topic_bridge *bridge, bool is_enrolled)
{
	pthread_mutex_lock(&recordings->lock);
	weft_work_cancel(worker, &recordings->change);
	recordings->worker = worker;
	recordings->bridge = bridge;
	set_newest_applied(recordings, 0);
	recordings->is_applied = false;
	recordings->is_enrolled = is_enrolled;
	recordings->is_list_due = true;
	if (bridge) {
		weft__topic_bridge_follow_store(bridge, &recordings->expiry_ns, &recordings->change);
		weft_work_post(worker, &recordings->change, 1);
	}
	pthread_mutex_unlock(&recordings->lock);
}

static bool read_recording(const struct weft_member *member, const char *name, struct recording_copy *out)
{
	struct weft_value pattern, copies;
	struct weft_config_entry entry, view;
	char buffer[4096], path[WEFT_NAME_MAX + sizeof RECORDING_VIEW_SUFFIX];

	if (strlen(name) > WEFT_NAME_MAX ||
	    weft_member_config_get(member, RECORDINGS_NAMESPACE, name, buffer, sizeof buffer, &entry) < 0)
		return false;
	pattern = weft_value_find(&entry.value, "pattern");
	copies = weft_value_find(&entry.value, "copies");
	if (pattern.type != WEFT_VALUE_STRING || !weft__is_replay_pattern(pattern.string, WEFT_REPLAY_PATTERN_MAX) ||
	    copies.type != WEFT_VALUE_INTEGER || copies.integer < 1 || copies.integer > WEFT_RECORDERS_MAX)
		return false;
	stpcpy(out->name, name);
	stpcpy(out->pattern, pattern.string);
	out->copies = (unsigned int)copies.integer;
	out->created = entry.created;
	stpcpy(stpcpy(path, name), RECORDING_VIEW_SUFFIX);
	if (weft_member_config_get(member, RECORDINGS_NAMESPACE, path, buffer, sizeof buffer, &view) == 0 &&
	    view.revision >= entry.created) {
		struct weft_value primary = weft_value_find(&view.value, "incarnation");

		weft__replicated_name(name, out->name);
		out->primary = primary.type == WEFT_VALUE_STRING ? strtoull(primary.string, NULL, 16) : 0;
	}
	return true;
}

static int compare_age(const void *a, const void *b)
{
	const struct recording_copy *first = a, *second = b;

	return (first->created > second->created) - (first->created < second->created)
		       ?: strcmp(first->name, second->name);
}

/* Only a direct change of the keys can make one invalid, or exceed the limit. */
static void read_list(const struct weft_member *member, struct recording_list *list)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "";
	bool has_all = true;

	memset(list, 0, sizeof *list);
	for (int i = 0; i <= KEYS_MAX && weft_member_config_next(member, PREFIX, after, key, sizeof key) == 0; i++) {
		bool is_view = strchr(key + strlen(PREFIX), '/'); /* only recorders read those */
		bool is_read = !is_view && list->count < WEFT_RECORDINGS_MAX &&
			       read_recording(member, key + strlen(PREFIX), &list->items[list->count]);

		list->count += is_read;
		has_all &= is_read || is_view;
		stpcpy(after, key);
	}
	qsort(list->items, list->count, sizeof *list->items, compare_age); /* replays select the oldest */
	if (has_all)
		weft_problem_clear("recordings", "keys");
	else
		weft_problem_raise(WEFT_PROBLEM_WARNING, "recordings", "keys", WEFT_NEVER,
				   "are invalid or too many, so some are ignored: see `weft config ls -n %s`",
				   RECORDINGS_NAMESPACE);
}

/* Members without a network, such as those of `weft up`, stop with this host. */
static void note_peer(const char *name, const char *address, bool has_overlay, void *has_peers)
{
	(void)name;
	(void)has_overlay;
	*(bool *)has_peers |= *address != '\0';
}

/* Such a host may enter Raft at any moment, and weftd could then be killed before it has saved the list. */
static bool has_enrolled_peer(const struct weft_member *member, const char *host)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "";

	for (; weft_member_config_next(member, HOSTS_PREFIX, after, key, sizeof key) == 0; stpcpy(after, key))
		if (strcasecmp(key + strlen(HOSTS_PREFIX), host) != 0)
			return true;
	return false;
}

static bool may_name(const struct weft_member *member, const char *path, const char *host)
{
	struct weft_config_entry entry;
	char buffer[16384];

	if (weft_member_config_get(member, RECORDINGS_NAMESPACE, path, buffer, sizeof buffer, &entry) < 0 ||
	    entry.value.type != WEFT_VALUE_LIST)
		return true;
	for (size_t i = 0; weft_value_at(&entry.value, i).type == WEFT_VALUE_STRING; i++)
		if (strcmp(weft_value_at(&entry.value, i).string, host) == 0)
			return true;
	return false;
}

/* Whether a recording may still ask this host for its unrecorded markers. */
static bool is_unconfirmed(const struct weft_member *member, const char *host)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "";

	for (int i = 0; i <= KEYS_MAX && weft_member_config_next(member, PREFIX, after, key, sizeof key) == 0; i++) {
		const char *path = key + strlen(PREFIX);

		if (strcmp(strchrnul(path, '/'), RECORDING_PENDING_SUFFIX) == 0 && may_name(member, path, host))
			return true;
		stpcpy(after, key);
	}
	return false;
}

/* A member that serves knows each recording whose creation has returned, because that outlasts the member's lease. */
static void review_markers(struct daemon_recordings *recordings, const struct weft_member *member, const char *host,
			   bool is_current, uint64_t now_ns)
{
	bool is_due;

	if (!is_current || !recordings->is_current)
		recordings->clear_ns = now_ns + SETTLE_NS;
	if (now_ns < recordings->clear_ns || !recordings->has_peers)
		return;
	is_due = !is_unconfirmed(member, host);
	recordings->clear_ns = now_ns + (is_due ? CLEAR_NS : SETTLE_NS);
	pthread_mutex_lock(&recordings->lock);
	recordings->is_clear_due = is_due && recordings->bridge;
	if (recordings->is_clear_due)
		weft_work_post(recordings->worker, &recordings->change, 1);
	pthread_mutex_unlock(&recordings->lock);
}

/* After a pause of weftd, the bridge may answer its sessions before the member has noticed that it is out of date. */
static bool renew_list(struct daemon_recordings *recordings, const struct weft_member *member, uint64_t now_ns)
{
	bool is_current = weft_member_phase(member) == WEFT_MEMBER_SERVING &&
			  now_ns < recordings->followed_ns + STALL_NS;

	recordings->followed_ns = now_ns;
	if (is_current)
		atomic_store_explicit(&recordings->expiry_ns, now_ns + EXPIRY_NS, memory_order_relaxed);
	return is_current;
}

void recordings_follow(struct daemon_recordings *recordings, struct weft_member *member, const char *host)
{
	uint64_t revision = weft_member_changes(member, 0, NULL, NULL);
	uint64_t now_ns = weft_worker_renew_now(weft_member_worker(member));
	bool is_current = renew_list(recordings, member, now_ns);
	/* Until it first serves, the member has an old state. For a new session, that is better than none. */
	bool is_known = recordings->is_known || is_current;
	bool is_due = is_known != recordings->is_known || now_ns >= recordings->save_ns;
	struct recording_list list;
	bool has_peers = false;

	review_markers(recordings, member, host, is_current, now_ns);
	weft_member_peers(member, note_peer, &has_peers);
	has_peers = has_peers || has_enrolled_peer(member, host);
	is_due |= has_peers != recordings->has_peers;
	if (!is_due && revision == recordings->revision && is_current == recordings->is_current)
		return;
	recordings->revision = revision;
	read_list(member, &list);
	is_due |= list.count != recordings->list.count ||
		  memcmp(list.items, recordings->list.items, list.count * sizeof *list.items) != 0;
	if (!is_due && is_current == recordings->is_current)
		return;
	if (is_due)
		recordings->save_ns = now_ns + SAVE_NS;
	pthread_mutex_lock(&recordings->lock);
	recordings->list = list;
	recordings->is_known = is_known;
	recordings->is_current = is_current;
	recordings->has_peers = has_peers;
	recordings->is_list_due |= is_due;
	recordings->is_clear_due &= is_current && !is_due;
	if (recordings->bridge)
		weft_work_post(recordings->worker, &recordings->change, 1);
	pthread_mutex_unlock(&recordings->lock);
}
