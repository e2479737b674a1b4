/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inside weft/simple.h. A call is an operation on its caller's stack. The handle's thread attempts each pending operation after
 * each turn of the worker, outside any callback, and wakes the caller when it ends. Only that thread touches a handle's state.
 */
#ifndef WEFT_CLIENT_SIMPLE_H
#define WEFT_CLIENT_SIMPLE_H

#include <pthread.h>
#include <semaphore.h>
#include <weft/route.h>
#include <weft/simple.h>

struct weft_simple {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_control *control; /* opened by the first use of a registered name */
	struct weft_control_opts control_opts;
	pthread_t thread;
	struct weft_list in_process;
	struct weft_list ops, peers;
	struct weft_list queue, unanswered; /* messages that wait for a receive; received requests */
	size_t queued_count, queued_bytes, kept_count;
	size_t max_message_bytes;
	uint64_t linger_ns;
	bool has_dropped; /* a message, for lack of memory; the next receive reports it */
	bool is_shut_down, is_stopping;
};

/* The result of an attempt whose callback will call weft__simple_finish. */
#define SIMPLE_IN_FLIGHT 1

struct simple_op {
	/* -WEFT_EAGAIN: attempt it again until the deadline; the last error says what it waits for */
	int (*attempt)(struct simple_op *op);
	struct weft_simple *simple;
	uint64_t deadline_ns;
	const char *name; /* of the peer, or to register */
	const void *data;
	size_t len_bytes;
	int reply_status;
	struct weft_simple_message *message;
	bool polls; /* what it waits for does not wake the worker */

	struct simple_peer *peer;
	bool is_in_flight;
	struct weft_work_item item;
	struct weft_list link;
	sem_t finished;
	int status;
	char error[WEFT_ERROR_BYTES];
};

/* simple.c */
int weft__simple_run(struct simple_op *op); /* on the caller's thread */
void weft__simple_finish(struct simple_op *op, int status);
int weft__simple_check_open(const struct weft_simple *simple);

/* simple_send.c */
void weft__simple_release_peer(struct simple_op *op);
void weft__simple_close_peers(struct weft_simple *simple);

/* simple_receive.c */
int weft__simple_copy(const struct weft_rx *rx, struct weft_simple_message **out);
void weft__simple_on_message(struct weft_rx *rx, void *user);
void weft__simple_drop_messages(struct weft_simple *simple);

#endif
