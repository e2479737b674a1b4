/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of saved wills (saved_will.c). A session holds a write lock on its files, so an unlocked one is that of a session that has
 * ended. A file holds the time of the saved recordings, like a marker (unsent.c), and then the fields of struct topic_will_content.
 * Each takes 8 bytes, little-endian. The version is in the file's name.
 */
#ifndef WEFT_TOPIC_WILL_FILE_H
#define WEFT_TOPIC_WILL_FILE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/* A loss notice for the subscriptions that opened between two times. A file has them on the wall clock. */
struct topic_will_content {
	uint64_t filter;   /* 0: there is nothing to report */
	uint64_t since_ns; /* 0: however old they are */
	uint64_t until_ns; /* 0: a publisher is open */
};

struct topic_will_file {
	struct topic_will_file *next;
	int fd;
	uid_t uid;        /* of its owner */
	uint64_t list_ns; /* the modification time of the saved recordings */
	char path[];
};

/* Adds a new, locked file to the list, unless that fails. */
void weft__topic_will_file_create(struct topic_will_file **list, const char *dir, const char *prefix, uint64_t list_ns);
/* Opens it for reading. NULL: that has failed, or it is not a regular file. */
struct topic_will_file *weft__topic_will_file_open(const char *dir, const char *name);
/* Frees the first file of the list. */
void weft__topic_will_file_close(struct topic_will_file **list, bool deletes);
/* Tries to take a read lock. True: the file's session is alive. */
bool weft__topic_will_file_is_locked(const struct topic_will_file *file);
/* Also sets list_ns. A file that is too short gives zeros. */
struct topic_will_content weft__topic_will_file_read(struct topic_will_file *file);
bool weft__topic_will_file_write(const struct topic_will_file *file, struct topic_will_content content);

static inline uint64_t topic_time_ns(struct timespec time)
{
	return (uint64_t)time.tv_sec * UINT64_C(1000000000) + (uint64_t)time.tv_nsec;
}

/* Only the wall clock spans a reboot. */
static inline uint64_t topic_wall_clock_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return topic_time_ns(now);
}

#endif
