/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the Open MPI components share: a weft node with one worker, and the other ranks. Unless a function says otherwise, it is
 * called between wompi_enter and wompi_leave, possibly by the progress thread. That thread must not call into Open MPI's
 * messaging, so it leaves such work to the application's next poll, as a task.
 */
#ifndef WOMPI_TRANSPORT_H
#define WOMPI_TRANSPORT_H

#include "common/burst.h"
#include "common/contention.h"
#include "common/rank.h"
#include "common/registrations.h"
#include "wire.h"
#include <weft_internal/progress.h>

#include <ompi_config.h>

#include <opal/class/opal_pointer_array.h>
#include <opal/mca/btl/btl.h>
#include <opal/runtime/opal_progress.h>
#include <opal/util/proc.h>
#include <sys/param.h>
#include <weft/receive.h>

#define WOMPI_ADDRESS_BYTES 160
#define WOMPI_BUCKETS 256
#define WOMPI_EXPORT __attribute__((visibility("default")))
#define WOMPI_RARE __attribute__((noinline))

/* Work for the application's thread, which runs it in order and outside wompi_enter. */
struct wompi_task {
	struct weft_list link;
	void (*run)(struct wompi_task *task);
};

struct wompi_queue;

/* Something that waits in a queue. */
struct wompi_transmit {
	struct weft_list link;
	/* Sends its next message. Returns 0 after the last, 1 if it has more, or weft's error */
	int (*send)(struct wompi_transmit *transmit, struct wompi_queue *queue);
	void (*end)(struct wompi_transmit *transmit); /* it has been sent, or the peer has left */
};

enum wompi_channel { WOMPI_ORDERED, WOMPI_DATA, WOMPI_CHANNELS };

/* Of one channel to one peer. */
struct wompi_queue {
	struct weft_sender *sender; /* opened at first use */
	bool is_ready, in_handshake;
	struct weft_list transmits, in_backlog;
	struct wompi_peer *peer;
	size_t copied_bytes; /* waiting, from wompi_send_copy */
};

enum wompi_peer_state {
	WOMPI_PEER_ACTIVE,
	WOMPI_PEER_RELEASED, /* disconnected, so that its death is no failure of this job */
	WOMPI_PEER_GONE,
};

struct wompi_peer {
	struct wompi_queue queues[WOMPI_CHANNELS];
	struct wmpi_burst burst;
	enum wompi_peer_state state;
	bool is_remote, was_reached;
	_Atomic pid_t pid; /* for process_vm_readv; 0: not possible */
	struct wompi_peer *next;
	char name[WEFT_NAME_MAX];
	char addresses[WOMPI_ADDRESS_BYTES]; /* empty on this host, or until wompi_peer_of */
};

enum wompi_table { WOMPI_EXPOSURES, WOMPI_READINGS, WOMPI_COMMUNICATORS, WOMPI_WINDOWS, WOMPI_TABLES };

struct wompi_node {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channels[WOMPI_CHANNELS];
};

/*
 * A job on one host needs a network only if it spawns or connects to ranks elsewhere. Until then it only reserves a UDP port,
 * and saves the time, memory and polls. A node cannot add a network, so a second one opens for it.
 */
enum wompi_network { WOMPI_NETWORK_SHARED, WOMPI_NETWORK_RESERVED, WOMPI_NETWORK_SEPARATE };
#define WOMPI_SEPARATE_SUFFIX "-net" /* of that node's name */

struct wompi_transport {
	struct weft__progress progress;
	struct wompi_node local;  /* its node is NULL while the BTL is not in use */
	struct wompi_node remote; /* for other hosts; a copy of local if the network is shared */
	enum wompi_network network;
	int reserved_fd;
	/* The application's only thread is polling, so handlers call Open MPI at once, and that may send */
	bool is_polling_directly;
	bool is_running_tasks, is_closing, shares_nic, has_verbs, has_ud, uses_shm, uses_single_copy, chooses_network;
	unsigned int lent_count; /* loans of send buffers */
	struct weft_list tasks;
	struct weft_list backlog; /* queues with transmits */
	size_t stored_bytes;      /* since the application last polled */
	uint64_t host;
	char addresses[WOMPI_ADDRESS_BYTES];
	_Atomic uint64_t single_copy_bytes;
	struct wmpi_contention contention;
	struct wmpi_handshakes handshakes;
	struct wmpi_registrations registrations;
	struct weft_timer loss_timer; /* see WMPI_FINALIZE_GRACE_NS */
	opal_pointer_array_t tables[WOMPI_TABLES];
	struct wompi_peer *peers[WOMPI_BUCKETS];
};

/* Open MPI's components are singletons. */
extern struct wompi_transport wompi;
extern WOMPI_EXPORT mca_btl_base_component_t mca_btl_weft_component;

/* Short messages take less time to copy than a call of memcpy does. Thread: any. */
static inline void wompi_copy_bytes(void *to, const void *from, size_t len_bytes)
{
	if (len_bytes >= 8 && len_bytes <= 16) {
		memcpy(to, from, 8);
		memcpy((char *)to + len_bytes - 8, (const char *)from + len_bytes - 8, 8);
	} else if (len_bytes > 16 && len_bytes <= 128) {
		for (size_t at = 0; at < len_bytes - 16; at += 16)
			memcpy((char *)to + at, (const char *)from + at, 16);
		memcpy((char *)to + len_bytes - 16, (const char *)from + len_bytes - 16, 16);
	} else if (len_bytes) {
		memcpy(to, from, len_bytes);
	}
}

