/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Record and replay. A recorder writes the messages of some topics to a log on disk. A replay reads them from any host, and then
 * joins the live stream without a gap or a duplicate. In libweft-control.so. See docs/guide/replay.md.
 *
 * Deadlines are times on weft_clock_real. "Thread: session" is as in weft/topic.h, but one thread at a time.
 */
#ifndef WEFT_REPLAY_H
#define WEFT_REPLAY_H

#include <weft/topic.h>

WEFT_BEGIN_DECLS

#define WEFT_REPLAY_PATTERN_MAX 215

struct weft_recorder;
struct weft_replay;

/* ---- replaying ---- */

/* By default a replay starts with the oldest message in the log. */
struct weft_replay_opts {
	size_t size;
	bool last;          /* start with the latest message of each topic */
	uint64_t since_ns;  /* skip what was recorded before this time, since 1970. A future time counts as now */
	const char *cursor; /* from weft_replay_cursor: resume there, whatever the other fields say */
	uint64_t recorder;  /* the weft_recorder_id to read from. Default 0: the first that answers */
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_replay_opts_init(struct weft_replay_opts *opts, size_t size);
/*
 * Opens a replay; opts may be NULL. A recorder's pattern must cover this one. With topics NULL it gets a blocking session of its
 * own. Copies. Gives. -WEFT_EINVAL (the pattern or the cursor), and the errors of weft_subscriber_open. Thread: session.
 */
WEFT_API int weft_replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
			      struct weft_replay **out);
/* Call it before closing the session. Sets *replay to NULL. Thread: session. */
WEFT_API void weft_replay_close(struct weft_replay **replay);
/*
 * The next message or report, borrowed until the next call of this function. A report with publisher 0 and the pattern as its
 * topic says that a part of the log is deleted or damaged. On a worker, call it at least once a second while it has nothing.
 * -WEFT_ETIMEDOUT, -WEFT_EACCES (weftd's rules), -WEFT_ENOMEM. Thread: session.
 */
WEFT_API int weft_replay_next(struct weft_replay *replay, uint64_t deadline_ns, const struct weft_topic_message **out);
/*
 * Gives a line of text, to be freed, that resumes after the last message taken. It is valid for the same recorder only.
 * -WEFT_EAGAIN (no recorder has answered yet), -WEFT_ENOMEM. Thread: session.
 */
WEFT_API int weft_replay_cursor(const struct weft_replay *replay, char **out);

/* ---- recording ---- */

struct weft_recorder_opts {
	size_t size;
	const char *cluster, *member; /* as in weft_topics_opts */
	uint64_t max_bytes;           /* of the log; at least 64 KiB. Default 0: no limit */
	uint64_t max_age_ns;          /* of a message; at least 1 s. Default 0: no limit */
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_recorder_opts_init(struct weft_recorder_opts *opts, size_t size);
/*
 * Subscribes to pattern in a session of its own, and creates or recovers the log in dir; opts may be NULL. Copies. Gives.
 * -WEFT_EINVAL, -WEFT_EBUSY (dir is in use), -WEFT_EPROTO (it holds something else), -WEFT_EVERSION, the errors of the file
 * system and those of weft_topics_open. Thread: any.
 */
WEFT_API int weft_recorder_open(const char *pattern, const char *dir, const struct weft_recorder_opts *opts,
				struct weft_recorder **out);
/*
 * Records and serves replays until the deadline. While the disk is full or fails, it logs that, retries, and keeps publishers
 * waiting. Returns 0, -WEFT_EACCES (weftd's rules) or -WEFT_ENOMEM, after which it can only be closed. Thread: one at a time.
 */
WEFT_API int weft_recorder_run(struct weft_recorder *recorder, uint64_t deadline_ns);
/* The random number that names its log. It is the same after a restart. Thread: any. */
WEFT_API uint64_t weft_recorder_id(const struct weft_recorder *recorder);
/* Sets *recorder to NULL. Returns 0, or the disk's error if messages that it has taken are not written. Thread: one at a time. */
WEFT_API int weft_recorder_close(struct weft_recorder **recorder);

WEFT_END_DECLS

#endif
