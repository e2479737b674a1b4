/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shared binary cache: immutable blobs, stored once per host and mapped by every process that reads them. Link with
 * -lweft-cache.
 *
 * A blob is known by an id that is computed from its content. The host's holder (weftd, or `weft cache serve`) keeps the blobs.
 * A connection has one thread of its own, which unmaps idle blobs when the holder needs their memory, and reconnects to a
 * restarted holder and gives it the blobs that this process has mapped.
 *
 * Deadlines are times of weft_clock_real, or WEFT_NEVER. A call that takes one waits for a holder if there is none, and can fail
 * with -WEFT_ETIMEDOUT, -WEFT_ENOMEM and -WEFT_EFORK (a forked child may only read the blobs it inherits). A change fails with
 * -WEFT_EPEERRESET if the holder exits before it answers.
 */
#ifndef WEFT_CACHE_H
#define WEFT_CACHE_H

#include <weft/clock.h>
#include <weft/errors.h>

WEFT_BEGIN_DECLS

#define WEFT_BLOB_CHUNK_BYTES (UINT64_C(1) << 20)
#define WEFT_BLOB_ID_TEXT_BYTES 65 /* with the terminating zero */
#define WEFT_CACHE_NAME_MAX 200

/* The SHA-256 of the blob's size (8 bytes, little-endian) followed by the SHA-256 of each 1 MiB chunk. */
struct weft_blob_id {
	uint8_t bytes[32];
};

/* Computes the id that the data would have. Borrows data. Errors: -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_blob_id_compute(const void *data, uint64_t size_bytes, struct weft_blob_id *out);
/* Writes 64 hexadecimal digits and returns text. Thread: any. */
WEFT_API char *weft_blob_id_format(const struct weft_blob_id *id, char text[WEFT_BLOB_ID_TEXT_BYTES]);
/* Reads 64 hexadecimal digits. Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_blob_id_parse(const char *text, struct weft_blob_id *out);

/* ---- connections ---- */

struct weft_cache;

