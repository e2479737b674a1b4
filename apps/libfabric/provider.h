/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The objects of the libfabric provider. Each endpoint is a weft node with one worker, which the application's calls poll.
 * Everything that belongs to a domain is used between wfi_enter and wfi_leave. Errors are negative FI_E... codes when returned,
 * and positive when stored.
 */
#ifndef WFI_PROVIDER_H
#define WFI_PROVIDER_H

#include "address.h"
#include "common/burst.h"
#include "common/contention.h"
#include "common/rank.h"
#include "region.h"
#include "wire.h"
#include <weft_internal/progress.h>

#include <pthread.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_tagged.h>
#include <rdma/providers/fi_log.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>

#define WFI_INJECT_MAX 4096
#define WFI_CHUNK (64u << 10)         /* the most payload in an eager message, or in a chunk that the handler copies */
#define WFI_PLACED_CHUNK (256u << 10) /* between hosts: weft puts such a chunk into place from its packets */
#define WFI_LENT_CHUNK (1u << 20)     /* the same from a lent buffer, where the peer takes it */
#define WFI_QUEUE_SIZE 4096           /* operations that may wait for credit from one peer */
#define WFI_BUCKETS 1024
#define WFI_EAGER_LOCAL (16u << 10) /* above this, one copy by the kernel beats two through shared memory */
#define WFI_HELD_LOCKS 16

#define WFI_ACKED_LEVELS (FI_TRANSMIT_COMPLETE | FI_DELIVERY_COMPLETE | FI_MATCH_COMPLETE)
#define WFI_TX_FLAGS (FI_COMPLETION | FI_INJECT | FI_INJECT_COMPLETE | WFI_ACKED_LEVELS)
#define WFI_RX_FLAGS (FI_COMPLETION | FI_MULTI_RECV)
/* With FI_INJECT, marks the fi_inject calls, whose success is never reported to a completion queue. */
#define WFI_SILENT ((uint64_t)1 << 60)

/* Part of libfabric's ABI, although the headers of version 2 deprecate or omit them. */
#define WFI_MR_BASIC 1
#define WFI_MR_SCALABLE 2
#define WFI_REG_MR ((uint64_t)1 << 59)
#define WFI_PROV_SPECIFIC (1u << 31)

/* Tables of calls grow with libfabric's versions, and it checks the newer slots for NULL. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

extern struct fi_provider wfi_provider;
/* For failures. libfabric's log is off by default, and an application gets only an error number. */
#define WFI_WARN(...) weft_log_print("weft-fi: " __VA_ARGS__)

/* The entry points for small messages inline all that they call, and so fold their constants, except for what is rare. */
#define WFI_HOT __attribute__((flatten))
#define WFI_RARE __attribute__((noinline))

/* Fills the slots of calls that the provider lacks: libfabric calls through them without a check. */
ssize_t wfi_enosys(void);
#define WFI_ENOSYS ((void *)wfi_enosys)
#define WFI_FID_OPS(close, bind, control)                                                 \
	{                                                                                 \
		sizeof(struct fi_ops), close, bind, control, WFI_ENOSYS, NULL, WFI_ENOSYS \
	}

struct wfi_fabric {
	struct fid_fabric fid;
	_Atomic unsigned int users;
};

struct wfi_domain {
	struct fid_domain fid;
	struct wfi_fabric *fabric;
	unsigned int users;
	int mr_mode;
	struct weft_list endpoints;
	struct wfi_mr *regions[WFI_BUCKETS];
	uint64_t last_serial;    /* of a region; starts at random */
	bool has_just_delivered; /* fi_cq_read has polled and found entries, and nothing was posted since */
	bool has_had_peers;
	bool skips_read;                    /* the next fi_cq_read: see wfi_request */
	unsigned int rma_count;             /* of btl/ofi, to other hosts */
	_Atomic bool is_unused;             /* it is an MPI's, which has not needed it so far */
	_Atomic unsigned int skipped_polls; /* while it is unused */

