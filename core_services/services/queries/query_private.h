/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of the cluster-wide query share.
 */
#ifndef WEFT_DAEMON_QUERY_PRIVATE_H
#define WEFT_DAEMON_QUERY_PRIVATE_H

#include <pthread.h>
#include <weft_internal/query.h>

#define QUERY_KINDS_MAX 12
#define QUERIES_MAX 256 /* in progress on one member */

/* A message is its type, a tag and an offset (1, 8 and 4 bytes, little-endian), and JSON. The asker chooses the tag. */
#define QUERY_HEADER_BYTES 13
enum query_message {
	QUERY_REQUEST =
		1,      /* {kind, request, timeout_ns, fanout, below: [ID, ...]}: answer for yourself and for these */
	QUERY_ACK,      /* the request has arrived, and is being passed on */
	QUERY_FRAGMENT, /* of the reply: {answer, answered, missing: [ID, ...]} */
	QUERY_LAST_FRAGMENT,
};

struct queries {
	struct query_kind kinds[QUERY_KINDS_MAX];
	unsigned int kind_count;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	uint64_t self, last_tag;
	struct weft_list running, outbox;
	unsigned int running_count;
	size_t outbox_bytes;
	struct job_pool *jobs;
	unsigned int job_count;
};

/* query.c */
void query_on_message(const struct weft_overlay_message *message, void *user);
/* This member's answer or merger, or NULL, for the query with that tag, which may have ended. Takes answer. */
void query_on_own_answer(struct queries *queries, uint64_t tag, json_t *answer);
void query_end_all(struct queries *queries);

/* io.c */
/* Takes body, which may be NULL. A reply is sent in fragments. False: the member will not get it. */
bool query_send(struct queries *queries, uint64_t member, enum query_message type, uint64_t tag, json_t *body);
/* query_on_own_answer follows, at once or from a later turn. */
void query_ask_self(struct queries *queries, const struct query_kind *kind, const json_t *request, uint64_t tag);
/* Takes answers, and query_on_own_answer follows from a later turn. False: neither. */
bool query_merge_later(struct queries *queries, const struct query_kind *kind, const json_t *request, json_t *answers,
		       uint64_t tag);

#endif
