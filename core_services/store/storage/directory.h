/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A data directory and its files. All of this waits for the disk, and fails with a sentence that names the file.
 */
#ifndef WEFT_STORAGE_DIRECTORY_H
#define WEFT_STORAGE_DIRECTORY_H

#include <weft/api.h>
#include <weft_internal/make_directory.h>

#define LOCK_NAME "lock"

enum file_kind { FILE_SEGMENT, FILE_SNAPSHOT, FILE_DRAFT, FILE_MARK };

struct directory {
	int fd, lock_fd;
	uint64_t salt;        /* 0: not known yet */
	uint64_t next_number; /* higher than that of any file */
	char path[200];       /* for sentences, and may be cut */
};

struct file {
	const struct directory *dir;
	int fd;
	char name[40];
};

/* It is to be closed after a failure too. */
WEFT_API int weft__directory_open(struct directory *dir, const char *path);
WEFT_API void weft__directory_close(struct directory *dir);
/* Until close. -WEFT_EBUSY. */
WEFT_API int weft__directory_lock(struct directory *dir);
WEFT_API bool weft__directory_is_locked(const struct directory *dir);
WEFT_API int weft__directory_sync(const struct directory *dir);
/* UINT64_MAX: the file system does not say. */
WEFT_API uint64_t weft__directory_free_bytes(const struct directory *dir);
/* The numbered files, in no order. Ends early with what `each` fails with. */
WEFT_API int weft__directory_list(const struct directory *dir,
				  int (*each)(enum file_kind kind, uint64_t number, void *user), void *user);
/* Those with from <= number < to. What cannot be removed does no harm, and stays until the next time. */
WEFT_API void weft__directory_remove(const struct directory *dir, enum file_kind kind, uint64_t from, uint64_t to);

/* One that is not open yet. */
WEFT_API struct file weft__file(const struct directory *dir, enum file_kind kind, uint64_t number);
WEFT_API int weft__file_open(struct file *file, int flags);
/* Harmless when it is not open. */
WEFT_API void weft__file_close(struct file *file);
/* Closes too. */
WEFT_API void weft__file_remove(struct file *file);
WEFT_API int weft__file_size(const struct file *file, uint64_t *size_bytes);
/* What lies beyond the end reads as zeros, and is left to checksums. */
WEFT_API int weft__file_read(const struct file *file, void *out, size_t len_bytes, uint64_t offset_bytes);
WEFT_API int weft__file_write(const struct file *file, const void *data, size_t len_bytes, uint64_t offset_bytes);
WEFT_API int weft__file_sync(const struct file *file);
/* -WEFT_ENOENT if it was deleted or replaced. Writes to it still succeed then, but a restart would not find them. */
WEFT_API int weft__file_check_in_place(const struct file *file);
/* Syncs it, renames it, and syncs the directory. */
WEFT_API int weft__file_publish(struct file *file, const char *name);

/* "DIR/NAME cannot be `done`", for an errno value. */
WEFT_API int weft__file_failed(const struct file *file, const char *done, int error);
/* -WEFT_EIO, with what to do about it. */
WEFT_API int weft__file_damaged(const struct file *file, const char *format, ...) WEFT_PRINTF(2, 3);
/* The sentence for an error of weft__stamp_check. */
WEFT_API int weft__file_bad_head(const struct file *file, int rc);
/* -WEFT_ENOMEM. */
WEFT_API int weft__storage_no_memory(void);

#endif