	/* progress.c */
	struct weft__progress progress;
	_Atomic uint32_t events;  /* a futex that changes with each completion while there are sleepers */
	unsigned int sleepers;    /* application threads in a blocking call */
	unsigned int armed_waits; /* wait objects that the application may be sleeping on */
};

/* What completion queues and counters share. */
struct wfi_wait {
	struct wfi_domain *domain;
	enum fi_wait_obj kind;
	int fd;     /* an eventfd with FI_WAIT_FD, else -1 */
	bool armed; /* by fi_trywait */
	unsigned int users;
};

struct wfi_completion {
	struct fi_cq_tagged_entry entry;
	fi_addr_t source;
	size_t overflow_bytes;
	int error;
};

struct wfi_cq {
	struct fid_cq fid;
	struct wfi_wait wait;
	size_t entry_bytes;
	struct wfi_completion *ring; /* grows; capacity is a power of two */
	size_t head, tail, capacity;
	bool overrun;
	_Atomic bool signaled;
};

struct wfi_cntr {
	struct fid_cntr fid;
	struct wfi_wait wait;
	uint64_t value, errors;
	uint64_t seen;        /* value + errors at the last read, for fi_trywait */
	uint64_t errors_seen; /* by the application: the progress thread may count one just before fi_cntr_wait */
};

struct wfi_av {
	struct fid_av fid;
	struct wfi_domain *domain;
	unsigned int users;
	struct wfi_address *table; /* a removed entry has id 0 */
	size_t count, capacity, first_free;
	uint64_t version;
};

struct wfi_mr {
	struct fid_mr fid;
	struct wfi_domain *domain;
	struct wfi_mr *next;
	char *base;
	size_t len_bytes;
	uint64_t start; /* the address by which peers name the first byte */
	uint64_t access;
	uint64_t serial; /* erased on closing, which a peer that reads the region directly checks for */
	struct wfi_cntr *cntr;
	bool was_lent; /* see region.c */
};

/* A peer's queues, in the order in which they are served. Only requests keep their order. */
enum wfi_queue { WFI_RESPONSES, WFI_REQUESTS, WFI_BULK, WFI_QUEUE_COUNT };

struct wfi_peer {
	struct weft_sender *sender; /* opened at first use */
	bool connected, sends_to_us, remote;
	bool was_reached;         /* at any time, for the statistics */
	bool refuses_lent_chunks; /* version 0.1 */
	bool takes_bare;          /* see WFI_TAKES_BARE */
	bool in_handshake;        /* counted in the endpoint's handshakes */
	bool removed;             /* from the address vector */
	bool died;                /* rather than closed its endpoint */
	int error;                /* why it is gone */
	uint64_t retry_ns;        /* when a transmit may try its address again */
	int write_error;          /* of the write that is arriving */
	pid_t pid;                /* for process_vm_readv; 0: not possible */
	unsigned int queued;      /* in queues */
	unsigned int outstanding; /* requests that have been sent and have not ended */
	uint64_t id, incarnation;
	fi_addr_t addr; /* in the address vector, as of av_version */
	uint64_t av_version;
	struct wfi_ep *ep;
	struct wfi_peer *next;
	struct weft_list queues[WFI_QUEUE_COUNT];
	struct weft_list waiting; /* operations that wait for its answer */
	struct weft_list in_backlog;
	/* Its share of the endpoint's lists, so that a directed receive need not search other peers' messages. */
	struct weft_list unexpected[2];

	struct wmpi_burst burst;

	/* flow.c */
	bool paused_us;
	unsigned int idle_polls; /* since the application last received one of its unexpected messages */
	size_t unexpected_bytes;
	size_t allowance_bytes; /* beyond its share, because the application waited for a later message */
	struct weft_list in_paused;

	const void *held_locks[WFI_HELD_LOCKS]; /* open_mpi.c; the newest first */
};

