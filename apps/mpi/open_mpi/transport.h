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
#define WOMPI_HOST_NAME_BYTES 64
#define WOMPI_BUCKETS 256
#define WOMPI_EXPORT __attribute__((visibility("default")))
#define WOMPI_RARE __attribute__((noinline))
#if OPAL_MAJOR_VERSION >= 5
#define WOMPI_SHARED_MEMORY_BTL "sm"
#else
#define WOMPI_SHARED_MEMORY_BTL "vader"
#endif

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
	WOMPI_PEER_RELEASED, /* by MPI_Finalize, so that its death is no failure of this job */
	WOMPI_PEER_GONE,
};

struct wompi_peer {
	struct wompi_queue queues[WOMPI_CHANNELS];
	struct wmpi_burst burst;
	enum wompi_peer_state state;
	bool is_remote, was_reached;
	bool is_of_other_job;
	uint64_t retry_ns, first_failure_ns; /* after it has refused or reset a connection */
	opal_process_name_t process;         /* unknown until wompi_peer_of */
	struct weft_timer loss_timer;        /* see wompi_peer_fail */
	struct wompi_peer *next;
	char name[WEFT_NAME_MAX];
	char host_name[WOMPI_HOST_NAME_BYTES]; /* empty until wompi_peer_of */
	char addresses[WOMPI_ADDRESS_BYTES];   /* empty on this host, or until wompi_peer_of */
};

enum wompi_table { WOMPI_EXPOSURES, WOMPI_READINGS, WOMPI_COMMUNICATORS, WOMPI_WINDOWS, WOMPI_TABLES };

enum wompi_state {
	WOMPI_UNUSED,
	/* A job on one host has only a name and a UDP port, until it needs a peer that Open MPI's shared memory does not reach */
	WOMPI_RESERVED,
	WOMPI_OPEN,
};

struct wompi_transport {
	struct weft__progress progress;
	_Atomic enum wompi_state state;
	struct weft_node *node; /* these are NULL unless it is open */
	struct weft_worker *worker;
	struct weft_channel *channels[WOMPI_CHANNELS];
	int reserved_fd;
	/* The application's only thread is polling, so handlers call Open MPI at once, and that may send */
	bool is_polling_directly;
	bool is_selected;             /* the PML has given the BTL its processes */
	atomic_bool has_communicator; /* the PML has added one */
	bool is_running_tasks, is_closing, shares_nic, has_verbs, has_ud, uses_shm, uses_single_copy, chooses_network;
	unsigned int lent_count; /* loans of send buffers */
	struct weft_list tasks;
	struct weft_list backlog;              /* queues with transmits */
	size_t stored_bytes, stored_bytes_max; /* of messages among the tasks */
	uint64_t host;
	char name[WEFT_NAME_MAX], addresses[WOMPI_ADDRESS_BYTES];
	uint64_t single_copy_bytes;
	struct wmpi_contention contention;
	struct wmpi_handshakes handshakes;
	struct wmpi_registrations registrations;
	opal_pointer_array_t tables[WOMPI_TABLES];
	struct wompi_peer *peers[WOMPI_BUCKETS];
};

/* Open MPI's components are singletons. */
extern struct wompi_transport wompi;
extern WOMPI_EXPORT mca_btl_base_component_t mca_btl_weft_component;

/* ---- node.c ---- */

/* Opens or reserves the node and publishes its address, or ends the process. Outside wompi_enter, like wompi_close. */
void wompi_open(size_t stored_bytes_max);
void wompi_close(void);
/* Opens the node if it is only reserved. */
void wompi_need_node(void);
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

/* ---- hook.c ---- */

/* Registers an MCA parameter whose default is in *value, which is kept. Outside wompi_enter. */
void wompi_register_parameter(const mca_base_component_t *component, const char *name, const char *help,
			      mca_base_var_type_t type, void *value);

/* ---- poll.c ---- */

extern const struct weft__progress_ops wompi_progress_ops;
weft_rx_fn wompi_on_message;
/* Polls, and runs the tasks. Returns how much it did. Outside wompi_enter. */
int wompi_progress(void);
/* Polls for the application, and leaves the tasks for later. */
void wompi_poll(void);

/* The worker is not polled then, so senders run out of credit. */
static inline bool wompi_is_full(void)
{
	return wompi.stored_bytes > wompi.stored_bytes_max;
}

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
#define WOMPI_AWAIT(condition)        \
	for (;; opal_progress()) {    \
		bool holds_;          \
                                      \
		wompi_enter();        \
		holds_ = (condition); \
		wompi_leave();        \
		if (holds_)           \
			break;        \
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

/* ---- connected.c ---- */

/* Starts to record the communicators that include other jobs. Outside wompi_enter. */
void wompi_watch_communicators(void);
/* Whether this process shares a communicator with that one, which is of another job. */
bool wompi_is_connected(opal_process_name_t process);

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

static inline bool wompi_is_clear(const struct wompi_queue *queue)
{
	return queue->is_ready && weft_list_empty(&queue->transmits);
}

/* Call it after a send. MPI lets the application compute then, so what flow control holds back needs the progress thread. */
static inline void wompi_watch_unsent(const struct wompi_queue *queue)
{
	if (queue->peer->is_remote && !weft_worker_in_callback(wompi.worker) &&
	    (!wompi_is_clear(queue) || weft_sender_has_unsent(queue->sender)))
		weft__progress_watch(&wompi.progress);
}

/* ---- read.c ---- */

struct mca_btl_base_registration_handle_t {
	uint64_t key;
};

/* Lets the peer read a send buffer until wompi_withdraw. These three are called outside wompi_enter. */
mca_btl_base_registration_handle_t *wompi_expose(struct wompi_peer *peer, void *data, size_t len_bytes);
void wompi_withdraw(mca_btl_base_registration_handle_t *handle);
/* Reads what the peer has exposed, and then posts `done`, whose run is set. */
void wompi_read(struct wompi_peer *peer, void *to, uint64_t address, uint32_t key, size_t len_bytes,
		struct wompi_task *done);
weft_rx_fn wompi_on_chunk;
weft_place_fn wompi_place_chunk;

/* ---- the components' handlers. False: the message is malformed ---- */

/* Called outside wompi_enter, or while is_polling_directly. */
void wompi_btl_deliver(const unsigned char *bytes, size_t len_bytes);
bool wompi_on_read_request(const struct weft_rx *rx);
/* peer is NULL for the rank's own message. */
bool wompi_on_window(struct wompi_peer *peer, const void *bytes, size_t len_bytes);

#endif