/* ---- node.c ---- */

/* Opens the node and publishes its address, or ends the process. Outside wompi_enter, like wompi_close. */
void wompi_open(void);
void wompi_close(void);
/* Opens the reserved network. */
void wompi_open_network(void);
/* Prints the message and ends the process, whereupon the launcher ends the job. Thread: any. */
_Noreturn void wompi_abort(const char *format, ...) WEFT_PRINTF(1, 2);
/* Zeroed memory. Ends the process if there is none, because most callers have nobody to tell. Thread: any. */
void *wompi_allocate(size_t size_bytes);
/* Puts an object into a table, and returns the number by which peers name it. */
int wompi_number(enum wompi_table table, void *object);
void wompi_unnumber(enum wompi_table table, int number);

/* NULL if a peer's number names nothing. */
static inline void *wompi_numbered(enum wompi_table table, uint64_t number)
{
	return number < (uint64_t)wompi.tables[table].size ? wompi.tables[table].addr[number] : NULL;
}

/* ---- poll.c ---- */

extern const struct weft__progress_ops wompi_progress_ops;
weft_rx_fn wompi_on_message;
/* Polls, and runs the tasks. Returns how much it did. Outside wompi_enter. */
int wompi_progress(void);
/* Polls for the application, and leaves the tasks for later. */
void wompi_poll(void);
/* One step of a wait for what the transport brings. spins starts at 0. Outside wompi_enter. */
void wompi_wait(unsigned int *spins);

static inline void wompi_enter(void)
{
	if (WEFT_UNLIKELY(opal_using_threads()))
		weft__progress_enter_concurrently(&wompi.progress);
	else if (!wompi.is_polling_directly)
		weft__progress_enter(&wompi.progress);
}

static inline void wompi_leave(void)
{
	if (!wompi.is_polling_directly)
		weft__progress_leave(&wompi.progress);
}

/* Polls until the condition, which is read between wompi_enter and wompi_leave, holds. Outside wompi_enter. */
#define WOMPI_AWAIT(condition)                                \
	for (unsigned int spins_ = 0;; wompi_wait(&spins_)) { \
		bool holds_;                                  \
                                                              \
		wompi_enter();                                \
		holds_ = (condition);                         \
		wompi_leave();                                \
		if (holds_)                                   \
			break;                                \
	}

static inline void wompi_post(struct wompi_task *task, void (*run)(struct wompi_task *task))
{
	task->run = run;
	weft_list_push_back(&wompi.tasks, &task->link);
}

/* ---- peer.c ---- */

void wompi_publish_address(void);
/* Looks the rank's address up, which may wait for the launcher. Outside wompi_enter. */
struct wompi_peer *wompi_peer_of(const opal_proc_t *proc);
/* The sender of a message. */
struct wompi_peer *wompi_peer_named(const char *name);
/* Opens the queue's sender, unless too many handshakes are in progress. */
void wompi_connect(struct wompi_queue *queue);
/* Ends the job, unless the peer has finished. cause is weft's error. */
void wompi_peer_fail(struct wompi_peer *peer, int cause);
weft_peer_fn wompi_on_peer;
void wompi_peers_free(void);

/* ---- queue.c ---- */

/* Sends a message on the ordered channel if nothing has to go before it. With may_hold, it may wait briefly for more. */
bool wompi_try_send(struct wompi_peer *peer, const void *bytes, size_t len_bytes, bool may_hold);
/* The same, but it queues a copy if it cannot, and then returns false. */
bool wompi_send_copy(struct wompi_peer *peer, const void *bytes, size_t len_bytes, bool may_hold);
/* Keeps transmit until its end, which may come before this returns. */
void wompi_enqueue(struct wompi_queue *queue, struct wompi_transmit *transmit);
/* Returns whether anything was sent. */
bool wompi_send_backlog(void);
void wompi_queue_close(struct wompi_queue *queue);

static inline struct wompi_node *wompi_node_for(const struct wompi_peer *peer)
{
	return peer->is_remote ? &wompi.remote : &wompi.local;
}

static inline bool wompi_is_clear(const struct wompi_queue *queue)
{
	return queue->is_ready && weft_list_empty(&queue->transmits);
}

/* ---- read.c ---- */

struct mca_btl_base_registration_handle_t {
	uint64_t key;
};

/* Lets the peer read a send buffer until wompi_withdraw. These four are called outside wompi_enter. */
mca_btl_base_registration_handle_t *wompi_expose(struct wompi_peer *peer, void *data, size_t len_bytes);
void wompi_withdraw(mca_btl_base_registration_handle_t *handle);
/* These read what the peer has exposed: at once on this host if the kernel allows, or else by posting `done`, whose run is set. */
bool wompi_try_single_copy(struct wompi_peer *peer, void *to, uint64_t address, size_t len_bytes);
void wompi_read(struct wompi_peer *peer, void *to, uint64_t address, uint32_t key, size_t len_bytes,
		struct wompi_task *done);
weft_rx_fn wompi_on_chunk;
weft_place_fn wompi_place_chunk;

/* ---- the components' handlers. False: the message is malformed ---- */

/* Called outside wompi_enter, or while is_polling_directly. */
void wompi_btl_deliver(const unsigned char *bytes, size_t len_bytes);
bool wompi_on_read_request(const struct weft_rx *rx);
bool wompi_on_collective(const void *bytes, size_t len_bytes);
/* peer is NULL for the rank's own message. */
bool wompi_on_window(struct wompi_peer *peer, const void *bytes, size_t len_bytes);

#endif