/* A transmit, a receive, an unexpected message, or the response to a peer's request. */
struct wfi_op {
	struct weft_list link;
	struct wfi_peer *peer; /* of a posted receive: NULL for any */
	void *context;
	uint64_t flags; /* of the call */
	uint64_t kind;  /* the flags of its completion; 0 if the application does not know of it */
	uint64_t tag, ignore;
	uint64_t id; /* index in the endpoint's table, and a generation above it */
	bool waiting, outstanding, claimed, posted;
	int error;
	unsigned int iov_count;
	unsigned int children; /* receives in progress in this multi-receive buffer */
	unsigned int placing;  /* chunks that weft is writing to its buffer; it cannot end before them */
	struct wfi_op *parent;
	size_t len_bytes, done_bytes; /* to transfer, and transferred */
	unsigned char *copy;          /* a payload of its own: `small`, or allocated */
	struct iovec iov[WFI_IOV_MAX];
	struct wfi_header header; /* to send; of a receive, the message that it matched */
	unsigned char small[64];
	struct weft_list in_peer;   /* of an unexpected message */
	struct fi_rma_iov location; /* of a single-copy read; `tag` has the serial number of the region */
	struct wfi_direct direct;
};

enum wfi_counter { WFI_SENT, WFI_RECEIVED, WFI_READS, WFI_WRITES, WFI_REMOTE_READS, WFI_REMOTE_WRITES, WFI_COUNTERS };

struct wfi_direction {
	struct wfi_cq *cq;
	uint64_t op_flags;
	uint64_t always; /* FI_COMPLETION, unless completions are selective */
};

struct wfi_ep {
	struct fid_ep fid;
	struct wfi_domain *domain;
	struct weft_worker *worker;
	bool chooses_network; /* FI_WEFT_NETWORK is auto */
	bool shares_nic, has_verbs, has_ud, has_place_hook;
	struct wmpi_contention contention;
	uint64_t caps;
	bool enabled;
	bool closing;      /* nothing is reported or received any more */
	bool node_closing; /* weft is closing the senders itself */
	struct wfi_direction tx, rx;
	struct wfi_cntr *counters[WFI_COUNTERS];
	struct wfi_av *av;
	struct wfi_peer **by_addr;
	size_t by_addr_count;
	struct weft_list posted[2], unexpected[2]; /* [1]: tagged */
	struct weft_list backlog;                  /* peers with something queued */
	struct weft_list copies;                   /* receives and reads that copy from their peer's memory */
	struct weft_list paused;                   /* peers that were told to pause */
	size_t unexpected_bytes;
	size_t unpolled_bytes; /* sent eagerly since the last poll */
	struct weft_list in_domain;
	struct wfi_op *free_ops; /* a stack, linked by `parent` */
	struct wfi_op **ops;
	size_t op_count;
	size_t min_multi_recv;
	bool use_shm, use_single_copy;
	bool is_mpi;                           /* an MPI library opened it */
	bool is_ompi_btl, has_recursive_locks; /* open_mpi.c */
	struct {
		struct weft_timer timer;
		uint64_t peer_id;
		int cause;
	} deferred_loss; /* the first during MPI_Finalize */
	struct wmpi_handshakes handshakes;
	struct wmpi_registrations registrations;
	uint64_t single_copy_bytes;
	unsigned int freed_peers[2]; /* for the counters; [1]: remote */
	struct weft_node *node;
	struct weft_channel *channel;
	struct wfi_address address;
	struct wfi_peer *by_incarnation[WFI_BUCKETS]; /* a cache */
	struct wfi_peer *by_id[WFI_BUCKETS];
};

/* ---- fabric.c, info.c ---- */

/* The value of FI_WEFT_<NAME>, or NULL if it is unset or empty. */
const char *wfi_param(const char *name);
bool wfi_param_bool(const char *name, bool otherwise);
bool wfi_is_set(const char *variable);
/* The positive FI_E... code for a negative one of weft. */
int wfi_error_of(int weft_error);
const char *wfi_strerror(int error, char *buf, size_t len);
int wfi_getinfo(uint32_t version, const char *node, const char *service, uint64_t flags, const struct fi_info *hints,
		struct fi_info **out);