struct weft_cache_opts {
	size_t size;
	const char *cluster;          /* default $WEFT_CLUSTER, else "weft" */
	const char *member;           /* the holder of this member; default: the host's default holder */
	const char *runtime_dir;      /* default $WEFT_RUNTIME_DIR, else abstract sockets */
	const uint32_t *allowed_uids; /* other users who may run the holder; default $WEFT_ALLOWED_UIDS */
	unsigned int allowed_uid_count;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_opts_init(struct weft_cache_opts *opts, size_t size);
/*
 * Connects to the holder; opts may be NULL. Copies its arguments. The caller owns the result.
 * Errors: -WEFT_ECONNREFUSED (none runs), -WEFT_EACCES, -WEFT_EVERSION, -WEFT_EBUSY (too many connections),
 * -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_cache_open(const struct weft_cache_opts *opts, uint64_t deadline_ns, struct weft_cache **out);
/* Closes the connection, unmaps all its blobs and sets *cache to NULL. Seal or abort its writers first. Thread: any,
 * when no other call is running. */
WEFT_API void weft_cache_close(struct weft_cache **cache);

/* Reports progress on the calling thread. total_bytes is 0 if it is not known. */
typedef void weft_cache_progress_fn(uint64_t done_bytes, uint64_t total_bytes, void *user);

/* ---- writing ---- */

#define WEFT_CACHE_NUMA_ANY (-1)
#define WEFT_CACHE_NUMA_INTERLEAVE (-2)

/* path is relative to the directory. Borrows its arguments, and runs on the calling thread. */
typedef void weft_cache_link_fn(const char *path, const char *target, void *user);

struct weft_cache_put_opts {
	size_t size;
	bool shared;   /* every user who may connect can read it; default: only this user */
	bool pin;      /* as weft_cache_pin, with no window for an eviction */
	int numa_node; /* a node, or WEFT_CACHE_NUMA_...; default ANY. Content that is already stored is not moved */
	weft_cache_progress_fn *on_progress; /* may be NULL */
	void *user;
	/* For a directory's symbolic links that are absolute or lead out of it. By default they are stored as links, and logged */
	weft_cache_link_fn *on_outside_link; /* called instead of logging */
	bool follow_links;                   /* store their targets instead, except those that do not exist */
	/* Leave out the holes of a directory's sparse files, unless a host is older than 0.3, and keep its hard links if
	 * copies would add half to its size. Either changes the id. Libraries before 0.3 cannot open a directory with holes */
	bool compact;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_put_opts_init(struct weft_cache_put_opts *opts, size_t size);
/*
 * Stores a copy of the data; opts may be NULL. Errors: -WEFT_ENOSPC (the cache is full) and -WEFT_EQUOTA (this user's
 * share is), both with a message that says who holds the memory; -WEFT_ENOMEM (the holder's host or cgroup has no
 * memory left); -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_cache_put(struct weft_cache *cache, const void *data, uint64_t size_bytes,
			    const struct weft_cache_put_opts *opts, uint64_t deadline_ns, struct weft_blob_id *out);
/* Stores what can be read from a file, pipe or socket, to its end. Borrows fd. Errors: as above, those of read, and
 * -WEFT_EIO if a regular file changes meanwhile. Thread: any. */
WEFT_API int weft_cache_put_fd(struct weft_cache *cache, int fd, const struct weft_cache_put_opts *opts,
			       uint64_t deadline_ns, struct weft_blob_id *out);

struct weft_blob_writer;

/*
 * Allocates zeroed memory in the cache, to be filled in place. Nobody can read it until it is sealed. Gives a writer. Errors as
 * for weft_cache_put. Thread: any.
 */
WEFT_API int weft_cache_reserve(struct weft_cache *cache, uint64_t size_bytes, const struct weft_cache_put_opts *opts,
				uint64_t deadline_ns, struct weft_blob_writer **out);
/* Returns the memory to fill. The result is borrowed until the writer is sealed or aborted. Thread: any. */
WEFT_API void *weft_blob_writer_data(const struct weft_blob_writer *writer);
/*
 * Makes a blob of the first size_bytes. Takes the writer, also on failure, and sets it to NULL. Errors: -WEFT_EINVAL
 * (more than was reserved), -WEFT_EBUSY (the memory is still mapped for writing, or I/O into it is in flight).
 * Thread: any.
 */
WEFT_API int weft_blob_writer_seal(struct weft_blob_writer **writer, uint64_t size_bytes, uint64_t deadline_ns,
				   struct weft_blob_id *out);
/* Frees the memory. Takes the writer, which may be NULL, and sets it to NULL. Thread: any. */
WEFT_API void weft_blob_writer_abort(struct weft_blob_writer **writer);

/* ---- reading ---- */

/* A mapped blob. It stays valid until it is released, whatever happens to the holder. */
struct weft_blob {
	const void *data; /* read-only, aligned to 64 bytes */
	uint64_t size_bytes;
	struct weft_blob_id id;
};

struct weft_cache_get_opts {
	size_t size;
	bool local_only;                     /* do not fetch from other hosts */
	bool as_file;                        /* weft_blob_fd is needed */
	weft_cache_progress_fn *on_progress; /* of a fetch, or a load from disk; may be NULL */
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_get_opts_init(struct weft_cache_get_opts *opts, size_t size);
/*
 * Maps a blob, after fetching it if only other hosts have it; opts may be NULL. Gives a reference. Getting a blob that
 * is still mapped takes no lock and no system call. Errors: -WEFT_ENOENT (there is none that this user may read); for a
 * fetch, the errors of weft_cache_put. Thread: any.
 */
WEFT_API int weft_cache_get(struct weft_cache *cache, const struct weft_blob_id *id,
			    const struct weft_cache_get_opts *opts, uint64_t deadline_ns, const struct weft_blob **out);
/* Drops a reference to a blob. The mapping is kept for the next get until the holder needs the memory. Thread: any. */
WEFT_API void weft_blob_release(const struct weft_blob *blob);
/*
 * Returns a read-only descriptor of a file with exactly the blob's content, or -1 if it has none because as_file was
 * not set. Other processes share its file position: use mmap or pread, or open /proc/self/fd/N. The result is borrowed
 * until release. Thread: any.
 */
WEFT_API int weft_blob_fd(const struct weft_blob *blob);

/* ---- managing ---- */

/* Protects a blob on this host from eviction, or ends this user's pin. Errors: -WEFT_ENOENT, -WEFT_EQUOTA.
 * Thread: any. */
WEFT_API int weft_cache_pin(struct weft_cache *cache, const struct weft_blob_id *id, bool pinned, uint64_t deadline_ns);
/*
 * Like weft_cache_pin, but the blob also stays in memory on a host with a directory on disk. Waits until it is there. An unpin ends
 * that too. Errors: -WEFT_ENOENT, -WEFT_EQUOTA, -WEFT_ENOSPC, -WEFT_EIO. Thread: any.
 */
WEFT_API int weft_cache_pin_in_memory(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns);
/*
 * Withdraws this user's put and pin of a blob on this host; root and the holder's user withdraw everybody's if they
 * have none. The memory is freed when no owner and no reference is left. Errors: -WEFT_ENOENT, -WEFT_EACCES,
 * -WEFT_EBUSY (it is part of a pinned directory, or pinned cluster-wide), -WEFT_EIO (the holder's disk cannot drop it).
 * Thread: any.
 */
WEFT_API int weft_cache_remove(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns);
/*
 * Removes the caller's own copies from all hosts. For a host that is away, weftd records the removal, and that host
 * applies it when it returns. A host without a copy is no error. Errors: those of weft_cache_remove, with the hosts'
 * names in the message; -WEFT_EVERSION (a holder is too old), -WEFT_EUNREACHABLE (a host is away, and the removal
 * cannot be recorded), -WEFT_EQUOTA (too many are recorded). Thread: any.
 */
WEFT_API int weft_cache_remove_everywhere(struct weft_cache *cache, const struct weft_blob_id *id,
					  uint64_t deadline_ns);

struct weft_cache_broadcast_opts {
	size_t size;
	const char *members;                 /* names separated by commas; default: all members */
	bool pin;                            /* on each of them */
	weft_cache_progress_fn *on_progress; /* may be NULL */
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_broadcast_opts_init(struct weft_cache_broadcast_opts *opts, size_t size);
/*
 * Copies a blob to other hosts and waits until they have it; opts may be NULL. *host_count, unless NULL, gets their
 * number. Errors: -WEFT_ENOENT, -WEFT_ENOTSUP (the holder is in no cluster), or the error of a host that failed.
 * Thread: any.
 */
WEFT_API int weft_cache_broadcast(struct weft_cache *cache, const struct weft_blob_id *id,
				  const struct weft_cache_broadcast_opts *opts, uint64_t deadline_ns,
				  uint64_t *host_count);

/* ---- names ---- */

#define WEFT_CACHE_ANY_VERSION UINT64_MAX

/* What a name points to. A name is 1 to WEFT_CACHE_NAME_MAX of [A-Za-z0-9._/:@+-], and not itself an id. */
struct weft_cache_name {
	struct weft_blob_id id;
	uint64_t version; /* grows with each change; 0: the name does not exist */
	uint32_t owner;   /* the user who created it */
};

/* Reads a name. Errors: -WEFT_ENOENT, -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_cache_name_get(struct weft_cache *cache, const char *name, uint64_t deadline_ns,
				 struct weft_cache_name *out);
/*
 * Points a name to id, or deletes it if id is NULL, provided that its version is if_version (0: it must not exist;
 * WEFT_CACHE_ANY_VERSION: no condition). A name does not pin its blob. out may be NULL. Errors: -WEFT_ECONFLICT,
 * -WEFT_EACCES (another user's name), -WEFT_ENOENT (nothing to delete), -WEFT_EQUOTA, -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_cache_name_set(struct weft_cache *cache, const char *name, const struct weft_blob_id *id,
				 uint64_t if_version, uint64_t deadline_ns, struct weft_cache_name *out);
/* Waits until the name's version differs from known_version, and gives the latest value; its version is 0 after a
 * deletion. Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_cache_name_watch(struct weft_cache *cache, const char *name, uint64_t known_version,
				   uint64_t deadline_ns, struct weft_cache_name *out);

/* Borrows its arguments. A result other than 0 ends the listing and is returned. */
typedef int weft_cache_name_fn(const char *name, const struct weft_cache_name *value, void *user);
/* Calls visit for each name, in no particular order. Thread: any. */
WEFT_API int weft_cache_list_names(struct weft_cache *cache, weft_cache_name_fn *visit, void *user,
				   uint64_t deadline_ns);

/* ---- inspecting ---- */

/* Fields may be added at the end. */
struct weft_blob_info {
	struct weft_blob_id id;
	uint64_t size_bytes;
	uint64_t huge_bytes;      /* allocated in huge pages */
	uint64_t misplaced_bytes; /* not on the NUMA node that was asked for, because that was full */
	int32_t numa_node;        /* as asked for */
	uint32_t owner;           /* the user whose share it counts against */
	uint32_t mappings;        /* connections that have it mapped */
	bool shared, pinned;
	bool packed; /* in a slab with other small blobs */
};

/* Returns whether the blob is a directory's manifest. info is the pointer that a weft_blob_info_fn was given, not a
 * copy. Thread: any. */
WEFT_API bool weft_blob_info_is_directory(const struct weft_blob_info *info);

enum weft_blob_storage {
	WEFT_BLOB_IN_MEMORY = 1 << 0,
	WEFT_BLOB_ON_DISK = 1 << 1,
	WEFT_BLOB_PINNED_IN_MEMORY = 1 << 2,
	WEFT_BLOB_DAMAGED = 1 << 3, /* it cannot be read here until it is fetched or put again */
};

/* Returns where the blob is, as bits of enum weft_blob_storage. info is as for weft_blob_info_is_directory. Thread: any. */
WEFT_API unsigned int weft_blob_info_storage(const struct weft_blob_info *info);

/* Borrows info. A result other than 0 ends the listing and is returned. */
typedef int weft_blob_info_fn(const struct weft_blob_info *info, void *user);
/* Calls visit for the blob id, or if that is NULL for each blob on this host that this user may read. Root and the
 * holder's user see all. Errors: -WEFT_ENOENT. Thread: any. */
WEFT_API int weft_cache_list(struct weft_cache *cache, const struct weft_blob_id *id, weft_blob_info_fn *visit,
			     void *user, uint64_t deadline_ns);

/* The holder's counters. Fields may be added at the end. */
struct weft_cache_stats {
	uint64_t budget_bytes, share_bytes; /* for all users, and for each */
	uint64_t used_bytes, own_bytes;     /* by all users, and by the caller's */
	uint64_t pinned_bytes, mapped_bytes, huge_bytes;
	uint64_t reserved_bytes; /* being written, fetched or verified */
	uint64_t blobs, files, clients;
	uint64_t hits, misses; /* of the gets that reached the holder */
	uint64_t puts, duplicates, evictions, recovered;
	uint64_t put_bytes, hashed_bytes, fetched_bytes, served_bytes;
	uint64_t put_copied_bytes;      /* copied by puts, once for each copy */
	uint64_t repack_copied_bytes;   /* copied out of slabs */
	uint64_t transfer_copied_bytes; /* copied while fetching and serving chunks */
};

/* Writes size bytes of counters. Thread: any. */
WEFT_API int weft_cache_describe(struct weft_cache *cache, uint64_t deadline_ns, struct weft_cache_stats *out,
				 size_t size);

#define WEFT_CACHE_DATA_WORKERS_MAX 32

struct weft_cache_worker_stats {
	uint64_t sent_bytes, received_bytes; /* of chunks */
};

struct weft_cache_storage_stats {
	size_t size;                /* set it to sizeof */
	uint64_t disk_bytes;        /* of pinned blobs that are safe on disk */
	uint64_t reused_bytes;      /* copied from another version on this host instead of being fetched */
	uint64_t relayed_bytes;     /* of chunks sent or received through the overlay, for lack of a direct link */
	uint64_t data_worker_count; /* 0 without a cluster */
	struct weft_cache_worker_stats data_workers[WEFT_CACHE_DATA_WORKERS_MAX];
	uint64_t run_copied_bytes; /* copied to files by `weft cache run`, or counted by weft_cache_count_copy */
	uint64_t disk_only_bytes;  /* of blobs that are on disk and not in memory, pinned or not */
	uint64_t loaded_bytes;     /* read from disk and verified */
};

/* Writes out->size bytes of further counters; 0 from a holder that lacks them. Errors: those of weft_cache_describe.
 * Thread: any. */
WEFT_API int weft_cache_describe_storage(struct weft_cache *cache, uint64_t deadline_ns,
					 struct weft_cache_storage_stats *out);
/* Adds to run_copied_bytes, for a program that copies blobs to files. Errors: those of weft_cache_describe.
 * Thread: any. */
WEFT_API int weft_cache_count_copy(struct weft_cache *cache, uint64_t size_bytes, uint64_t deadline_ns);

/* ---- durability ---- */

/*
 * Waits until a blob that is pinned on this host is safe on its disk. It returns at once if the holder has no directory
 * on disk. Errors: -WEFT_ENOENT, -WEFT_EINVAL (it is not pinned), -WEFT_EIO (the disk is full or fails),
 * -WEFT_EVERSION. Thread: any.
 */
WEFT_API int weft_cache_sync(struct weft_cache *cache, const struct weft_blob_id *id, uint64_t deadline_ns);

/* The state of a cluster-wide pin. A copy is durable once it is on its host's disk, or on a host without one, in memory. */
struct weft_cache_copies {
	size_t size;                  /* set it to sizeof */
	struct weft_blob_id id;       /* what the pin asks for, as far as this host knows */
	struct weft_blob_id previous; /* with has_previous: an earlier version of the name that a host still keeps */
	uint32_t wanted_count;        /* or UINT32_MAX for all hosts */
	uint32_t durable_count;
	uint32_t pending_count; /* hosts that are fetching or saving it, or are awaited */
	bool is_complete;       /* it is as durable as the pin asks */
	bool has_previous;
	char missing[384]; /* the hosts that should have it and do not, each with the reason */
};

/*
 * Asks all hosts about a cluster-wide pin, given as a name or as the text of an id. Writes out->size bytes.
 * Errors: -WEFT_ENOENT (this host knows no such pin), -WEFT_ENOTSUP (the holder is in no cluster), -WEFT_EVERSION.
 * Thread: any.
 */
WEFT_API int weft_cache_describe_copies(struct weft_cache *cache, const char *pin, uint64_t deadline_ns,
					struct weft_cache_copies *out);

WEFT_END_DECLS

#endif
