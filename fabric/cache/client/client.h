/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's state. Callers send their requests themselves; the connection's thread receives everything that a get does not
 * take while it polls. One lock guards all of it except the path of a repeated get and its release, and nobody blocks on the
 * socket while holding that lock.
 */
#ifndef CACHE_CLIENT_CLIENT_H
#define CACHE_CLIENT_CLIENT_H

#include "common/protocol.h"
#include "common/rendezvous.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft/list.h>

#define CACHE_BUCKETS 16384
#define CACHE_REPLY_BYTES 1024

struct cache_call {
	struct cache_header request;
	const void *payload;
	size_t len_bytes;
	bool repeatable; /* sent again to a restarted holder */
	bool is_in_callback, has_pending_fd;
	bool has_slot;       /* its writer's */
	uint64_t generation; /* if not 0, the connection that it must use; afterwards the one that it used */
	weft_cache_progress_fn *on_progress;
	void *user;
	/* results */
	struct cache_header reply;
	char text[CACHE_REPLY_BYTES + 1];
	size_t text_bytes;
	int fd;     /* the caller's; -1 if there is none, and after an error */
	bool stale; /* the hold was recalled before the call returned */
	/* call.c's */
	struct weft_list link;
	pthread_cond_t wake;
	bool replied, progressed;
};

struct weft_cache {
	_Atomic(struct cache_entry *) buckets[CACHE_BUCKETS];
	struct cache_rendezvous rendezvous;
	pid_t pid;
	pthread_t thread;
	int wake_fd; /* of the thread */
	pthread_mutex_t lock;
	int fd;              /* -1 while there is no holder */
	uint64_t generation; /* counts connections */
	uint64_t last_tag;
	bool closing, blocked; /* blocked: the thread waits for room in the socket */
	struct weft_list calls;
	unsigned int slot_count, lasting_slot_count; /* see weft__client_take_slot */
	pthread_cond_t slot_freed;
	unsigned int pending_fd_count; /* received for calls whose threads have not woken yet */
	struct weft_list backlog;      /* notifications that did not fit into the socket */
	/* Entries: with a hold; to be offered; being offered; serving no more gets; unused. */
	struct weft_list held, unoffered, offered, retired, spare;
	unsigned int offer_count;
	struct weft_list retained; /* see retention.c */
	bool retains_puts;
	struct weft_list slabs;
	size_t mapping_count, mapping_limit, next_trim;
};

/* connection.c */
/* Milliseconds until the deadline, rounded up, and at most max_ms. */
int weft__client_wait_ms(uint64_t deadline_ns, int max_ms);
int weft__client_no_memory(void);
int weft__client_check_fork(const struct weft_cache *cache);
/* These four need the lock. */
/* Handles a message if there is one. False: the connection has ended. */
bool weft__client_receive(struct weft_cache *cache);
void weft__client_wake_thread(struct weft_cache *cache);
/* Sends RELEASE or KEEP, unless there is no holder. */
void weft__client_notify(struct weft_cache *cache, enum cache_type type, uint64_t tag, uint32_t flags);
/* If it returns false, the calls are woken when it is worth trying again. */
bool weft__client_send(struct weft_cache *cache, const struct cache_header *header, const void *payload,
		       size_t len_bytes, int fd);

/* call.c */
/* Sends the request and waits for its reply. The first takes the lock, the second has it. */
int weft__client_call(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns);
int weft__client_call_locked(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns);
/*
 * With the lock, like all that follow. Each call and writer has a slot, so that the holder never refuses it for their number. A lasting
 * slot is one that only the application can end: a watch's, or that of a writer that it fills. -WEFT_ETIMEDOUT.
 */
int weft__client_take_slot(struct weft_cache *cache, bool is_lasting, uint64_t deadline_ns);
void weft__client_free_slot(struct weft_cache *cache, bool is_lasting);
struct cache_call *weft__client_find_call(struct weft_cache *cache, uint64_t tag);
/* Whether to stop receiving, because replies that arrive faster than their threads wake could use up the descriptors. */
bool weft__client_is_throttled(const struct weft_cache *cache);
/* Takes fd. */
void weft__client_deliver(struct weft_cache *cache, struct cache_call *call, const struct cache_header *header,
			  const char *text, size_t len_bytes, int fd);
void weft__client_wake_calls(struct weft_cache *cache);

/* put.c */
/* As the public calls, with checked options and further flags for the request. */
int weft__client_put(struct weft_cache *cache, const void *data, uint64_t size_bytes,
		     const struct weft_cache_put_opts *opts, uint32_t flags, uint64_t deadline_ns,
		     struct weft_blob_id *out);
int weft__client_put_fd(struct weft_cache *cache, int fd, const struct weft_cache_put_opts *opts, uint32_t flags,
			uint64_t deadline_ns, struct weft_blob_id *out);
/* Also maps all pages at once. */
int weft__client_reserve(struct weft_cache *cache, uint64_t size_bytes, const struct weft_cache_put_opts *opts,
			 uint32_t flags, uint64_t deadline_ns, struct weft_blob_writer **out);
/* Reads until the buffer is full or the input ends. Returns the count, or an error. */
ssize_t weft__client_read(int fd, uint8_t *buffer, size_t len_bytes, uint64_t deadline_ns);

/* retention.c */
/* As weft__client_call, for a put or seal. With CACHE_F_RETAIN, the blob cannot be evicted until weft__retention_end. */
int weft__retention_call(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns);
/* For one put of that blob, or with NULL for all puts. */
void weft__retention_end(struct weft_cache *cache, const struct weft_blob_id *id);

/* directory.c */
/* Has the holder fetch the missing parts of a directory, several at a time. -WEFT_EVERSION: it predates directories. */
int weft__client_fetch_parts(struct weft_cache *cache, const struct weft_blob_id *id,
			     const struct weft_cache_get_opts *opts, uint64_t deadline_ns);

/* table.c */
/* As weft_cache_get, with further flags for the request. It takes the lock, which the others need. */
int weft__client_get(struct weft_cache *cache, const struct weft_blob_id *id, const struct weft_cache_get_opts *given,
		     uint32_t flags, uint64_t deadline_ns, const struct weft_blob **out);
void weft__table_recall(struct weft_cache *cache, const struct cache_header *recall);
/* The holder has gone: all blobs are to be offered to the next. */
void weft__table_orphan(struct weft_cache *cache);
/* Sends as many offers as may be outstanding. */
void weft__table_offer(struct weft_cache *cache);
void weft__table_offer_answered(struct weft_cache *cache, const struct cache_header *reply);
void weft__table_fini(struct weft_cache *cache);

#endif
