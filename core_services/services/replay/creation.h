/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completes the creation of a named recording. A host that is cut off cannot know of it, and its topics must work without the
 * store. So the recording is pending, and its creation has not succeeded, until every host of the roster has confirmed it.
 */
#ifndef WEFT_REPLAY_CREATION_H
#define WEFT_REPLAY_CREATION_H

#include "replay/replication/config.h"

#define PENDING_SUFFIX "/pending" /* of a key that exists while the recording is pending */

struct recording_creation {
	enum creation_state { CREATION_UNKNOWN, CREATION_PENDING, CREATION_QUERYING, CREATION_COMPLETE } state;
	struct weft_control *control;
	struct members_requester *requester; /* NULL: none is open */
	uint64_t revision;                   /* of the key, when the query began */
	uint64_t query_ns, backoff_ns;       /* when the next query begins, and the pause before it */
	int error;                           /* of the last query */
	char path[VIEW_PATH_BYTES], request[160];
	char obstacle[320]; /* why the last query has not completed it, or "" */
};

/* Into zeros. Keeps control. Asks the hosts when that is due, and never waits. The connection's callbacks continue it. */
void weft__recording_creation_poll(struct recording_creation *creation, struct weft_control *control, const char *name);
/* Before the connection closes. It can be polled again with another. */
void weft__recording_creation_close(struct recording_creation *creation);
/* -WEFT_ETIMEDOUT, which names the hosts; -WEFT_ECONNREFUSED: the connection's member has no overlay to ask them. */
int weft__recording_creation_wait(struct weft_control *control, const char *name, uint64_t deadline_ns);

/* Returns path. */
static inline const char *recording_pending_path(const char *name, char path[VIEW_PATH_BYTES])
{
	snprintf(path, VIEW_PATH_BYTES, "%s" PENDING_SUFFIX, name);
	return path;
}

#endif
