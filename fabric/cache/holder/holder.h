/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder's state. Only its worker touches it, except for a file's memory while a job of that file runs.
 *
 * A file is a memfd that counts against the budget until its last reference is gone. It contains one blob or is a slab of small
 * ones. Blobs and holds refer to files. Memory is never reused, so a mapping cannot change under its reader.
 * With a directory on disk, a file can also be a disk file, which contains one blob and takes no memory.
 */
#ifndef CACHE_HOLDER_HOLDER_H
#define CACHE_HOLDER_HOLDER_H

#include "common/protocol.h"
#include "common/rendezvous.h"
#include "holder/remote.h"
#include "holder/s3fifo.h"
#include <weft_internal/job_pool.h>

#include <stdatomic.h>
#include <stdio.h>
#include <weft_internal/hash_table.h>
#include <weft_internal/metrics.h>

#define CACHE_PENDING JOB_PENDING /* also the result of a request that is not finished yet */
#define CACHE_SLAB_BYTES ((size_t)1 << 20)
#define CACHE_BUDGET_MIN_BYTES (UINT64_C(4) << 20)
#define CACHE_OUTPUT_FDS_MAX 64 /* queued for one client; requests that would add another wait */
#define CACHE_ANY_UID UINT32_MAX
#define CACHE_EARLIER_BOOT_NS 1 /* as a put's time, which cannot be compared with times before this boot */
#define CACHE_STEP_EXTENTS 8    /* of at most a huge page each */
#define CACHE_BASE_MIN_BYTES (4 * WEFT_BLOB_CHUNK_BYTES) /* smaller blobs share no chunks with other versions */

struct cache_user {
	struct weft_list link;
	uint32_t uid;
	unsigned int clients, names;
	uint64_t used_bytes, pinned_bytes;
	uint64_t resident_bytes, unsaved_bytes; /* pinned in memory; of disk files that the index does not list */
	struct cache_file *open_slabs[2];       /* private, shared */
};

struct cache_file {
	struct weft_cache_holder *holder;
	struct cache_user *user; /* who is charged */
	uint64_t serial, inode, size_bytes, charged_bytes;
	unsigned int refs;
	int fd, write_fd;         /* read-only; writable until sealed, else -1 */
	uint8_t *data, *writable; /* mappings of mapped_bytes, or NULL */
	uint64_t mapped_bytes;
	bool in_use; /* no longer a reservation */
	int numa_node;
	int near_node; /* with WEFT_CACHE_NUMA_ANY: where the pool allocates it, if it has CPUs there; or -1 */
	uint64_t huge_bytes, misplaced_bytes;
	struct cache_digest *digests; /* NULL if the blob was put into a slab */
	struct weft_blob_id id;       /* the result of hashing */
	/* its one job */
	struct pool_job job;
	uint64_t allocated_bytes;
	struct {
		bool is_huge, is_misplaced;
	} extents[CACHE_STEP_EXTENTS]; /* that are being allocated, one by each part of the job */
	unsigned int extent_count;
	bool keep_writable;
	void *job_user;
	/* region.c */
	struct weft_list regions;
	void (*on_unregistered)(struct cache_file *file); /* set while it must have none */
	atomic_uint mapping_holds;                        /* that keep data, and this struct, past the last reference */
	/* slab.c */
	bool is_slab, shared;
	uint64_t fill_bytes, live_bytes, recalled_at;
	unsigned int blob_count;
	struct weft_list blobs, sparse_link;
	/* disk_file.c. A disk file's data is the first chunk of a manifest, or NULL. It has digests once it is verified */
	bool is_on_disk;
	bool is_named;                /* in the directory, so fd is closed while it is idle */
	int staging_fd;               /* what a client has written, while that is copied; else -1 */
	_Atomic uint64_t moved_bytes; /* out of the staging file; for progress only */
	struct timespec modified;     /* when it was verified */
	struct timespec polled_ctime; /* see weft__disk_poll_damaged */
	uint64_t used_ns, unsaved_bytes;
	struct weft_list open_link, unsaved_link;
};

