/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/recordings_file.h"

#include "topic/bridge.h"
#include "topic/loss.h"

#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/replay_topics.h>
#include <weft_internal/saved_recordings.h>

#define SIGNATURE "WFTRECS\1" /* the last byte is the version */
#define SIGNATURE_BYTES 8u
#define USERS_MAX 256u
#define FILE_BYTES \
	(SIGNATURE_BYTES + 2 + WEFT_RECORDINGS_MAX * (3 + WEFT_NAME_MAX + WEFT_TOPIC_NAME_MAX) + 4 * USERS_MAX)
#define RELOAD_NS UINT64_C(1000000000)
#define MARK_NS UINT64_C(100000000) /* for which a session assumes that its markers still exist */

/* The optional flags after the list. The users whom weftd admits follow them, unless it may admit any. */
enum { HAS_PEERS = 1, HAS_JUST_JOINED = 2 };

/* If this fails, the bridge still has them in memory. */
static void save_markers(const struct topic_endpoint *endpoint, uint64_t filter)
{
	const struct topic_domain *own = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;

	if (filter)
		(void)weft__unrecorded_markers_add(own->id, own->dir, filter);
}

int weft__topic_recordings_save(struct topic_endpoint *endpoint)
{
	const struct topic_domain *own = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	uint8_t buffer[FILE_BYTES];
	struct weft__encoder content = WEFT__ENCODER(buffer);
	int rc = 0;

	if (endpoint->core.recordings->count || endpoint->core.list.is_saved) {
		weft__encode_bytes(&content, SIGNATURE, SIGNATURE_BYTES);
		weft__topic_recordings_encode(&endpoint->core, &content);
	}
	if (endpoint->core.list.is_saved) {
		weft__encode_uint(&content, HAS_PEERS, 1);
		for (unsigned int i = 0; own->uid_count <= USERS_MAX && i < own->uid_count; i++)
			weft__encode_uint(&content, own->uids[i], 4);
	}
	WEFT_ASSERT(!content.failed);
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &endpoint->listeners[zone].domain;

		rc = weft__saved_recordings_write(domain->id, domain->dir, buffer, content.len_bytes) ?: rc;
	}
	if (endpoint->core.recordings->count)
		save_markers(endpoint, endpoint->core.list.unrecorded);
	return rc;
}

int weft__saved_recordings_create(const char *cluster, const char *member, const char *dir,
				  const struct weft_recording *recordings, unsigned int count)
{
	uint8_t buffer[FILE_BYTES];
	struct weft__encoder content = WEFT__ENCODER(buffer);

	WEFT_ASSERT(count <= WEFT_RECORDINGS_MAX);
	weft__encode_bytes(&content, SIGNATURE, SIGNATURE_BYTES);
	weft__encode_uint(&content, count, 1);
	for (const struct weft_recording *at = recordings; at < recordings + count; at++) {
		if (strlen(at->name) > WEFT_NAME_MAX || !weft__topic_is_valid(at->pattern, true) || !at->copies ||
		    at->copies > UINT8_MAX)
			return weft_set_error(WEFT_EINVAL,
					      "a recording has an invalid name, pattern or number of copies");
		weft__topic_recording_encode(at, &content);
	}
	weft__encode_uint(&content, HAS_PEERS | HAS_JUST_JOINED, 1);
	return weft__saved_recordings_write(weft__topic_domain_id(cluster, member), dir, buffer, content.len_bytes)
		       ?: weft__saved_recordings_write(weft__topic_domain_id(cluster, ""), dir, buffer,
						       content.len_bytes);
}

/* Whether this session and the weftd that owns the file admit each other's user. */
static bool has_access(const struct topic_domain *domain, uid_t owner, struct weft__decoder *users)
{
	bool admits = false, is_admitted = !users->left_bytes;

	for (unsigned int i = 0; i < domain->uid_count; i++)
		admits |= domain->uids[i] == owner;
	while (users->left_bytes >= 4)
		is_admitted |= weft__decode_uint(users, 4) == geteuid();
	/* weftd makes such a directory only for a user whom it admits, whose id may differ in a container. */
	return *domain->user_dir.path || (admits && is_admitted);
}

/* No recorder can get the messages of a session that has no access to weftd, so it has nothing to confirm. */
static unsigned int read_flags(const struct topic_domain *domain, uid_t owner, struct weft__decoder in)
{
	unsigned int flags;

	for (uint64_t left = weft__decode_uint(&in, 1); left; left--) {
		weft__decode_uint(&in, 1);
		weft__decode_bytes(&in, weft__decode_uint(&in, 1));
		weft__decode_bytes(&in, weft__decode_uint(&in, 1));
	}
	flags = (unsigned int)weft__decode_uint(&in, 1);
	return !in.failed && has_access(domain, owner, &in) ? flags : 0;
}

/* Gives a buffer to be freed, and sets *in to what follows the signature. NULL: the file is damaged. */
static uint8_t *read_content(int fd, struct weft__decoder *in)
{
	uint8_t *buffer = malloc(FILE_BYTES); /* a callback may be reading the endpoint's own */
	ssize_t len = buffer ? read(fd, buffer, FILE_BYTES) : -1;

	if (len < (ssize_t)SIGNATURE_BYTES || memcmp(buffer, SIGNATURE, SIGNATURE_BYTES) != 0) {
		free(buffer);
		return NULL;
	}
	*in = (struct weft__decoder){buffer + SIGNATURE_BYTES, (size_t)len - SIGNATURE_BYTES, false};
	return buffer;
}

