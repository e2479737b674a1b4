/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer groups. The members of a group share the messages of a named recording (weft/replay.h). Each topic belongs to one
 * partition, and each partition to one member at a time, so a topic's messages stay in order. Delivery is at least once. In
 * libweft-control.so. See docs/guide/consumer-groups.md.
 *
 * A consumer has its own connections to weftd, and talks to the store only during its calls. Deadlines are times on
 * weft_clock_real. A call that has to join the group again may exceed its deadline by 5 s.
 */
#ifndef WEFT_CONSUMER_H
#define WEFT_CONSUMER_H

#include <weft/replay.h>

WEFT_BEGIN_DECLS

struct weft_consumer;

struct weft_consumer_opts {
	size_t size;
	const char *cluster, *member; /* as in weft_topics_opts */
	const char *recording;        /* default NULL: the group's, or the oldest that covers the pattern */
	unsigned int partitions;      /* 1 to 64. Default 0: the group's, or 16 */
	uint64_t since_ns;            /* where a new group starts, as in weft_replay_opts */
	/* A member that calls neither weft_consumer_next nor weft_consumer_commit for this long may lose its partitions. 1 s to a
	 * day. Default 0: 30 s */
	uint64_t session_timeout_ns;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_consumer_opts_init(struct weft_consumer_opts *opts, size_t size);
/*
 * Joins a group, and creates it if it does not exist; opts may be NULL. Its name is 1 to 48 of [A-Za-z0-9._-]. Copies its
 * arguments. The caller owns the result. Errors: -WEFT_EINVAL, -WEFT_ENOENT (no named recording covers the pattern),
 * -WEFT_ENOTSUP (its log is not replicated yet), -WEFT_ECONFLICT (the group has another pattern, recording or number of
 * partitions), -WEFT_EACCES, -WEFT_ETIMEDOUT, and the errors of weft_control_open and weft_config_commit. Thread: any.
 */
WEFT_API int weft_consumer_open(const char *group, const char *pattern, const struct weft_consumer_opts *opts,
				uint64_t deadline_ns, struct weft_consumer **out);
/* Commits for up to 5 s, and leaves the group. Sets *consumer to NULL. Returns the result of weft_consumer_commit. Thread: one at
 * a time. */
WEFT_API int weft_consumer_close(struct weft_consumer **consumer);
/*
 * Gets the next message of this member's partitions, or a report as from weft_replay_next. It is borrowed until the next call of
 * this function. Errors: -WEFT_ETIMEDOUT, -WEFT_ENOENT (the group was deleted), -WEFT_EUNREACHABLE (the cluster was restored or
 * founded again: open a new consumer), and those of weft_consumer_open and weft_replay_next. Thread: one at a time.
 */
WEFT_API int weft_consumer_next(struct weft_consumer *consumer, uint64_t deadline_ns,
				const struct weft_topic_message **out);
/* Acknowledges all messages and reports taken so far, except rejected ones. Later calls store the positions. A partition moves to
 * a new member only when its messages are acknowledged. Thread: one at a time. */
WEFT_API void weft_consumer_ack(struct weft_consumer *consumer);
/*
 * Says that the last message could not be handled. Its partition pauses, and then repeats its unacknowledged messages. The pause
 * doubles from 0.1 s to 25.6 s. Errors: -WEFT_EINVAL (the last weft_consumer_next gave no message, or that is already
 * acknowledged or rejected). Thread: one at a time.
 */
WEFT_API int weft_consumer_reject(struct weft_consumer *consumer);
/*
 * Waits until the store has all acknowledgements and rejections. During long work, call it with the deadline 0 to stay in the
 * group. Errors: -WEFT_EEXPIRED (once: a partition was taken away first, so its messages may be handled again), and those of
 * weft_consumer_next. Thread: one at a time.
 */
WEFT_API int weft_consumer_commit(struct weft_consumer *consumer, uint64_t deadline_ns);

WEFT_END_DECLS

#endif