uint64_t wfi_implied_caps(uint64_t caps);
/* Counts an object of the domain, which cannot be closed while it has any. */
void wfi_domain_count(struct wfi_domain *domain, int change);

/* ---- progress.c ---- */

int wfi_progress_start(struct wfi_domain *domain, const struct fi_domain_attr *attr, bool is_serialized);
void wfi_enter(struct wfi_domain *domain);
void wfi_leave(struct wfi_domain *domain);
void wfi_progress(struct wfi_domain *domain);
/* The same, for the caller in which it is not rare. */
void wfi_progress_inline(struct wfi_domain *domain);
/* Makes progress, or sleeps, until is_ready(argument). False after timeout_ms, unless that is negative. */
bool wfi_block(struct wfi_domain *domain, bool (*is_ready)(void *), void *argument, int timeout_ms);
/* Wakes the threads in wfi_block. Needs no wfi_enter. */
void wfi_wake(struct wfi_domain *domain);
int wfi_wait_open(struct wfi_wait *wait, struct wfi_domain *domain, enum fi_wait_obj kind);
int wfi_wait_close(struct wfi_wait *wait);
int wfi_wait_control(struct wfi_wait *wait, int command, void *argument);
/* fi_trywait: -FI_EAGAIN if is_ready(argument), else the descriptor becomes readable with the next wfi_wait_notify. */
int wfi_wait_try(struct wfi_wait *wait, bool (*is_ready)(void *), void *argument);
void wfi_wait_notify(struct wfi_wait *wait);

/* ---- cq.c, cntr.c, eq.c, av.c, mr.c, endpoint.c ---- */

int wfi_cq_open(struct fid_domain *domain, struct fi_cq_attr *attr, struct fid_cq **out, void *context);
/* The next entry, for the caller to fill before it leaves the domain. NULL: out of memory, which the reader is told. */
struct wfi_completion *wfi_cq_add(struct wfi_cq *cq);
/* The same if the queue has room and nobody has to be woken; otherwise NULL. */
struct wfi_completion *wfi_cq_try_add(struct wfi_cq *cq);
int wfi_cq_trywait(struct fid *fid);
int wfi_cntr_open(struct fid_domain *domain, struct fi_cntr_attr *attr, struct fid_cntr **out, void *context);
/* cntr may be NULL. */
void wfi_cntr_count(struct wfi_cntr *cntr, int error);
int wfi_cntr_trywait(struct fid *fid);
int wfi_eq_open(struct fid_fabric *fabric, struct fi_eq_attr *attr, struct fid_eq **out, void *context);
int wfi_eq_trywait(struct fid *fid);
int wfi_av_open(struct fid_domain *domain, struct fi_av_attr *attr, struct fid_av **out, void *context);
extern struct fi_ops_mr wfi_mr_ops;
/* Finds the memory and the regions for a header's ranges. 0 or FI_EACCES. */
int wfi_mr_resolve(struct wfi_domain *domain, const struct wfi_header *header, uint64_t access, struct iovec *iov,
		   struct wfi_mr **regions);
int wfi_ep_open(struct fid_domain *domain, struct fi_info *info, struct fid_ep **out, void *context);

/* ---- node.c ---- */

/* Opens a node at ep->address, completes that address, and adds the endpoint to those that its domain polls. */
int wfi_node_open(struct wfi_ep *ep);
void wfi_node_close(struct wfi_ep *ep);

/* ---- op.c ---- */

