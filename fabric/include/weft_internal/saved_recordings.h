/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files in which a weftd saves the named recordings (docs/internals/topics.md). Not installed.
 * dir is the runtime directory, or "".
 */
#ifndef WEFT_INTERNAL_SAVED_RECORDINGS_H
#define WEFT_INTERNAL_SAVED_RECORDINGS_H

#include <stdio.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/node.h>

#define SAVED_RECORDINGS_PATH_BYTES 320
/* Any user can write to both, and they survive a reboot. weftd.service creates the second, for programs with a private /var/tmp. */
#define SAVED_RECORDINGS_SHARED_DIR "/var/tmp"
#define SAVED_RECORDINGS_SERVICE_DIR "/var/cache/weft-topics"

/* Both names together would not fit into a socket's address. The key is fixed: all versions must agree on the result. */
static inline uint64_t weft__topic_domain_id(const char *cluster, const char *member)
{
	char name[2 * WEFT_NAME_MAX + 2];

	snprintf(name, sizeof name, "%s/%s", cluster, member);
	return weft_siphash((const uint64_t[2]){0}, name, strlen(name));
}

/* Replaces this user's files of a domain, or deletes them if len_bytes is 0. Returns the system's error. */
WEFT_API int weft__saved_recordings_write(uint64_t domain, const char *dir, const void *data, size_t len_bytes);
struct weft_recording;
/* Saves the list for a member whose weftd has not run yet. Returns -WEFT_EINVAL, or the system's error. */
WEFT_API int weft__saved_recordings_create(const char *cluster, const char *member, const char *dir,
					   const struct weft_recording *recordings, unsigned int count);
/* Deletes this user's files of a member that is gone for good. Returns the system's error. */
WEFT_API int weft__saved_recordings_delete(const char *cluster, const char *member, const char *dir);
/* Gives a descriptor of the newest file of a trusted user, such as those of uids, or returns -1. */
WEFT_API int weft__saved_recordings_open(uint64_t domain, const char *dir, const uint32_t *uids, unsigned int uid_count,
					 char path[SAVED_RECORDINGS_PATH_BYTES]);
/* The same, but it looks only in one of the two shared directories. */
int weft__saved_recordings_open_in(const char *shared_dir, uint64_t domain, const char *dir, const uint32_t *uids,
				   unsigned int uid_count, char path[SAVED_RECORDINGS_PATH_BYTES]);

/*
 * An unrecorded marker is an empty file. It says that a flush has succeeded while the list of recordings may have been out of date.
 * Its name is the topic's weft__topic_loss_filter. weft__saved_recordings_write creates and deletes the markers' directories.
 */
/* Creates one durably. False: it finds no directory that it can write to. */
bool weft__unrecorded_markers_add(uint64_t domain, const char *dir, uint64_t filter);
/* Whether this user has a directory in each place where weft__saved_recordings_write makes one. */
bool weft__unrecorded_markers_have_dirs(uint64_t domain, const char *dir);
/* Returns the filter of the markers in this user's directories, and deletes them if `clears`. */
uint64_t weft__unrecorded_markers_read(uint64_t domain, const char *dir, bool clears);

#endif
