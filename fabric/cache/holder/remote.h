/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the holder offers to the code that moves blobs between hosts, and what it asks of that code.
 *
 * Everything runs on the holder's worker. The holder never calls back from inside one of these functions. A negative status,
 * in either direction, comes with weft_last_error.
 */
#ifndef CACHE_HOLDER_REMOTE_H
#define CACHE_HOLDER_REMOTE_H

#include "common/protocol.h"

#include <weft/cache_holder.h>
#include <weft/region.h>

/* Who owns a blob, and whether other users may read it. */
struct cache_access {
	uint32_t owner;
	bool shared;
	bool is_part; /* a fetched copy goes with the last directory that lists it */
};

/* ---- requests of local clients ---- */

/* A get that missed, a broadcast, a removal or a count of copies. The holder owns it; it is valid until it is done or cancelled. */
struct cache_remote_request {
	struct weft_blob_id id;
	uint32_t uid;        /* who asks */
	const char *members; /* broadcast: names separated by commas, unchecked; "" for all. Count of copies: the pin */
	bool pin;            /* broadcast */
	enum cache_type type;
	struct weft_cache_copies *copies; /* count of copies: the result */
	bool with_parts;                  /* get: if it is a directory */
	bool is_part;                     /* get: only a directory wants it */
	bool is_from_light_client;        /* get: its connection has few requests */
	void *user;                       /* the remote's */
};

struct cache_remote_ops {
	/* Called for each get that misses, so several may ask for one blob. After success the holder looks again. */
	void (*fetch)(void *user, struct cache_remote_request *request);
	/* The blob need not be on this host. */
	void (*broadcast)(void *user, struct cache_remote_request *request);
	/* This host has removed its own copy. */
	void (*remove)(void *user, struct cache_remote_request *request);
	void (*count_copies)(void *user, struct cache_remote_request *request);
	/* Counts the hosts that predate 0.3 and those of unknown version, and asks the latter. */
	void (*count_older)(void *user, uint64_t *older_count, uint64_t *unknown_count);
	/* The client has gone or given up. Forget the request, and do not call done. */
	void (*cancel)(void *user, struct cache_remote_request *request);
	/* weft__region_acquire may succeed now, or a read from disk has ended. Must not call the holder. */
	void (*resume)(void *user);
	/* weft__holder_has_unconfirmed_puts is true. Must not call the holder. */
	void (*check_removals)(void *user);
	/* A blob has become available here, or no longer is. May be NULL. Must not call the holder. */
	void (*changed)(void *user, const struct weft_blob_id *id, bool present);
};

/* Keeps ops. Before setting NULL, end all requests and release all references and partial blobs. */
void weft__holder_set_remote(struct weft_cache_holder *holder, const struct cache_remote_ops *ops, void *user);
/* Whether the directory on disk may have blobs that the holder lacks: it is still being read, or they could not be restored. */
bool weft__holder_has_unloaded(const struct weft_cache_holder *holder);
/* Another member is known: ends the wait of join_timeout_ns. */
void weft__holder_joined(struct weft_cache_holder *holder);
struct weft_worker *weft__holder_worker(const struct weft_cache_holder *holder);
/* For adding to served_bytes and transfer_copied_bytes. The holder counts the rest. */
struct weft_cache_stats *weft__holder_stats(struct weft_cache_holder *holder);
struct cache_transfer_stats *weft__holder_transfer_stats(struct weft_cache_holder *holder);

#define REMOTE_WAIT_BYTES 512

/* Limits the rate of reports. */
bool weft__remote_request_wants_progress(const struct cache_remote_request *request);
/* If the client's deadline passes, its error is "timed out " and the last `waiting`. */
void weft__remote_request_progress(struct cache_remote_request *request, uint64_t done_bytes, uint64_t total_bytes,
				   const char *waiting);
/* May be called from inside fetch or broadcast. host_count is a broadcast's result. */
void weft__remote_request_done(struct cache_remote_request *request, int status, uint64_t host_count);

/* ---- reading ---- */

/* A blob's content. While it is referenced, it is not evicted and all of this stays valid. */
struct cache_ref {
	struct weft_blob_id id;
	uint64_t size_bytes;
	const uint8_t *data;
	const struct cache_digest *digests; /* one per chunk */
	struct cache_access access;
	struct cache_file *file; /* the holder's */
	bool is_on_disk; /* data is then only the list of a directory's parts, or NULL: see weft__chunk_read_start */
};

/* -WEFT_ENOENT if there is no complete blob that uid may read; -WEFT_EAGAIN until its file is verified; -WEFT_ENOMEM. */
int weft__holder_acquire(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			 struct cache_ref **out);
void weft__holder_release(struct cache_ref *ref);
/* Keeps a referenced blob's data mapped, even past the holder's close. Any thread may release it. */
struct cache_file *weft__mapping_retain(const struct cache_ref *ref);
void weft__mapping_release(struct cache_file *file);