/* Copies between a buffer and the bytes at an offset of a vector, as far as that reaches. */
void wfi_scatter(const struct iovec *iov, size_t count, size_t offset_bytes, const void *from, size_t len_bytes);
void wfi_gather(const struct iovec *iov, size_t count, size_t offset_bytes, void *to, size_t len_bytes);
/* The part of a vector that begins at offset_bytes and has at most len_bytes. Returns its count. */
unsigned int wfi_slice(const struct iovec *iov, size_t count, size_t offset_bytes, size_t len_bytes, struct iovec *out);
/* The length of a vector, or -FI_EINVAL or -FI_EMSGSIZE. */
ssize_t wfi_iov_bytes(const struct iovec *iov, size_t count);
/* An operation with the given vector, which has been checked, and no header yet. NULL: out of memory. */
struct wfi_op *wfi_op_get(struct wfi_ep *ep, const struct iovec *iov, size_t count);
/* Allocates op->copy. */
bool wfi_op_allocate(struct wfi_op *op, size_t len_bytes);
void wfi_op_put(struct wfi_ep *ep, struct wfi_op *op);
/* The same for one that has no copy, and has not been sent. */
void wfi_op_recycle(struct wfi_ep *ep, struct wfi_op *op);
/* index is below ep->op_count. */
struct wfi_op *wfi_op_at(const struct wfi_ep *ep, size_t index);
/* The operation with this id if it waits for this peer, else NULL. */
struct wfi_op *wfi_op_find(struct wfi_peer *peer, uint64_t id);
/* Reports the end of any operation to the application, and frees it. */
void wfi_op_finish(struct wfi_ep *ep, struct wfi_op *op, int error);
void wfi_report_transmit(struct wfi_ep *ep, void *context, uint64_t kind, uint64_t flags, int error);
bool wfi_ops_refer_to(const struct wfi_peer *peer);
void wfi_ops_free(struct wfi_ep *ep);

/* ---- peer.c ---- */

/* NULL if the address is not in the endpoint's vector, or memory is short. */
struct wfi_peer *wfi_peer_at(struct wfi_ep *ep, fi_addr_t addr);
/* Whether wfi_peer_source has to search the address vector. */
bool wfi_peer_source_is_stale(const struct wfi_ep *ep, const struct wfi_peer *peer);
/* The peer's address for a completion: FI_ADDR_NOTAVAIL without FI_SOURCE. */
fi_addr_t wfi_peer_source(struct wfi_peer *peer);
void wfi_peer_forget(struct wfi_ep *ep, fi_addr_t addr);
/* Opens the sender if it is not open. 0, -FI_EAGAIN, or why the peer cannot be reached. */
int wfi_peer_connect(struct wfi_peer *peer);
/* Ends everything that depends on the peer. cause is weft's code. */
void wfi_peer_fail(struct wfi_peer *peer, int cause);
weft_peer_fn wfi_on_peer;
weft_rx_fn wfi_on_message;
weft_place_fn wfi_on_place;
void wfi_peers_free(struct wfi_ep *ep);

/* ---- transmit.c ---- */

/* Checks a transmit call and finds its peer. */
int wfi_transmit_begin(struct wfi_ep *ep, fi_addr_t addr, uint64_t flags, size_t len_bytes, struct wfi_peer **out);
/* Takes the operation, whose header is set, and sends as much as the peer has credit for. */
void wfi_transmit(struct wfi_peer *peer, struct wfi_op *op, enum wfi_queue queue);
/* As wfi_transmit for a call of the application, whose payload it copies for FI_INJECT. */
int wfi_request(struct wfi_peer *peer, struct wfi_op *op, uint64_t kind, uint64_t flags, void *context);
void wfi_acknowledge(struct wfi_peer *peer, uint64_t id, int error, const void *result, size_t len_bytes);
/* Sends a header that has no payload and gets no answer. */
void wfi_notify(struct wfi_peer *peer, const struct wfi_header *header);
/* Returns whether anything was sent. */
bool wfi_transmit_backlog(struct wfi_ep *ep);
ssize_t wfi_send(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags);
/* These take an answer, and return false if no operation expects it. */
bool wfi_on_cts(struct wfi_peer *peer, const struct wfi_message *message);
bool wfi_on_ack(struct wfi_peer *peer, const struct wfi_message *message);
bool wfi_on_data(struct wfi_peer *peer, const struct wfi_message *message);
/* Finds the place for a WFI_DATA of len_bytes that has begun to arrive. False leaves it to wfi_on_data. */
bool wfi_place_data(struct wfi_peer *peer, const struct wfi_header *header, size_t len_bytes,
		    struct weft_placement *out);

