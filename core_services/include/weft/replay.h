/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Record and replay. A recorder writes the messages of some topics to a log on disk. A replay reads them from any host, and then
 * continues with new messages without a gap or a duplicate. In libweft-control.so. See docs/guide/replay.md.
 *
 * Deadlines are times on weft_clock_real. "Thread: session" is as in weft/topic.h, but one thread at a time.
 */
#ifndef WEFT_REPLAY_H
#define WEFT_REPLAY_H

#include <weft/control.h>
#include <weft/topic.h>

WEFT_BEGIN_DECLS

#define WEFT_REPLAY_PATTERN_MAX 215
#define WEFT_RECORDERS_MAX 8 /* of a named recording */

struct weft_recorder;
struct weft_replay;

/* ---- replaying ---- */

/* By default a replay starts with the oldest message in the log. */
struct weft_replay_opts {
	size_t size;
	bool last;             /* start with the latest message of each topic */
	uint64_t since_ns;     /* skip what was recorded before this time, since 1970. A future time counts as now */
	const char *cursor;    /* from weft_replay_cursor: resume there, whatever the other fields say */
	uint64_t recorder;     /* the weft_recorder_id to read from. Default 0: any */
	const char *recording; /* read only this named recording. Default NULL: the oldest that covers the pattern */
	bool until_caught_up;  /* end with the log, and do not join the live stream */
};

/* The sequence of a report with publisher 0, which says that messages of any publisher may be missing here. */
enum weft_replay_loss {
	WEFT_REPLAY_LOSS_LOG,      /* a part of the log is deleted or damaged */
	WEFT_REPLAY_LOSS_DOWNTIME, /* no recorder was running, or those that may have the messages are cut off or gone */
	WEFT_REPLAY_LOSS_ENDED,    /* the named recording has ended, so new messages do not reach the replay */
	WEFT_REPLAY_LOSS_REPLACED, /* the recording has a new log, and the replay continues at its start */
	WEFT_REPLAY_LOSS_PATTERN, /* the cursor is from a pattern that lacks some of these topics, and has skipped them */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_replay_opts_init(struct weft_replay_opts *opts, size_t size);
/*
 * Opens a replay; opts may be NULL. A recorder's pattern must cover this one. With topics NULL it gets a blocking
 * session of its own. Copies its arguments. The caller owns the result. Errors: -WEFT_EINVAL (the pattern or the
 * cursor), and the errors of weft_subscriber_open. Thread: session.
 */
WEFT_API int weft_replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
			      struct weft_replay **out);
/* Closes the replay. Call it before closing the session. Sets *replay to NULL. Thread: session. */
WEFT_API void weft_replay_close(struct weft_replay **replay);
/*
 * Gets the next message or report, borrowed until the next call of this function. A report with publisher 0 has the
 * pattern as its topic; see weft_replay_loss. On a worker, call it at least once a second while it has nothing.
 * Errors: -WEFT_ETIMEDOUT, -WEFT_ECLOSED (until_caught_up: the log has ended), -WEFT_EACCES (weftd's rules),
 * -WEFT_EBUSY (the recorder serves as many replays as it can), -WEFT_ENOSPC (too many publishers are ahead of the log),
 * -WEFT_ENOMEM. It can be called again after each. Thread: session.
 */
WEFT_API int weft_replay_next(struct weft_replay *replay, uint64_t deadline_ns, const struct weft_topic_message **out);
/* Returns when the last message taken was recorded, in ns since 1970; for a live one, when it arrived. 0 if the
 * recorder is older than version 0.3. Thread: session. */
WEFT_API uint64_t weft_replay_time(const struct weft_replay *replay);
/* Returns whether the replay has reached the end of the log, so that all further messages are new. It then stays
 * true. Thread: session. */
WEFT_API bool weft_replay_is_caught_up(const struct weft_replay *replay);
/*
 * Gives a line of text, to be freed, that resumes after the last message taken. It is valid for the same recorder, and
 * for all present and future ones of its named recording. Errors: -WEFT_EAGAIN (no recorder has answered yet), -WEFT_ENOMEM.
 * Thread: session.
 */
WEFT_API int weft_replay_cursor(const struct weft_replay *replay, char **out);

/* ---- recording ---- */

