/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Named recordings. A bridge tells its sessions of them. A recorder's acknowledgements carry a receipt for what it has on disk,
 * and each hop passes on the receipts of its readers. A publisher keeps its messages until enough receipts cover them. It also
 * withholds its end until then, so that the route stays open for a recorder that starts later.
 *
 * For a replicated recording, a bridge does the same on behalf of its old sessions, by withholding its acknowledgements.
 */
#ifndef WEFT_TOPIC_RECORDING_H
#define WEFT_TOPIC_RECORDING_H

#include "topic/stream.h"

#define TOPIC_RECEIPTS_MAX 64u                        /* of a stream */
#define TOPIC_RECORDERS_WAIT_NS UINT64_C(30000000000) /* for a recording that has too few recorders */
#define TOPIC_UNCONFIRMED_TEXT                                                                                           \
	"a new recording may lack the messages, because this host's weftd is down or has no leader: see `weft status`, " \
	"and publish them again; if the cluster is gone, delete /var/tmp/weft-recordings-* and /var/cache/weft-topics"

struct topic_receipt {
	uint64_t recording, recorder;
	uint64_t first, end; /* it has the messages from first to before end */
};

struct topic_receipts {
	unsigned int count, capacity;
	struct topic_receipt items[];
};

struct topic_recordings {
	unsigned int count;
	enum topic_recordings_source { TOPIC_FROM_WEFTD, TOPIC_FROM_FILE } source;
	uint64_t replicated; /* a bit for each item */
	struct topic_recording {
		uint64_t hash;
		unsigned int copies;
		char name[WEFT_NAME_MAX + 1], pattern[WEFT_TOPIC_NAME_MAX + 1];
	} items[];
};

_Static_assert(WEFT_RECORDINGS_MAX <= 64, "a stream has a bit for each");

/* Copies. -WEFT_EINVAL, -WEFT_ENOMEM; the list is then unchanged. */
int weft__topic_recordings_set(struct topic_core *core, const struct weft_recording *recordings, unsigned int count);
void weft__topic_recording_encode(const struct weft_recording *recording, struct weft__encoder *out);
void weft__topic_recordings_encode(const struct topic_core *core, struct weft__encoder *out);
/* False: it is malformed, or memory is short. */
bool weft__topic_recordings_receive(struct topic_core *core, struct weft__decoder *in,
				    enum topic_recordings_source source);
void weft__topic_recordings_skip(struct weft__decoder *in);
/* Whether an encoded list has a recording for the topic. */
bool weft__topic_recordings_cover(struct weft__decoder *in, const char *topic);
/* Empties a list that came from the file. */
void weft__topic_recordings_drop_saved(struct topic_core *core, enum topic_recordings_source source);

/* confirmation.c. A flush or close begins it, and the stream's polls continue it. */
void weft__topic_confirmation_begin(struct topic_core *core, struct topic_stream *stream);
void weft__topic_confirmation_poll(struct topic_core *core, struct topic_stream *stream);
/* A session's bridge has sent a status, or is away. */
void weft__topic_confirmation_update(struct topic_core *core, bool is_current);
void weft__topic_confirmation_on_status(struct topic_core *core, struct topic_peer *bridge);
/* The peer is new or has returned. */
void weft__topic_confirmation_on_peer(struct topic_core *core, const struct topic_peer *peer);

/* announce.c: tells a bridge's sessions that the list has changed. */
void weft__topic_announce_recordings(struct topic_core *core);
/* interest.c: makes a bridge ignore the other sessions that claim to be primaries. */
void weft__topic_primaries_set(struct topic_core *core, const struct topic_primaries *primaries);

/* When a stream is published here, or gains or loses its upstream; and in each poll of a recorded one. */
void weft__topic_recording_match(struct topic_core *core, struct topic_stream *stream);
void weft__topic_recording_poll(struct topic_core *core, struct topic_stream *stream);
/* Sets the last error for a wait that has timed out, and returns true, if the stream waits for a recording. */
bool weft__topic_recording_explain(const struct topic_core *core, const struct topic_stream *stream);

/* The receipts of the stream's readers, for an acknowledgement. The hash is 0 if there are none. */
uint64_t weft__topic_receipts_hash(const struct topic_stream *stream);
void weft__topic_receipts_encode(const struct topic_stream *stream, struct weft__encoder *out);
/* From the rest of an acknowledgement. */
void weft__topic_receipts_receive(struct topic_reader *reader, struct weft__decoder *in);
/* Before the reader is freed. */
void weft__topic_receipts_release(struct topic_reader *reader);

/* The messages from here on may not be dropped. */
static inline uint64_t topic_recording_hold(const struct topic_stream *stream)
{
	return stream->recording.state == TOPIC_RECORDED ? stream->recording.end : UINT64_MAX;
}

static inline bool topic_awaits_recorders(const struct topic_stream *stream)
{
	return stream->recording.state != TOPIC_UNRECORDED &&
	       stream->recording.end < topic_max(stream->next, stream->end);
}

#endif