/* ---- flow.c ---- */

/* Count an unexpected message as it is stored and freed. */
void wfi_flow_store(struct wfi_peer *peer, const struct wfi_header *header);
void wfi_flow_release(struct wfi_peer *peer, const struct wfi_header *header);
/* Resumes the paused peers that may send again. */
void wfi_flow_poll(struct wfi_ep *ep, bool by_application);

/* ---- open_mpi.c ---- */

bool wfi_is_mpi_library(const void *code);
/* Whether the caller is an Open MPI without MPI_THREAD_MULTIPLE. Version 4.1 asks for locks even then. */
bool wfi_ompi_is_serialized(const void *caller);
void wfi_ompi_configure(struct wfi_ep *ep);
/* btl/ofi inserts its first address once Open MPI has selected its pml, which this needs. Does nothing in other programs. */
void wfi_ompi_fix_buffered_sends(void);
/* Whether the endpoint is btl/ofi's, and the rank has reached MPI_Finalize. */
bool wfi_ompi_is_finalizing(const struct wfi_ep *ep);
/* Sees an atomic operation that has been applied to target, and may change the value that it fetched. */
void wfi_ompi_track_lock(struct wfi_peer *peer, const struct wfi_message *message, const void *target, void *fetched);

/* ---- receive.c ---- */

ssize_t wfi_receive(struct wfi_ep *ep, const struct fi_msg_tagged *msg, uint64_t kind, uint64_t flags);
void wfi_on_send(struct wfi_peer *peer, const struct wfi_message *message);
/* As wfi_on_send for a message in the short form, if the oldest receive simply takes it. Otherwise it returns false. */
bool wfi_on_short_send(struct wfi_ep *ep, struct wfi_peer *peer, const struct wfi_header *header, const void *payload);
void wfi_receive_finish(struct wfi_ep *ep, struct wfi_op *op, int error);
int wfi_receive_cancel(struct wfi_ep *ep, void *context);
void wfi_receives_fail(struct wfi_peer *peer);
/* Does a bounded part of the oldest single-copy receive or read. */
void wfi_copy_step(struct wfi_ep *ep);

/* ---- msg.c, rma.c, atomic.c ---- */

extern struct fi_ops_msg wfi_msg_ops;
extern struct fi_ops_tagged wfi_tagged_ops;
extern struct fi_ops_rma wfi_rma_ops;
extern struct fi_ops_atomic wfi_atomic_ops;
void wfi_on_write(struct wfi_peer *peer, const struct wfi_message *message);
void wfi_on_read(struct wfi_peer *peer, const struct wfi_message *message);
/* False if no read expects it. */
bool wfi_on_location(struct wfi_peer *peer, const struct wfi_message *message);
void wfi_on_atomic(struct wfi_peer *peer, const struct wfi_message *message);
/* As wfi_mr_resolve, if the endpoint has the capability for this access. */
int wfi_check_access(struct wfi_ep *ep, const struct wfi_header *header, uint64_t access, struct iovec *iov,
		     struct wfi_mr **regions);
/* Tells the target's counters and completion queue of an access that has ended. */
void wfi_report_access(struct wfi_peer *peer, const struct wfi_header *header, uint64_t kind, struct wfi_mr **regions);
int wfi_query_atomic(struct fid_domain *domain, enum fi_datatype datatype, enum fi_op operation,
		     struct fi_atomic_attr *attr, uint64_t flags);

static inline struct wfi_ep *wfi_ep_of(struct fid_ep *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_ep, fid);
}

static inline struct wfi_op *wfi_op_of(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct wfi_op, link);
}

#endif
