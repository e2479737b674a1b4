/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends pieces from one data worker to one worker of a peer. The functions are called on the mesh's worker, and pass the work
 * to the data worker.
 */
#ifndef WEFT_CACHE_TRANSFER_STREAM_H
#define WEFT_CACHE_TRANSFER_STREAM_H

#include "transfer/transfer.h"

struct transfer_stream;

struct piece_send {
	/* The caller sets these, and zeroes the rest. */
	uint64_t tag, immediate;
	struct iovec iov[2];
	unsigned int iov_count;
	void (*done)(struct piece_send *send, int status); /* on the mesh's worker, when the memory is free */

	struct weft_work_item item; /* goes to the data worker, and comes back */
	struct weft_list link;
	struct transfer_stream *stream;
	struct weft_worker *mesh_worker;
	int status;
	bool is_finished, is_abandoned;
};

/* Connects at the first piece, and again after a failure. remote_worker may be "". NULL without memory. */
struct transfer_stream *weft__stream_open(struct weft_cache_cluster *cluster, struct weft_worker *worker,
					  const struct weft_overlay_member *member, const char *remote_worker);
/* Keeps send until its done. */
void weft__stream_send(struct transfer_stream *stream, struct piece_send *send);
/* Pieces that are left end with an error. */
void weft__stream_close(struct transfer_stream *stream);
/* For weft__transfer_call on its data worker: frees a piece_send from malloc, now or when it ends, instead of its done. */
int weft__stream_abandon(void *send);

#endif
