/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listing of a directory that is being stored. It has each entry's version from before any file is read. If all versions
 * are the same after the last read, the stored tree is what the directory was at one moment.
 */
#ifndef CACHE_CLIENT_SOURCE_TREE_H
#define CACHE_CLIENT_SOURCE_TREE_H

#include "client/file_version.h"
#include "common/directory.h"

struct source_file {
	struct file_version version;
	uint32_t first_link; /* the first entry with this inode: its own index, unless it is stored as a hard link */
	uint32_t first_copy; /* the same, whether or not hard links are stored */
	bool is_followed;    /* a symbolic link that is stored as its target */
	bool has_links, has_holes;
};

struct source_tree {
	/* The caller sets these, and zeroes the rest. */
	const char *root;
	const struct weft_cache_put_opts *opts;
	uint64_t deadline_ns;

	int fd;
	bool is_file; /* the root is, and is the only entry */
	struct file_version root_version;
	struct directory_entry *entries; /* in the manifest's order; they own their strings */
	struct source_file *files;       /* one for each entry */
	uint32_t count, capacity;
};

/* Keeps the directory of the last entry open. One thread uses it, starting from zeroes. */
struct source_cursor {
	const char *path; /* of that entry, or NULL */
	size_t parent_len;
	int fd;
};

/* Lists the tree and checks its limits. weft__source_close is due after an error too. */
int weft__source_scan(struct source_tree *tree);
/* -WEFT_EIO, with the path, if an entry has changed since the scan. */
int weft__source_verify(struct source_tree *tree);
void weft__source_close(struct source_tree *tree);

/* Opens a regular file. Gives a descriptor, or an error without the path. */
int weft__source_open(const struct source_tree *tree, struct source_cursor *cursor, uint32_t index);
void weft__source_cursor_close(struct source_cursor *cursor);
/* Adds an entry's path to the last error, and returns status. */
int weft__source_blame(const struct source_tree *tree, const char *path, int status);
/* Sets the error, and returns -WEFT_ERANGE. */
int weft__source_too_large(const struct source_tree *tree, unsigned int limit, const char *what);

#endif