struct chunk_read;

/* Reads and verifies a chunk of a complete or partial blob on disk; resume follows. -WEFT_ENOMEM. */
int weft__chunk_read_start(const struct cache_ref *blob, uint64_t index, struct chunk_read **out);
/* Gives the chunk as the data of a borrowed reference. -WEFT_EAGAIN, -WEFT_EIO. */
int weft__chunk_read_result(const struct chunk_read *chunk, const struct cache_ref **out);
void weft__chunk_read_close(struct chunk_read *chunk);
/* How many chunks one transfer to or from the disk may have in buffers. */
unsigned int weft__holder_disk_window(const struct weft_cache_holder *holder);
/* Whether the open chunk reads leave a buffer for another. */
bool weft__holder_has_read_buffer(const struct weft_cache_holder *holder);
/* For how many parts of a directory of that size there are buffers. */
unsigned int weft__holder_parallel_parts(const struct weft_cache_holder *holder, uint64_t total_bytes);
/* Gives the pinned blobs whose files are damaged in turn, each with a user who pins it. False if there is none. */
bool weft__holder_next_damaged(struct weft_cache_holder *holder, struct weft_blob_id *id, uint32_t *uid);
bool weft__holder_is_damaged(struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* Gives the plain pins that wait for their whole blob in turn. False if there is none. */
bool weft__holder_next_lost_pin(struct weft_cache_holder *holder, struct weft_blob_id *id, uint32_t *uid);
/* Whether the next one has not had a turn yet. */
bool weft__holder_has_untried_lost_pin(const struct weft_cache_holder *holder);
bool weft__holder_has_lost_pin(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/* For such a pin, once its blob is here. -WEFT_ENOENT, -WEFT_EQUOTA, -WEFT_ENOMEM. */
int weft__holder_restore_lost_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);

/* As weft_cache_pin by that user. */
int weft__holder_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid, bool pinned);
/* The same for a pin from before this host's restart, which a recorded removal does not spare. */
int weft__holder_take_back_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/*
 * Removes that user's copy, if any, so it may be repeated. Returns 1 if there was one, or 0. -WEFT_EBUSY, -WEFT_EIO; -WEFT_EAGAIN
 * until the disk has loaded the blob, and then until it has dropped it.
 */