struct cache_owner {
	struct cache_user *user;
	bool shared, pinned;
	bool is_resident;           /* its pin keeps the blob in memory */
	uint64_t resident_bytes;    /* what that counts against the share, with the parts */
	bool is_part;               /* owned only for directories that list it */
	uint64_t put_ns;            /* of its last put or pin; 0 if no recorded removal can be older */
	unsigned int indirect_pins; /* by this user's pinned directories and keeps */
	unsigned int keeps;         /* of the blob itself; they count above too */
};

enum cache_disk_state { BLOB_IN_MEMORY, BLOB_QUEUED, BLOB_FAILED, BLOB_WRITTEN };

/* What is known of a blob's file on disk. */
enum cache_integrity {
	BLOB_INTACT,
	BLOB_UNVERIFIED,
	BLOB_DAMAGED,  /* it has no content, and waits with its pins for a fetch or put */
	BLOB_REPAIRED, /* it has new content, and stays in the index until that is written */
};

struct cache_blob {
	struct weft_hash_node node;
	struct s3fifo_entry entry;
	struct weft_blob_id id;
	struct cache_digest digest; /* if the file has no digests */
	uint64_t size_bytes, offset;
	struct cache_file *file;
	struct weft_list file_link, holds;
	struct cache_owner *owners; /* at least one */
	unsigned int owner_count;
	unsigned int pins; /* owners who pin it, or a directory that lists it */
	bool is_directory;
	bool is_recovered; /* from the disk or a client's mapping, and not put since */
	struct weft_list directory_link, base_link;
	uint64_t marked_at; /* directory.c */
	/* disk.c */
	enum cache_disk_state disk_state;
	struct weft_list disk_link;
	uint64_t changed_at;
	/* disk_read.c */
	enum cache_integrity integrity;
	struct weft_list integrity_link;
	struct blob_load *load; /* NULL unless one is running */
	uint64_t loaded_at;     /* when the last one ended, on the holder's logical clock */
	uint64_t no_memory_at;  /* when LOAD_INTO_MEMORY last found no room */
	int load_status;
	unsigned int resident_pins; /* that keep it in memory */
};

/* A client's mapping of a blob, or a cache_ref. */
struct cache_hold {
	struct weft_hash_node node;
	struct weft_list client_link, blob_link, recall_link;
	struct cache_client *client; /* NULL for a cache_ref */
	struct cache_blob *blob;     /* NULL once that is removed */
	struct cache_file *file;
	uint64_t tag, size_bytes;
	uint64_t kept_at, busy_at; /* on the holder's logical clock */
};

struct cache_client {
	struct weft_list link, requests, holds, output;
	struct weft_cache_holder *holder;
	struct cache_user *user;
	struct weft_fd_watch watch;
	pid_t pid;
	unsigned int request_count, hold_count, output_count, output_fds;
	uint64_t held_bytes;
	bool unresponsive;
};

/* Something that the worker runs again after weft__holder_wake. */
struct cache_task {
	struct weft_list link;
	uint64_t started_at; /* on the holder's logical clock */
	void (*run)(struct cache_task *task);
};

struct weft_cache_name_call {
	struct weft_cache_name value;
	unsigned int conflicts;
	bool changed; /* while the backend was reading it */
};

struct cache_request {
	struct cache_task task;
	struct weft_list client_link; /* or in the holder's orphans */
	struct weft_list kind_link;   /* in its offers or watches */
	struct weft_cache_holder *holder;
	struct cache_client *client; /* NULL once cancelled */
	struct cache_header header, reply;
	int fd, reply_fd; /* owned; borrowed */
	unsigned int step;
	bool is_applied; /* an unpin or removal that now waits for the disk */
	enum { CACHE_IDLE, CACHE_IN_JOB, CACHE_IN_BACKEND, CACHE_IN_REMOTE, CACHE_RESERVED } state;
	int status; /* of what it waited for */
	char *error;
	struct cache_file *file;
	struct cache_file *outgrown; /* a reservation in memory that is being copied to a disk file */
	off_t copied_bytes;
	bool was_pinned, was_resident; /* before a pin in memory, for undoing it */
	FILE *listing;
	struct cache_remote_request remote;
	struct cache_ref *fetched; /* keeps the blob from eviction until the get has its own hold */
	struct weft_cache_name_call call;
	struct weft_timer progress_timer; /* set while the disk works for it */
	uint64_t progress_ns, majority_deadline_ns;
	size_t len_bytes;
	char payload[]; /* followed by a zero */
};

