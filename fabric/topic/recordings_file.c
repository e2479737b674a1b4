/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/recordings_file.h"

#include <unistd.h>
#include <weft_internal/saved_recordings.h>

#define SIGNATURE "WFTRECS\1" /* the last byte is the version */
#define SIGNATURE_BYTES 8u
#define FILE_BYTES (SIGNATURE_BYTES + 1 + WEFT_RECORDINGS_MAX * (3 + WEFT_NAME_MAX + WEFT_TOPIC_NAME_MAX))
#define RELOAD_NS UINT64_C(1000000000)

int weft__topic_recordings_save(struct topic_endpoint *endpoint)
{
	uint8_t buffer[FILE_BYTES];
	struct weft__encoder content = WEFT__ENCODER(buffer);
	int rc = 0;

	if (endpoint->core.recordings->count || endpoint->core.list.is_saved) {
		weft__encode_bytes(&content, SIGNATURE, SIGNATURE_BYTES);
		weft__topic_recordings_encode(&endpoint->core, &content);
	}
	WEFT_ASSERT(!content.failed);
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &endpoint->listeners[zone].domain;

		rc = weft__saved_recordings_write(domain->id, domain->dir, buffer, content.len_bytes) ?: rc;
	}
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
	return weft__saved_recordings_write(weft__topic_domain_id(cluster, member), dir, buffer, content.len_bytes)
		       ?: weft__saved_recordings_write(weft__topic_domain_id(cluster, ""), dir, buffer,
						       content.len_bytes);
}

void weft__topic_recordings_load(struct topic_endpoint *endpoint)
{
	struct topic_core *core = topic_endpoint_core(endpoint);
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	bool is_from_weftd = core->recordings && core->recordings->source == TOPIC_FROM_WEFTD;
	uint8_t *buffer;
	char path[SAVED_RECORDINGS_PATH_BYTES];
	ssize_t len;
	int fd;

	if ((is_from_weftd && !core->has_lost_bridge) || core->now_ns < endpoint->reload_ns)
		return;
	endpoint->reload_ns = core->now_ns + RELOAD_NS;
	fd = weft__saved_recordings_open(domain->id, domain->dir, domain->uids, domain->uid_count, path);
	core->list.is_saved = fd >= 0;
	if (fd < 0) {
		weft__topic_recordings_drop_saved(core, TOPIC_FROM_FILE);
		return;
	}
	if (is_from_weftd) {
		close(fd);
		return;
	}
	buffer = malloc(FILE_BYTES); /* a callback may be reading the endpoint's own */
	len = buffer ? read(fd, buffer, FILE_BYTES) : -1;
	close(fd);
	if (len < (ssize_t)SIGNATURE_BYTES || memcmp(buffer, SIGNATURE, SIGNATURE_BYTES) != 0 ||
	    !weft__topic_recordings_receive(core,
					    &(struct weft__decoder){buffer + SIGNATURE_BYTES,
								    (size_t)len - SIGNATURE_BYTES, false},
					    TOPIC_FROM_FILE)) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "%s is damaged or of a newer version, so only weftd knows the recordings", path);
		endpoint->reload_ns = WEFT_NEVER;
	}
	free(buffer);
}
