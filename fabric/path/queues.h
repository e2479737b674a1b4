/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a path has yet to send or receive, for deadlines and draining. A stream is named by the class and meta of one of its frames.
 */
#ifndef PATH_QUEUES_H
#define PATH_QUEUES_H

#include <weft/driver.h>

struct weft__queue_sample {
	uint64_t pending; /* accepted, and not acknowledged */
	uint64_t done;    /* grows by what is acknowledged, and may jump once the queue has been empty */
};

struct weft__send_queues {
	struct weft__queue_sample large; /* in bytes of the stream */
	struct weft__queue_sample small; /* in messages of the whole path */
};

/* Returns false, and leaves out alone, if next to nothing is pending. */
bool weft__path_send_queues(struct weft_path *path, enum weft_class class_, uint64_t meta,
			    struct weft__send_queues *out);
/* Whether the stream has a message in reserve, and its congestion window needs more than span_ns for what is pending. */
bool weft__path_is_busy_for(struct weft_path *path, enum weft_class class_, uint64_t meta, uint64_t span_ns);
/* As weft__sender_stripe_bytes. */
uint32_t weft__path_striped_bytes(struct weft_path *path);
/* Whether a large message of the stream has begun to arrive, and is not delivered yet. */
bool weft__path_is_receiving(struct weft_path *path, enum weft_class class_, uint64_t meta);

#endif