struct cache_listener {
	struct weft_fd_watch watch; /* fd is -1 while it does not listen */
	struct weft__local_name name;
};

struct weft_cache_holder {
	struct weft_worker *worker;
	struct job_pool background;
	struct weft_cache_stats stats;
	uint64_t disk_bytes, reused_bytes, run_copied_bytes; /* see struct weft_cache_storage_stats */
	uint64_t disk_only_bytes, loaded_bytes;
	uint64_t resident_bytes; /* of blobs that are pinned in memory */
	uint64_t full_at,
		full_until_ns; /* evict.c: when mappings last filled the memory, and how long that is assumed */
	struct cache_transfer_stats transfer_stats;
	struct weft_sampler sampler;
	struct weft_metric *metrics[sizeof(struct weft__cache_metrics) / sizeof(uint64_t)];
	char member[65]; /* their label */
	uint64_t clock, files_max, blobs_max, clients_max;
	struct weft_list users, clients, tasks, orphans, offers, watches, recalls, sparse_slabs, directories, bases;
	struct weft_work_item wake;
	struct weft_timer recall_timer, listen_timer;
	struct weft_timer join_timer;     /* set while requests for other hosts wait */
	struct weft_timer removals_timer; /* set while requests wait for the removals that this host has missed */
	struct weft_timer retry_timer;    /* runs the requests again that wait for on_plain_pins or a majority */
	bool needs_removals, knows_removals;
	bool expects_cluster;
	struct weft_hash_table blobs, holds, names;
	struct s3fifo fifo;
	struct cache_rendezvous rendezvous;
	struct cache_listener listeners[2]; /* the member's and the default socket */
	struct weft_cache_name_backend backend;
	void *backend_user;
	weft_authorize_fn *authorize; /* may be NULL */
	void *authorize_user;
	size_t plain_pin_count;                          /* including the keeps for other hosts */
	bool (*on_plain_pins)(size_t count, void *user); /* may be NULL */
	void *plain_pins_user;
	void (*on_newer_format)(void *user); /* may be NULL */
	void *newer_format_user;
	uint64_t name_version;
	const struct cache_remote_ops *remote;
	void *remote_user;
	struct cache_disk *disk; /* NULL without a directory on disk */
	struct weft_list keeps, removals;
	struct weft_list regions;
	struct weft_timer region_timer;
	bool has_warned_of_copies[2]; /* for sending, for receiving */
};

/* holder.c */
/* NULL without memory. */
struct cache_user *weft__holder_user(struct weft_cache_holder *holder, uint32_t uid);
bool weft__holder_is_admin(const struct weft_cache_holder *holder, uint32_t uid);
void weft__holder_wait(struct weft_cache_holder *holder, struct cache_task *task);
void weft__holder_wake(struct weft_cache_holder *holder);
int weft__holder_no_memory(void);

/* metrics.c */
bool weft__holder_sample(void *user);

/* listener.c */
int weft__listeners_open(struct weft_cache_holder *holder);
void weft__listeners_close(struct weft_cache_holder *holder);

/* connection.c */
/* Takes fd. */
void weft__connection_accept(struct weft_cache_holder *holder, int fd);
void weft__connection_close(struct cache_client *client);
/* Queues what the socket does not take. A client that cannot be served is closed in a later turn. Borrows fd. */
void weft__connection_send(struct cache_client *client, const struct cache_header *header, const void *payload,
			   size_t len_bytes, int fd);

