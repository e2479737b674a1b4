/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stream of numbered messages whose receiver checks every byte. Each buffer is a heap block of its own, which is overwritten and
 * freed as soon as weft returns it, so a worker that still uses it is caught.
 */
#ifndef STRIPED_STREAM_H
#define STRIPED_STREAM_H

#include <CUnit/Basic.h>
#include <weft/random.h>
#include <weft/weft.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define MS UINT64_C(1000000)
#define MIB ((size_t)1 << 20)

enum stream_mode { STREAM_HANDLER, STREAM_PLACED, STREAM_POSTED, STREAM_MODES };

struct stream {
	const char *name;
	enum stream_mode mode;
	size_t len_bytes;              /* 0: mixed, up to 3 MiB */
	struct weft_worker *from, *to; /* `to` is needed only for STREAM_POSTED */
	struct weft_channel *out, *in;
	struct weft_sender *sender;
	struct weft_loan *loan; /* that the sender has refused */
	struct weft_op *posted;
	uint64_t next; /* the number that a handler or hook expects */
	unsigned int wanted, sent, got, wrong, lost, lent;
};

void stream_open(struct stream *stream, struct weft_node *from, struct weft_node *to);
/* Sends as much as it can, and continues on each event. */
void stream_send(struct stream *stream, unsigned int more);
/* With STREAM_POSTED: cancels the receive, or posts another. The handler takes what arrives in between. */
void stream_toggle_receive(struct stream *stream);
/* Whether all messages have arrived, and all their buffers are back. */
bool stream_is_done(void *user);
/* Call it before the sender's node closes. */
void stream_stop(struct stream *stream);

/* The worker with this index, even if it carries only stripes. */
struct weft_worker *node_worker(struct weft_node *node, unsigned int index);
/* How many stripes it has received. Thread: the worker's. */
int worker_stripes(void *worker);

#endif
