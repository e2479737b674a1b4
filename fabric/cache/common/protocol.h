/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The protocol between clients and the holder: packets on a Unix SOCK_SEQPACKET socket, each a header, a payload and at most one
 * descriptor.
 *
 * A client gives each request a new tag, and gets one REPLY with that tag. What a request leaves behind in the holder (a
 * reservation, or a hold that keeps a mapped blob from being evicted) is known by the same tag. RELEASE ends any of the three,
 * and so does closing the socket.
 */
#ifndef CACHE_COMMON_PROTOCOL_H
#define CACHE_COMMON_PROTOCOL_H

#include "common/id.h"

#include <sys/types.h>

#define CACHE_PROTOCOL_VERSION 1
#define CACHE_SMALL_BYTES ((size_t)64 << 10) /* blobs up to this size travel in a packet and live in slabs */
#define CACHE_HUGE_BYTES ((size_t)2 << 20)
#define CACHE_BLOB_MAX_BYTES (UINT64_C(1) << 46)

/* After each type: the fields that it uses -> those of its reply. */
enum cache_type {
	/* from the holder */
	CACHE_WELCOME,  /* the first packet; status as in REPLY */
	CACHE_REPLY,    /* status; if negative, the payload is the error */
	CACHE_PROGRESS, /* value of size; payload: what the request is waiting for */
	CACHE_RECALL,   /* id, STALE: asks for a hold back. Answered by RELEASE or KEEP */
	/* from a client, without a reply */
	CACHE_RELEASE, /* USED */
	CACHE_KEEP,    /* BUSY, USED */
	/* requests */
	CACHE_PUT,     /* SHARED, PIN, HOLD, COPIED; payload: a small blob -> id */
	CACHE_RESERVE, /* size, numa_node -> a writable descriptor */
	CACHE_GROW,    /* value: a reservation; size */
	CACHE_SEAL,    /* value: a reservation; size, SHARED, PIN, COPIED -> id */
	CACHE_OFFER,   /* id, SHARED; the descriptor of a blob from an earlier holder -> a hold */
	CACHE_GET, /* id, LOCAL, FILE -> a hold: descriptor, size, offset, file_bytes, SHARED, FILE; value: the file */
	CACHE_PIN, /* id, PIN */
	CACHE_REMOVE,     /* id, ALL: on other hosts too -> ALL */
	CACHE_BROADCAST,  /* id, PIN; payload: members -> value: hosts */
	CACHE_LIST,       /* id or ALL -> a descriptor with value records of size bytes, each a cache_blob_record */
	CACHE_STATS,      /* ALL, COPIED; value: bytes to count -> payload: cache_stats_record */
	CACHE_NAME_GET,   /* payload: the name -> id, owner; value: the version */
	CACHE_NAME_SET,   /* as NAME_GET; id or DELETE; value: the expected version */
	CACHE_NAME_WATCH, /* as NAME_GET; value: the known version */
	CACHE_NAME_LIST,  /* -> as LIST, each a cache_name_record */
	/* only if the holder's type_count includes them */
	CACHE_SYNC,   /* id */
	CACHE_COPIES, /* payload: a cluster-wide pin -> payload: weft_cache_copies */
	CACHE_TYPE_COUNT
};

enum cache_flag {
	CACHE_F_SHARED = 1 << 0,
	CACHE_F_PIN = 1 << 1,
	CACHE_F_HOLD = 1 << 2,   /* the client has this content mapped, from an earlier holder */
	CACHE_F_COPIED = 1 << 3, /* the library has copied the data once already */
	CACHE_F_LOCAL = 1 << 4,
	CACHE_F_FILE = 1 << 5, /* the file contains nothing but the blob */
	CACHE_F_ALL = 1 << 6,
	CACHE_F_DELETE = 1 << 7,
	CACHE_F_STALE = 1 << 8,      /* removed or moved: serve no more gets from this mapping */
	CACHE_F_BUSY = 1 << 9,       /* the application has a reference */
	CACHE_F_USED = 1 << 10,      /* got again since the last report */
	CACHE_F_DIRECTORY = 1 << 11, /* GET: fetch its parts too. In the reply: it is a directory */
	CACHE_F_PART = 1 << 12,      /* PUT, SEAL, GET: it is stored for a directory */
	CACHE_F_MEMORY = 1 << 13,    /* PIN: keep it in memory. An older holder always does */
	CACHE_F_OVERFLOW = 1 << 14,  /* RESERVE, GROW: it is for a directory that exceeds the budget */
	CACHE_F_RETAIN = 1 << 15,    /* PUT, SEAL: leave a hold. A holder before 0.5.0 ignores it */
};

struct cache_header {
	uint16_t version, type;
	int32_t status;
	uint64_t tag;
	struct weft_blob_id id;
	uint64_t size, offset, file_bytes, value;
	uint32_t flags, owner;
	int32_t numa_node;
	uint32_t reserved;
};

struct cache_name_record {
	struct weft_cache_name value;
	char name[WEFT_CACHE_NAME_MAX + 1];
};

/* Sets the version. fd may be -1. Returns 0, or -1 with errno. */
int weft__cache_send(int socket_fd, const struct cache_header *header, const void *payload, size_t len_bytes, int fd);
/*
 * Does not block. Returns the payload's length and gives *fd, which may be -1. -WEFT_EAGAIN, -WEFT_EPIPE, -WEFT_EPROTO,
 * -WEFT_EVERSION; -WEFT_EMFILE if the header is valid but the descriptor was dropped. Sets no error message.
 */
ssize_t weft__cache_receive(int socket_fd, struct cache_header *header, void *payload, size_t room_bytes, int *fd);
/* 0 or -WEFT_EINVAL. */
int weft__cache_check_name(const char *name, size_t len);

/* A shared mapping of at least one byte, aligned for huge pages and left out of core dumps. */
int weft__cache_map(int fd, uint64_t len_bytes, int protection, uint8_t **out);
/* data may be NULL. */
void weft__cache_unmap(const uint8_t *data, uint64_t len_bytes);

/* Sets the error "WHAT: errno's text" and returns its code. */
int weft__cache_system_error(const char *what);

/* See struct weft_cache_storage_stats. */
struct cache_transfer_stats {
	uint64_t relayed_bytes, data_worker_count;
	struct weft_cache_worker_stats data_workers[WEFT_CACHE_DATA_WORKERS_MAX];
};

/* Version 0.1.0 sends and reads only the first field of these two. */
struct cache_blob_record {
	struct weft_blob_info info;
	uint64_t is_directory;
	uint64_t storage; /* enum weft_blob_storage; 0 from a holder before 0.5 */
};

struct cache_stats_record {
	struct weft_cache_stats stats;
	uint64_t disk_bytes, reused_bytes;
	struct cache_transfer_stats transfer;
	uint64_t run_copied_bytes;
	uint64_t type_count; /* its CACHE_TYPE_COUNT. A holder closes the connection for a later type */
	uint64_t older_host_count,
		unknown_host_count; /* with ALL: hosts that predate 0.3, and that have not said yet */
	uint64_t disk_only_bytes, loaded_bytes;
};

#endif