/* request.c */
/* Takes the request, whose header, fd and payload are set. */
void weft__cache_request_start(struct cache_client *client, struct cache_request *request);
struct cache_request *weft__cache_request_find(struct cache_client *client, uint64_t tag);
/* Ends it without a reply. */
void weft__cache_request_cancel(struct cache_request *request);
/* What it waited for has ended. Its handler runs again in a later turn, unless status is an error, which is the reply. */
void weft__cache_request_resume(struct cache_request *request, int status);
void weft__cache_request_reply(struct cache_request *request, const void *payload, size_t len_bytes, int fd);

/*
 * Handlers, in put.c, get.c, inspect.c and names.c. Each returns 0 to send request->reply, an error, -WEFT_EAGAIN to run again
 * after the next wake-up, CACHE_PENDING to wait for weft__cache_request_resume, or CACHE_REPLIED.
 */
#define CACHE_REPLIED 2
typedef int cache_handler_fn(struct cache_request *request);
cache_handler_fn weft__handle_put, weft__handle_reserve, weft__handle_grow, weft__handle_seal, weft__handle_offer;
cache_handler_fn weft__handle_get, weft__handle_pin, weft__handle_remove, weft__handle_broadcast;
cache_handler_fn weft__handle_sync, weft__handle_copies;
cache_handler_fn weft__handle_list, weft__handle_stats, weft__handle_name_list;
cache_handler_fn weft__handle_name_get, weft__handle_name_set, weft__handle_name_watch;
/* Whether the client, which may have gone, may use the name as its request would. -WEFT_EACCES. */
int weft__name_authorize(const struct cache_request *request, const char *name);
/* The same for a new request, unless it is about names. */
int weft__cache_request_authorize(const struct cache_request *request);
/* An id gives access to a shared blob, so only a user who may resolve every name is shown those of other users. */
bool weft__cache_may_list_all(const struct cache_request *request);
/* Tells the client how far the load or seal of a disk file is, until that ends. */
void weft__request_report_disk(struct cache_request *request);
weft_timer_fn weft__request_on_progress_timer;
/* Whether an earlier offer of the request's blob is being verified. */
bool weft__offer_is_pending(const struct cache_request *request);

/* name_table.c: the default backend; its user is the holder */
extern const struct weft_cache_name_backend weft__name_table;
void weft__name_table_fini(struct weft_cache_holder *holder);

/* file.c. The caller has made room. */
uint64_t weft__file_cost(uint64_t size_bytes);
/* A file without a descriptor or a charge. Gives a reference, or NULL without memory. */
struct cache_file *weft__file_new(struct weft_cache_holder *holder, struct cache_user *user);
/* Where its jobs run. */
struct job_pool *weft__file_pool(const struct cache_file *file);
/* A reservation with no memory yet. Gives a reference. */
int weft__file_create(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
		      struct cache_file **out);
/* The same, allocated, and writable only through file->writable. */
int weft__file_create_small(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
			    struct cache_file **out);
/* Checks that a client's descriptor is an immutable memfd. */
int weft__file_check(int fd, uint64_t *size_bytes, uint64_t *inode);
/* A reservation for such a descriptor, which it borrows. */
int weft__file_adopt(struct weft_cache_holder *holder, struct cache_user *user, int fd, uint64_t size_bytes,
		     struct cache_file **out);
/* Sets the size that jobs will give it, and charges a user for that. */
void weft__file_charge(struct cache_file *file, struct cache_user *user, uint64_t size_bytes);
void weft__file_use(struct cache_file *file);
void weft__file_unref(struct cache_file *file);
/* Runs one of the steps below as the file's job. The caller keeps a reference until done. */
void weft__file_submit(struct cache_file *file, int (*step)(struct pool_job *job),
		       void (*done)(struct pool_job *job, int status), void *user);
int weft__file_seal_step(struct pool_job *job);
/* Seals the file if necessary, and sets its digests and id. */
int weft__file_hash_step(struct pool_job *job);

/* memory.c */
/* Gives the file its size and its pages. Leaves it mapped if keep_writable is set. */
int weft__file_allocate_step(struct pool_job *job);