struct weft_recorder_opts {
	size_t size;
	const char *cluster, *member; /* as in weft_topics_opts */
	uint64_t max_bytes;           /* of the log; at least 64 KiB. Default 0: no limit */
	uint64_t max_age_ns;          /* of a message; at least 1 s. Default 0: no limit */
	/* The named recording to join. The first start in a directory creates it if it does not exist. Default NULL: none */
	const char *recording;
	unsigned int copies; /* as in weft_recording_set. Default 0: the existing recording's, or 1 */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_recorder_opts_init(struct weft_recorder_opts *opts, size_t size);
/*
 * Subscribes to pattern in a session of its own, and creates or recovers the log in dir; opts may be NULL. Copies its
 * arguments. The caller owns the result. Errors: -WEFT_EINVAL, -WEFT_EBUSY (dir is in use), -WEFT_EPROTO (it holds
 * something else), -WEFT_EEXIST (it is a copy of a running recorder's), -WEFT_EVERSION, the errors of the file system and
 * those of weft_topics_open. With a recording also those of weft_recording_set, -WEFT_ENOSPC (it has WEFT_RECORDERS_MAX
 * recorders), and -WEFT_ECONFLICT (dir is new and the recording has other copies, or dir has a log that is not part
 * of the recording). Thread: any.
 */
WEFT_API int weft_recorder_open(const char *pattern, const char *dir, const struct weft_recorder_opts *opts,
				struct weft_recorder **out);
/*
 * Records and serves replays until the deadline. While the disk is full or fails, it logs that, retries, and keeps publishers
 * waiting, unless its recording has enough other recorders. Returns 0, -WEFT_EACCES (weftd's rules), or another error
 * of weft_recorder_open, after which it can only be closed. Thread: one at a time.
 */
WEFT_API int weft_recorder_run(struct weft_recorder *recorder, uint64_t deadline_ns);
/* Returns whether the recorder serves replays. A recorder of a named recording first fetches what it lacks from the
 * others that answer, which happens in weft_recorder_run. It also waits until the store has the hosts' confirmations
 * of a new recording, as weft_recording_set does. Thread: one at a time. */
WEFT_API bool weft_recorder_is_ready(const struct weft_recorder *recorder);
/* Returns the random number that identifies the recorder's log. It is the same after a restart. Thread: any. */
WEFT_API uint64_t weft_recorder_id(const struct weft_recorder *recorder);
/* Closes the recorder. Sets *recorder to NULL. Returns 0, or the disk's error if messages that it has taken are not
 * written. Thread: one at a time. */
WEFT_API int weft_recorder_close(struct weft_recorder **recorder);

/* ---- named recordings ---- */

/* Only the library creates this struct, so fields may be added at its end. */
struct weft_recording_info {
	const char *name, *pattern;
	unsigned int copies, recorder_count;
	uint64_t recorders[WEFT_RECORDERS_MAX];   /* the ids of those that have joined, whether they run or not */
	const char *hosts[WEFT_RECORDERS_MAX];    /* the members where they last started */
	bool is_disk_failing[WEFT_RECORDERS_MAX]; /* the last thing that it reported is that it cannot write */
	bool is_down[WEFT_RECORDERS_MAX];         /* it is known not to run */
	bool is_behind[WEFT_RECORDERS_MAX];       /* it may lack committed messages */
	/* Of its replicated log. Both are 0 until the recording has changed over, and primary also during an election */
	uint64_t epoch, primary;
	const char *const *unconfirmed_hosts; /* those that may not know of the recording: see weft_recording_set */
	unsigned int unconfirmed_count;
};

/* Borrows recording. Anything but 0 ends the listing, which returns it. */
typedef int weft_recording_fn(const struct weft_recording_info *recording, void *user);

/*
 * Creates a named recording, or changes its copies. While it exists, flushing and closing a publisher of a matching
 * topic succeed only once that many of its recorders, 1 to WEFT_RECORDERS_MAX, have the messages on disk. The name is 1
 * to 64 of [A-Za-z0-9._-]. It waits up to 4 s, or longer with a raised election_timeout, until all hosts have confirmed a new
 * recording. It succeeds without them, but logs a warning. Replays then report a possible loss if those hosts publish before they
 * are back, or if the deadline has cut the wait short. Borrows its arguments. Errors:
 * -WEFT_EINVAL, -WEFT_ECONFLICT (it has another pattern), -WEFT_ENOSPC (there are WEFT_RECORDINGS_MAX), and the errors
 * of weft_config_commit. Thread: owner of control.
 */
WEFT_API int weft_recording_set(struct weft_control *control, const char *name, const char *pattern,
				unsigned int copies, uint64_t deadline_ns);
/* Ends a named recording, so that publishers no longer count its recorders. Their logs stay. Errors: -WEFT_ENOENT.
 * Thread: owner of control. */
WEFT_API int weft_recording_end(struct weft_control *control, const char *name, uint64_t deadline_ns);
/* Removes a recorder that is gone for good, so that elections no longer wait for it. Errors: -WEFT_ENOENT. Thread: owner
 * of control. */
WEFT_API int weft_recording_forget(struct weft_control *control, const char *name, uint64_t recorder,
				   uint64_t deadline_ns);
/* Calls each for the recordings, in the order of their names. Errors: those of weft_config_list. Thread: owner of
 * control. */
WEFT_API int weft_recording_list(struct weft_control *control, uint64_t deadline_ns, weft_recording_fn *each,
				 void *user);

WEFT_END_DECLS

#endif
