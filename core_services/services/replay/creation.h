/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks the hosts to confirm a new recording. A host that is cut off cannot know of it, and its topics must work without the store.
 * So the recording is pending until every host of the roster has confirmed it. Its creator waits briefly, and then warns.
 * If a host has published meanwhile, or is removed before it can tell, a key asks the recorders to note a loss in the log.
 */
#ifndef WEFT_REPLAY_CREATION_H
#define WEFT_REPLAY_CREATION_H

#include "replay/replication/config.h"

#define LOSS_SUFFIX "/loss" /* of a key that exists until a replicated log has the note */

struct recording_creation {
	enum { CREATION_WAITING, CREATION_PENDING, CREATION_COMPLETE } state; /* the first ends with a warning */
	struct weft_control *control;
	const char *name;
	struct members_requester *requester; /* NULL: none is open */
	struct weft_config_entry *entry;     /* the key, when the last query began; or NULL */
	struct weft_value *hosts;            /* the unconfirmed ones after the last answer, or NULL */
	bool is_querying, is_save_due;
	bool has_loss;                 /* by a host that `hosts` no longer has */
	uint64_t filter;               /* of the recording's pattern */
	uint64_t began_ns, wait_ns;    /* when the wait began, and when it ends */
	uint64_t query_ns, backoff_ns; /* when the next query begins, and the pause before it */
	uint64_t save_ns;              /* the deadline of the last change of the key */
	int logged_status;             /* of the last such change that failed, or 0 */
	char path[VIEW_PATH_BYTES], loss_path[VIEW_PATH_BYTES], request[2048];
	char error[200]; /* of the last query that failed, or "" */
};

/* Keeps name. */
void weft__recording_creation_init(struct recording_creation *creation, const char *name);
/* Keeps control. Asks the hosts when that is due, and never waits. The connection's callbacks continue it. */
void weft__recording_creation_poll(struct recording_creation *creation, struct weft_control *control);
/* Before the connection closes. It can be polled again with another. */
void weft__recording_creation_close(struct recording_creation *creation);
/* Returns once all hosts have confirmed the recording, or it has logged a warning. Errors: those of weft_config_commit. */
int weft__recording_creation_wait(struct weft_control *control, const char *name, uint64_t deadline_ns);
/* Gives the key from the member's copy, to be freed. -WEFT_ENOENT: the recording with that creation revision is not pending. */
int weft__recording_pending_fetch(struct weft_control *control, const char *name, uint64_t created,
				  struct weft_config_entry **out);

/* A creator replaces true with the list of unconfirmed hosts, or with false if it cannot ask them. Then every host's markers count. */
static inline bool recording_pending_is_new(const struct weft_value *value)
{
	return value->type == WEFT_VALUE_BOOLEAN && value->boolean;
}

/* Whether a request is in flight, for which the connection needs frequent polls. */
static inline bool recording_creation_is_busy(const struct recording_creation *creation)
{
	return creation->is_querying || (creation->state == CREATION_PENDING && replay_now() < creation->save_ns);
}

/* Returns path. */
static inline const char *recording_pending_path(const char *name, char path[VIEW_PATH_BYTES])
{
	snprintf(path, VIEW_PATH_BYTES, "%s" RECORDING_PENDING_SUFFIX, name);
	return path;
}

/* Returns path. */
static inline const char *recording_loss_path(const char *name, char path[VIEW_PATH_BYTES])
{
	snprintf(path, VIEW_PATH_BYTES, "%s" LOSS_SUFFIX, name);
	return path;
}

#endif
