/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One-sided communication as active messages. A target executes each access in the order of its origin, between wompi_enter and
 * wompi_leave. So every access is atomic and ordered, and goes on while the target computes. Open MPI's own components lack
 * threads (osc pt2pt), or give wrong results that no setting avoids (osc rdma).
 *
 * If all ranks of a window share a host, the origin executes its accesses itself: see window_local.c.
 */
#ifndef WOMPI_WINDOW_H
#define WOMPI_WINDOW_H

#include "datatype.h"
#include "transport.h"

#include <ompi/communicator/communicator.h>
#include <ompi/mca/osc/osc.h>
#include <ompi/request/request.h>
#include <ompi/win/win.h>

/* What the ranks exchange when they create a window. */
struct wompi_window_info {
	uint64_t size_bytes;
	int32_t unit_bytes;
	uint32_t number;
	uint64_t host, address;        /* of its memory */
	uint64_t token, token_address; /* shows that pid means the same process to the others */
	int32_t pid, fd;               /* of the shared state, in the first rank */
};

enum wompi_lock {
	WOMPI_LOCK_NONE,
	WOMPI_LOCK_REQUESTED,
	WOMPI_LOCK_HELD,
	WOMPI_LOCK_UNCHECKED, /* MPI_MODE_NOCHECK: the target does not know */
};

/* A target's part in the epoch of MPI_Win_start. */
enum wompi_start { WOMPI_START_NONE, WOMPI_START_AWAITS_POST, WOMPI_START_MATCHED };

struct wompi_attached {
	uintptr_t begin, end;
};

struct wompi_window_rank {
	struct wompi_window_info info;
	struct wompi_peer *peer; /* NULL for this rank, and until first contact */
	/* Of a dynamic window, in order: our own, or a copy of those of a rank on this host */
	struct wompi_attached *attached;
	size_t attached_count;
	uint64_t attached_version;

	/* As our target. Sequence numbers of the last message: sent; to be answered; that fetches; and confirmed. */
	uint64_t sent, asked, fetching, confirmed;
	struct weft_list fetches;
	size_t fetch_bytes;
	enum wompi_lock lock;
	bool is_exclusive; /* that lock, with shared state */
	enum wompi_start start;
	unsigned int posts; /* its calls of MPI_Win_post that no start has matched */

	/* As an origin. */
	bool holds_lock, wants_exclusive;
	struct weft_list in_waiters;
};

/* An epoch that covers more than one target. */
enum wompi_epoch { WOMPI_NO_EPOCH, WOMPI_FENCED, WOMPI_STARTED, WOMPI_ALL_LOCKED, WOMPI_ALL_UNCHECKED };

struct wompi_window {
	ompi_osc_base_module_t base;
	ompi_communicator_t *comm;
	int number, rank, size, flavor;
	char *memory;
	size_t size_bytes;
	struct wompi_window_rank *ranks;
	struct wompi_shared *shared; /* one for each rank; NULL: accesses are messages */
	size_t queued_bytes_max;     /* to one target, and from it, before a call waits */

	enum wompi_epoch epoch;
	unsigned int lock_count; /* by MPI_Win_lock */
	int *started, started_count;

	int posted_count; /* -1 outside MPI_Win_post's epoch */
	int completed_count;
	int holder_count; /* of our lock; -1: one has it exclusively */
	struct weft_list waiters;
};

/* Where the data of a whole call goes. */
struct wompi_result {
	struct wompi_task task; /* completes the request, and frees this */
	struct wompi_buffer buffer;
	ompi_request_t *request; /* may be NULL */
};

/* A reply that is awaited. */
struct wompi_fetch {
	struct weft_list link;
	char *to; /* NULL: to the result's buffer */
	size_t len_bytes;
	struct wompi_result *result; /* if there is more to do than to copy */
	bool ends_result;
};

static inline struct wompi_window *wompi_window_of(ompi_win_t *win)
{
	return WEFT_CONTAINER_OF(win->w_osc_module, struct wompi_window, base);
}

/* ---- window_target.c, between wompi_enter and wompi_leave ---- */

/* The number of a predefined operation in a header; -1 for another. Thread: any. */
int wompi_operation_number(const struct ompi_op_t *op);
/* For a predefined operation and datatype. Thread: any. */
bool wompi_can_reduce(const struct ompi_op_t *op, const ompi_datatype_t *type);
/* Fills in the header's addresses and sends the message, which begins with it. The rank has a peer, or is this one. */
void wompi_window_deliver(struct wompi_window *window, int rank, struct wompi_window_header *header, size_t len_bytes);
/* Executes an access to the memory of this rank, or of any rank with shared state. fetched has room for it, or is NULL. */
bool wompi_window_execute(struct wompi_window *window, int rank, const struct wompi_window_message *message,
			  char *fetched);

/* ---- window_local.c ---- */

/* Before the ranks exchange their info; `mine` must stay where it is until wompi_local_open. These three are outside wompi_enter. */
void wompi_local_offer(const struct wompi_window *window, struct wompi_window_info *mine);
/* Sets window->shared if every rank can reach every other's memory. It is collective, and returns an MPI error code. */
int wompi_local_open(struct wompi_window *window);
void wompi_local_close(struct wompi_window *window);
/* These bracket an atomic access, or a use of the rank's attached memory. They do nothing without shared state. */
void wompi_local_begin(struct wompi_window *window, int rank);
void wompi_local_end(struct wompi_window *window, int rank, bool has_changed_attached);
/* Copies between ours and the blocks in the rank's memory. */
void wompi_local_copy(const struct wompi_window *window, int rank, struct iovec ours, const struct iovec *blocks,
		      size_t count, bool writes);
/* Does what the message of that type would do. */
void wompi_local_notify(struct wompi_window *window, int rank, enum wompi_window_type type);
/* Takes over what the rank's messages would have brought: its lock and posts, and any completions. */
void wompi_local_poll(struct wompi_window *window, int rank);

/* ---- window_sync.c ---- */

/* As wompi_window_deliver, for a message that a later flush waits for. */
void wompi_window_send(struct wompi_window *window, int rank, struct wompi_window_header *header, size_t len_bytes);
/* The others are called outside wompi_enter. This one waits until the rank may be accessed; it returns an MPI error code. */
int wompi_window_prepare(struct wompi_window *window, int rank);
/* Completes this rank's accesses, and waits for all other ranks to have done so. */
int wompi_window_quiesce(struct wompi_window *window);
void wompi_window_set_sync_calls(ompi_osc_base_module_t *module);

/* ---- window_access.c ---- */

void wompi_window_set_access_calls(ompi_osc_base_module_t *module);

#endif