/* region.c */
weft_timer_fn weft__regions_expire;
/* Closes the file's regions as they fall idle, and calls done, perhaps at once. None opens until on_unregistered is cleared. */
void weft__regions_drain(struct cache_file *file, void (*done)(struct cache_file *file));
/* For a file without references: the first on the worker, and then the second on any thread. */
void weft__regions_detach(struct cache_file *file);
void weft__regions_free(struct cache_file *file);

/* slab.c */
uint64_t weft__slab_footprint(uint64_t size_bytes);
/* The memory that storing a small blob would add. */
uint64_t weft__slab_cost(const struct cache_user *user, bool shared, size_t len_bytes);
/* Copies a small blob into a slab. Gives a reference. Results as for weft__make_room. */
int weft__slab_store(struct weft_cache_holder *holder, struct cache_task *task, struct cache_user *user, bool shared,
		     const void *data, size_t len_bytes, struct cache_file **file, uint64_t *offset);
/* Moves a blob to a file of its own. Results as for weft__make_room. */
int weft__slab_unpack(struct cache_task *task, struct cache_blob *blob);
/* Moves the blobs of a slab without holds to a smaller one. */
void weft__slab_compact(struct cache_file *slab);
/* Appends no more to it. */
void weft__slab_close(struct cache_file *slab);
/* Gives a shared slab to other users no more: the bytes of a blob that leaves it stay there, and may be withdrawn. */
void weft__slab_unshare(struct cache_file *file);
/* Notes the file for compaction if it is a slab with much dead space. */
void weft__slab_review(struct cache_file *file);