/* Returns false if the file is damaged. */
static bool read_file(struct topic_core *core, const struct topic_domain *domain, int fd, bool takes_list)
{
	struct weft__decoder in;
	uint8_t *buffer = read_content(fd, &in);
	struct stat file;
	bool is_valid = buffer && fstat(fd, &file) == 0;

	if (is_valid) {
		unsigned int flags = read_flags(domain, file.st_uid, in);

		core->list.is_saved = flags & HAS_PEERS;
		core->list.has_just_joined = flags & HAS_JUST_JOINED && !core->list.confirmed_ns;
		is_valid = !takes_list || weft__topic_recordings_receive(core, &in, TOPIC_FROM_FILE);
	}
	free(buffer);
	return is_valid;
}

void weft__topic_recordings_load(struct topic_endpoint *endpoint)
{
	struct topic_core *core = topic_endpoint_core(endpoint);
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	bool is_from_weftd = core->recordings && core->recordings->source == TOPIC_FROM_WEFTD;
	char path[SAVED_RECORDINGS_PATH_BYTES];
	int fd;

	if ((is_from_weftd && !core->has_lost_bridge) || core->now_ns < endpoint->reload_ns)
		return;
	endpoint->reload_ns = core->now_ns + RELOAD_NS;
	fd = weft__saved_recordings_open(domain->id, domain->dir, domain->uids, domain->uid_count, path);
	core->list.is_saved = core->list.has_just_joined = false;
	if (fd < 0) {
		weft__topic_recordings_drop_saved(core, TOPIC_FROM_FILE);
		return;
	}
	if (!read_file(core, domain, fd, !is_from_weftd)) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "%s is damaged or of a newer version, so only weftd knows the recordings", path);
		endpoint->reload_ns = WEFT_NEVER;
	}
	close(fd);
}

static bool is_in_saved_list(const struct topic_domain *domain, const char *topic)
{
	char path[SAVED_RECORDINGS_PATH_BYTES];
	int fd = weft__saved_recordings_open(domain->id, domain->dir, domain->uids, domain->uid_count, path);
	struct weft__decoder in;
	uint8_t *buffer = fd >= 0 ? read_content(fd, &in) : NULL;
	bool is_found = buffer && weft__topic_recordings_cover(&in, topic);

	free(buffer);
	if (fd >= 0)
		close(fd);
	return is_found;
}

/* weftd saves a new list and then reads the markers. A session does the reverse, so at least one of them sees the other's change. */
enum topic_marking weft__topic_recordings_mark(struct topic_core *core, const struct topic_stream *stream)
{
	const struct topic_endpoint *endpoint = WEFT_CONTAINER_OF(core, struct topic_endpoint, core);
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	uint64_t filter = weft__topic_loss_filter(stream->topic);
	bool is_added;

	if (core->now_ns >= core->list.marked_ns + MARK_NS) {
		core->list.marked_filter = 0;
		core->list.marked_ns = core->now_ns;
	}
	if (core->list.marked_filter & filter)
		return TOPIC_MARKED;
	if (core->list.unrecorded & filter) /* it has failed lately */
		return TOPIC_MARKING_FAILED;
	is_added = weft__unrecorded_markers_add(domain->id, domain->dir, filter);
	if (is_in_saved_list(domain, stream->topic))
		return TOPIC_MARKING_TOO_LATE;
	core->list.marked_filter |= is_added ? filter : 0;
	return is_added ? TOPIC_MARKED : TOPIC_MARKING_FAILED;
}

static void on_unrecorded(struct topic_core *core, uint64_t filter)
{
	struct weft_topic_bridge *bridge = WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core);
	uint64_t added = filter & ~core->list.unrecorded;

	if (!added)
		return;
	core->list.unrecorded |= added;
	save_markers(&bridge->endpoint, added);
	weft_work_post(core->worker, bridge->on_marker, 1);
}

void weft__topic_bridge_follow_store(struct weft_topic_bridge *bridge, const _Atomic uint64_t *expiry_ns,
				     struct weft_work_item *on_marker)
{
	struct topic_list_state *list = &bridge->endpoint.core.list;

	list->expiry_ns = expiry_ns;
	list->on_unrecorded = on_unrecorded;
	bridge->on_marker = on_marker;
	/* If a directory is missing, a reboot has deleted its markers, or sessions had no place for them. */
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &bridge->endpoint.listeners[zone].domain;

		if (!weft__unrecorded_markers_have_dirs(domain->id, domain->dir))
			list->unrecorded = TOPIC_LOSS_ANY;
	}
}

uint64_t weft__topic_bridge_unrecorded(struct weft_topic_bridge *bridge, bool clears)
{
	uint64_t filter = bridge->endpoint.core.list.unrecorded;

	if (clears)
		bridge->endpoint.core.list.unrecorded = 0;
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &bridge->endpoint.listeners[zone].domain;

		filter |= weft__unrecorded_markers_read(domain->id, domain->dir, clears);
	}
	return filter;
}