int weft__holder_remove_own(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/*
 * The same for a removal that this host has missed; 0 once it is applied. It was recorded by latest_ns, so a later put or pin is
 * spared. Returns 1 if an earlier one makes the exact time necessary.
 */
int weft__holder_apply_removal(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			       uint64_t latest_ns, bool is_exact);
/* Whether the directory on disk must keep the time of a put or pin, because that may follow a removal for this host. */
bool weft__holder_has_unconfirmed_puts(const struct weft_cache_holder *holder);
/* No removal was recorded for this host at some time from before_ns on, so earlier puts precede all that it has yet to apply. */
void weft__holder_confirm_puts(struct weft_cache_holder *holder, uint64_t before_ns);
/* All removals that this host has missed have been passed to it, so the directory on disk can be loaded. */
void weft__holder_removals_known(struct weft_cache_holder *holder);
/* Sets the option needs_removals. */
void weft__holder_require_removals(struct weft_cache_holder *holder);
/* For a blob that may have been removed while this host was away: -WEFT_EAGAIN at first, and later -WEFT_EUNREACHABLE. */
int weft__holder_check_not_removed(struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* Adds `change` to the number of plain pins. Returns false while on_plain_pins is recording them. */
bool weft__holder_count_plain_pins(struct weft_cache_holder *holder, int change);

/* Whether uid may read the blob and, if it is a directory, all its parts. */
bool weft__holder_has_whole(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);

/* A pin that this host holds for the cluster. */
struct cache_keep {
	struct weft_list link;
	struct weft_blob_id id;
	uint32_t uid;
	enum {
		KEEP_FOR_PIN,  /* key: the hash of a cluster-wide pin's label, or 0 after an index of version 1 */
		KEEP_FOR_HOST, /* key: the member whose plain pin it is. An unpin or removal on this host ends it */
	} kind;
	uint64_t key;
	bool is_superseded; /* the pin wants another version, so a removal from all hosts ends it */
};

#define KEEP_OF(at) WEFT_CONTAINER_OF(at, struct cache_keep, link)

/* Oldest first. Clients' requests can end keeps, so keep no pointer across turns. */
const struct weft_list *weft__holder_keeps(const struct weft_cache_holder *holder);
struct cache_keep *weft__holder_find_keep(const struct weft_cache_holder *holder, const struct cache_keep *wanted);
/* Adds a copy of wanted, unless there is one. -WEFT_ENOENT, -WEFT_EQUOTA, -WEFT_ENOMEM. */
int weft__holder_keep(struct weft_cache_holder *holder, const struct cache_keep *wanted);
void weft__holder_unkeep(struct weft_cache_holder *holder, struct cache_keep *keep);

enum cache_durability {
	DURABLE_IN_MEMORY, /* the holder has no directory on disk */
	DURABLE_SOON,
	DURABLE_FAILED, /* it cannot be written at present */
	DURABLE_ON_DISK,
};

/* Of a blob that is pinned or kept, with its parts. */
enum cache_durability weft__holder_durability(struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* The same, for an answer that others rely on. Without inotify it looks for the files, which may block. */
enum cache_durability weft__holder_check_durability(struct weft_cache_holder *holder, const struct weft_blob_id *id);
/* Whether this plain pin was loaded from disk after the start, even if it has ended since. */
bool weft__holder_has_restored(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);
/* Whether it is loading its directory on disk, and that has this blob for uid. NULL stands for any blob. */
bool weft__holder_is_loading(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid);

struct cache_ownership {
	struct weft_blob_id id;
	uint32_t uid;
	bool is_pinned; /* itself, not as a part of a directory */
	bool is_directory;
	bool is_kept;
	bool is_saved; /* in the directory on disk */
};

typedef void cache_owner_fn(const struct cache_ownership *owned, void *user);
/* Visits each owner of each blob, and returns their number. visit may be NULL, and must not call the holder. */
size_t weft__holder_owners(const struct weft_cache_holder *holder, cache_owner_fn *visit, void *user);

/* ---- RDMA ---- */

struct cache_region;

/*
 * Registers a chunk of a complete or partial blob with the node's NICs. Keep the blob until the release. Gives NULL if the chunk
 * has to be copied: node is NULL, the chunk is short, or a NIC refuses. -WEFT_EAGAIN until resume.
 */
int weft__region_acquire(struct weft_node *node, const struct cache_ref *blob, uint64_t index, bool is_for_receiving,
			 struct cache_region **out);
/* Both take NULL. The second sets *region to NULL. */
struct weft_region *weft__region_handle(const struct cache_region *region);
void weft__region_release(struct cache_region **region);

/* ---- writing ---- */

/* A blob that is filled chunk by chunk. Clients see nothing of it until all chunks are verified. */
struct cache_partial;

/* Each may close the partial blob. */
struct cache_partial_ops {
	/* The first chunk_count chunks have memory. Repeated as chunks arrive. Or -WEFT_ENOSPC, -WEFT_EQUOTA, -WEFT_ENOMEM. */
	void (*ready)(void *user, int status, uint64_t chunk_count);
	/* A chunk that is not valid may be written and verified again. */
	void (*verified)(void *user, uint64_t index, bool valid);
	/* Follows the last valid chunk, or ready if there are no chunks: the blob is sealed and visible. */
	void (*complete)(void *user, int status);
};

/* Copies digests, keeps ops. -WEFT_EPROTO if size and digests do not make the id; -WEFT_ENOMEM. */
int weft__partial_open(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint64_t size_bytes,
		       const struct cache_digest *digests, struct cache_access access,
		       const struct cache_partial_ops *ops, void *user, struct cache_partial **out);
/* Straight after the open: allocates on that NUMA node if the pool has CPUs there, or with -1 on any. */
void weft__partial_prefer_node(struct cache_partial *partial, int numa_node);
/* Straight after the open: the size of the directory that is being fetched with it, or 0. */
void weft__partial_set_directory_size(struct cache_partial *partial, uint64_t size_bytes);
/* Where to write a chunk. NULL until it is ready, and while it is being verified or is valid: do not write to it then. */
void *weft__partial_chunk(struct cache_partial *partial, uint64_t index);
/* After ready: takes the blob that uid may read and that has the most chunks in common, at the same positions, as the base. */
void weft__partial_find_base(struct cache_partial *partial, uint32_t uid);
/* Such a chunk need not be written: verifying it copies it from the base. */
bool weft__partial_is_in_base(const struct cache_partial *partial, uint64_t index);
/* Hashes a written chunk in the thread pool; verified follows. */
void weft__partial_verify(struct cache_partial *partial, uint64_t index);
/* Other hosts wait for the chunks, so their verification does not wait for a full batch. */
void weft__partial_expect_forwarding(struct cache_partial *partial);
bool weft__partial_has(const struct cache_partial *partial, uint64_t index);
/* For serving valid chunks. Its data is set from ready on, and stays valid until close, also after complete. Borrowed. */
const struct cache_ref *weft__partial_ref(const struct cache_partial *partial);
/* Required in every case. Discards an incomplete blob; a complete one can be evicted from now on. No callback follows. */
void weft__partial_close(struct cache_partial *partial);

/* Whether the access rules let that member broadcast to this host, or else fetch from it. 0 or -WEFT_EACCES. */
int weft__holder_authorize_member(const struct weft_cache_holder *holder, const char *member, bool is_broadcast);
/* A member names the user itself, so it needs write on all names. */
bool weft__holder_member_may_remove(const struct weft_cache_holder *holder, const char *member);

#endif
