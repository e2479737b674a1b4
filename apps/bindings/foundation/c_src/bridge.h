/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft-foundation-port: an Erlang port program that holds one connection to weftd (see Foundation.Cluster.Bridge).
 *
 * Frames in both directions begin with a 4-byte length. A request is a sequence of strings, each with a 4-byte length before it
 * and a zero byte after it: id, operation, deadline (milliseconds since 1970, or 0), arguments. A reply is the external term
 * {Id, Kind, Fields}. A request gets any number of `row` replies, then `ok` or `error`. One that opens a handle also gets `event`
 * replies until it is closed.
 */
#ifndef FOUNDATION_BRIDGE_H
#define FOUNDATION_BRIDGE_H

#include <weft/control.h>
#include <weft/instance.h>
#include <weft/request.h>
#include <weft/topic.h>

#define ARGS_MAX 8
#define DATA_MAX_BYTES ((size_t)1 << 30)
/* Returned by an operation whose callback will reply. */
#define PENDING 1
/* Returned by request_beam while there is no link. */
#define UNCONNECTED 2
/* The id of a request whose result nobody waits for. */
#define NO_REPLY_ID (UINT64_C(1) << 56)

struct port_request {
	void *id; /* a number, in the form that callbacks take */
	const char *operation;
	uint64_t deadline_ns;
	size_t arg_count;
	const char *arg[ARGS_MAX];
	size_t len_bytes[ARGS_MAX];
};

struct port_operation {
	const char *name;
	const char *arguments;                          /* for each: s for text, b for any bytes */
	int (*run)(const struct port_request *request); /* returns 0, PENDING or an error */
};

/* Each ends with an empty entry. */
extern const struct port_operation store_operations[], registry_operations[], messaging_operations[],
	cache_operations[], direct_operations[], rollout_operations[], batch_operations[], replay_operations[];

extern struct weft_control *bridge_control;
extern struct weft_control_opts bridge_opts;

/* The 4-byte length at the start of a frame or a string. */
size_t read_length(const char *bytes);
/* The request borrows from the frame. -WEFT_EPROTO. */
int request_parse(const char *frame, size_t len_bytes, struct port_request *request);

/* Fields: s a string, b a pointer and a size_t, u a uint64_t, i an int64_t, v a pointer to a weft_value. */
void reply(void *id, const char *kind, const char *fields, ...);
/* Replies `ok`, or `error` with the last error. */
void reply_status(int status, void *id);
/* The same, after a row for the instance if there is one. */
void reply_registered(int status, const struct weft_instance *instance, void *id);

/* Whether the operation "register" is for a global name with a digest, and that operation. */
bool is_term_name(const struct port_request *request);
int register_term_name(const struct port_request *request);

/* Ends a handle. Returns as an operation does, for the request that closes it. */
typedef int handle_close_fn(void *object, const struct port_request *request);

/* Keeps object until the operation "close" names the id of this request. */
void handle_add(const struct port_request *request, void *object, handle_close_fn *close);
/* The place of an object that lives as long as the program. It holds NULL at first. */
void **cached(const char *kind, const char *name);
/* Turns the worker for a moment. False at the deadline, or once the port is closed. */
bool wait_to_retry(uint64_t deadline_ns);
/* As weft_request, to the BEAM that has this registry name. After UNCONNECTED and -WEFT_EAGAIN, nothing was sent. */
int request_beam(const char *name, const void *data, size_t len_bytes, uint64_t deadline_ns, weft_reply_fn *on_reply,
		 void *user, struct weft_op **op);
/* These two run after each turn of the worker, and return the latest time for the next. */
uint64_t send_batches(void);
uint64_t poll_replays(void);
/* Whether the input may hold messages that their senders count as sent. */
bool uses_batches(void);
/* Delivers the remaining batches once the port is closed, and prints any loss. */
void drain_batches(void);
void close_replays(void);
/* The program's session, which is opened for the first topic that it is asked for. */
int topic_session(const char *topic, struct weft_topics **out);
/* Waits until what was published is delivered. */
int close_topics(void);
/* Exits if an allocation has failed. */
void *allocated(void *memory);

#endif