/* blob.c */
struct cache_blob *weft__blob_find(struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* The same if uid may read it; else NULL with -WEFT_ENOENT's message. */
struct cache_blob *weft__blob_find_readable(struct weft_cache_holder *holder, const struct weft_blob_id *id,
					    uint32_t uid);
/* The same, unless it is damaged. */
struct cache_blob *weft__blob_find_intact(struct weft_cache_holder *holder, const struct weft_blob_id *id,
					  uint32_t uid);
struct cache_owner *weft__blob_owner(const struct cache_blob *blob, uint32_t uid);
/*
 * The owner through whom uid may read it: uid itself, else one who shares it; or NULL. A fetched or recovered copy takes this
 * owner's permissions, so that one user's sharing never becomes another's.
 */
const struct cache_owner *weft__blob_grantor(const struct cache_blob *blob, uint32_t uid);
bool weft__blob_is_shared(const struct cache_blob *blob);
/* Makes the content at offset a blob, unless it is one already, and adds the owner. Takes its own reference to file. */
int weft__blob_add(struct cache_file *file, uint64_t offset, uint64_t size_bytes, const struct weft_blob_id *id,
		   struct cache_owner owner, struct cache_blob **out);
/* Adds an owner, or adds to an owner's flags. */
int weft__blob_own(struct cache_blob *blob, struct cache_owner owner);
void weft__blob_unpin(struct cache_blob *blob, struct cache_owner *owner);
int weft__blob_pin_indirectly(struct cache_blob *blob, struct cache_user *user);
void weft__blob_unpin_indirectly(struct cache_blob *blob, struct cache_owner *owner);
/* The blob goes with its last owner. */
void weft__blob_disown(struct cache_blob *blob, struct cache_owner *owner);
void weft__blob_move(struct cache_blob *blob, struct cache_file *file, uint64_t offset);
void weft__blob_remove(struct cache_blob *blob, bool evicted);

/* directory.c. A blob that is not a directory has no parts. */
bool weft__parts_are_present(const struct cache_blob *directory, uint32_t uid);
/* All or none. -WEFT_ENOENT, -WEFT_EQUOTA, -WEFT_ENOMEM. */
int weft__parts_pin(const struct cache_blob *directory, struct cache_user *user);
void weft__parts_unpin(const struct cache_blob *directory, uint32_t uid);
/* Whether all parts that are on this host pass the test. */
bool weft__parts_all(const struct cache_blob *directory, bool (*test)(const struct cache_blob *part));
/* Visits the blob, and then its parts on this host. A result other than 0 ends that, and is returned. */
int weft__blob_visit(struct cache_blob *blob, int (*visit)(struct cache_blob *blob, void *user), void *user);
/* Withdraws uid from the parts that it has no other use for. */
void weft__parts_disown(const struct cache_blob *directory, uint32_t uid);

/* disk.c. All but the first do nothing without a directory. */
/* weft__disk_stop and weft__disk_close are due after an error too. */
int weft__disk_open(struct weft_cache_holder *holder, const struct weft_cache_holder_opts *opts);
/* A pin, or an owner of a pinned blob, has come or gone. */
void weft__disk_changed(struct cache_blob *blob, bool is_withdrawal);
/* Forgets a blob that is on disk but could not be loaded. Returns whether there was one. */
bool weft__disk_drop_unloaded(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/* 0 once a restart cannot undo the unpins and removals of that blob. -WEFT_EAGAIN until a wake-up; -WEFT_EIO. */
int weft__disk_await_withdrawals(const struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* Finishes saving, and ignores further changes. */
void weft__disk_stop(struct weft_cache_holder *holder);
/* After the holder's background threads have ended. */
void weft__disk_close(struct weft_cache_holder *holder);

/* resident.c */
/* For an owner who pins the blob. It does not load the blob. -WEFT_EQUOTA. */
int weft__resident_set(struct cache_blob *blob, struct cache_owner *owner, bool is_resident);
cache_handler_fn weft__handle_pin_in_memory;

/* keep.c */
/* Ends the keeps of a blob that its owner may end: those for other hosts, and perhaps those of superseded versions. */
void weft__keeps_withdraw(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			  bool with_superseded);

/* remove.c */
void weft__removals_init(struct weft_cache_holder *holder);
/* As weft_cache_remove, without the wait for the disk. -WEFT_EAGAIN until a wake-up. */
int weft__remove_here(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/* Whether the cluster removed it while this host was away. Neither the disk nor a client's mapping may restore it then. */
bool weft__removal_is_recorded(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/* Whether a get should wait, because a recorded removal may be about to take the blob. */
bool weft__removal_is_pending(const struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* At the end of the load. */
void weft__removals_apply(struct weft_cache_holder *holder);
void weft__removals_close(struct weft_cache_holder *holder);

/* hold.c */
int weft__hold_open(struct cache_client *client, uint64_t tag, struct cache_blob *blob);
struct cache_hold *weft__hold_find(struct cache_client *client, uint64_t tag);
void weft__hold_close(struct cache_hold *hold);
/* Asks the client to give it back. */
void weft__hold_recall(struct cache_hold *hold, bool stale);
void weft__hold_answered(struct cache_hold *hold, const struct cache_header *answer);
weft_timer_fn weft__recalls_expire;
int weft__ref_open(struct cache_blob *blob, struct cache_ref **out);

/* evict.c */
/* Evicts until the user can be charged for one more file. -WEFT_EAGAIN: wait for a wake-up. -WEFT_ENOSPC, -WEFT_EQUOTA. */
int weft__make_room(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
		    uint64_t size_bytes);
/*
 * The same for a blob that is on disk already. It leaves room for the disk's buffers, raises no problem, and does not ask again for
 * mappings that were just busy.
 */
int weft__try_make_room(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
			uint64_t size_bytes);
/* Whether that would evict nothing. */
bool weft__has_room(const struct weft_cache_holder *holder, const struct cache_user *user, uint64_t size_bytes);
/*
 * Like weft__try_make_room for a new blob, but if memory has none, it makes room for disk_bytes on disk and returns CACHE_ON_DISK.
 * overflows says that the blob is a part of a directory that exceeds the budget.
 */
#define CACHE_ON_DISK 3
int weft__make_room_anywhere(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
			     uint64_t size_bytes, uint64_t disk_bytes, bool overflows);
/* Whether a hold has been found in use since that time of the logical clock. */
bool weft__blob_is_busy(const struct cache_blob *blob, uint64_t since);
void weft__blob_recall(struct cache_blob *blob, bool stale);
/* The memory that pins take, and that no eviction can free. */
uint64_t weft__pinned_memory(const struct weft_cache_holder *holder);

#endif
