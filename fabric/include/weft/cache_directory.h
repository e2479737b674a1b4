/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Directory trees in the shared binary cache. Link with -lweft-cache.
 *
 * A directory is a blob, its manifest, that lists paths, modes and the blobs with the files' content, its parts. Names, pins,
 * broadcasts and removal in weft/cache.h take the manifest's id and apply to the whole tree. Deadlines are as in that header.
 */
#ifndef WEFT_CACHE_DIRECTORY_H
#define WEFT_CACHE_DIRECTORY_H

#include <weft/cache.h>

WEFT_BEGIN_DECLS

#define WEFT_CACHE_DIRECTORY_ENTRIES_MAX 1000000
#define WEFT_CACHE_DIRECTORY_DEPTH_MAX 64    /* components of a path */
#define WEFT_CACHE_DIRECTORY_PATH_MAX 4095   /* bytes of a path, or of a link's target */
#define WEFT_CACHE_DIRECTORY_PARTS_MAX 25000 /* one for each file of 1 MiB or more, and for about 2 MiB of others */

/* The only entry of a directory that stands for a single file. `weft cache get` and `run` give that file. */
#define WEFT_CACHE_SINGLE_FILE ".weft-single-file"

/*
 * Stores the tree under path: its files, directories and symbolic links, with their permission bits. opts may be NULL.
 * With its option compact, path may also be a file, which becomes the entry WEFT_CACHE_SINGLE_FILE.
 * Borrows its arguments. Errors: -WEFT_ERANGE (above a limit), -WEFT_EINVAL (a device, pipe, socket or link that cannot
 * be followed), -WEFT_EVERSION (the holder is too old), -WEFT_EMFILE (each part needs a descriptor), -WEFT_EIO (an
 * entry changed meanwhile), and the errors of weft_cache_put_fd. Thread: any.
 */
WEFT_API int weft_cache_put_directory(struct weft_cache *cache, const char *path,
				      const struct weft_cache_put_opts *opts, uint64_t deadline_ns,
				      struct weft_blob_id *out);

/* Returns whether a blob is the manifest of a directory. Borrows its arguments. Thread: any. */
WEFT_API bool weft_blob_is_directory(const struct weft_blob *blob);

struct weft_cache_directory;

/*
 * Maps a directory and all its parts, after fetching those that only other hosts have; opts may be NULL, and as_file is
 * ignored. The caller owns the result. Errors: -WEFT_EINVAL (the blob is not a directory), -WEFT_EPROTO (a malformed
 * manifest), -WEFT_EVERSION, -WEFT_EMFILE (each part needs a descriptor), and the errors of weft_cache_get.
 * Thread: any.
 */
WEFT_API int weft_cache_directory_open(struct weft_cache *cache, const struct weft_blob_id *id,
				       const struct weft_cache_get_opts *opts, uint64_t deadline_ns,
				       struct weft_cache_directory **out);
/*
 * Like weft_cache_directory_open, but fetches only the listing. A file's data is NULL, and its descriptor -1, until
 * weft_cache_directory_fetch has mapped it. Keeps cache. Thread: any.
 */
WEFT_API int weft_cache_directory_open_lazy(struct weft_cache *cache, const struct weft_blob_id *id,
					    const struct weft_cache_get_opts *opts, uint64_t deadline_ns,
					    struct weft_cache_directory **out);
/*
 * Maps one file until the directory is closed, after fetching its part if necessary; opts may be NULL. weft_cache_directory_find
 * then gives its data. Borrows path. Errors: those of weft_cache_directory_find and weft_cache_directory_open. Thread: any, while
 * no other call uses the directory.
 */
WEFT_API int weft_cache_directory_fetch(struct weft_cache_directory *directory, const char *path,
					const struct weft_cache_get_opts *opts, uint64_t deadline_ns);
/* Releases its blobs and sets *directory, which may be NULL, to NULL. Call it before weft_cache_close. Thread: any. */
WEFT_API void weft_cache_directory_close(struct weft_cache_directory **directory);

/* A range of a sparse file that has data. */
struct weft_cache_extent {
	uint64_t offset, len_bytes;
};

/* Its pointers and descriptor are borrowed until the directory is closed. Fields may be added at the end. */
struct weft_cache_entry {
	const char *path;   /* relative, without "." or ".." */
	const char *target; /* of a symbolic link; else NULL */
	const void *data;   /* of a file, read-only; else NULL */
	uint64_t size_bytes;
	uint32_t mode;         /* as st_mode: S_IFREG, S_IFDIR or S_IFLNK, and permission bits */
	int fd;                /* as weft_blob_fd for a file of 1 MiB or more that is not sparse; else -1 */
	const char *hard_link; /* the path of an earlier entry that is the same file; else NULL */
	const struct weft_cache_extent *extents; /* of a sparse file, whose data is zero elsewhere; else NULL */
	size_t extent_count;
};

/* Returns the number of entries. The root is not one. Thread: any. */
WEFT_API size_t weft_cache_directory_count(const struct weft_cache_directory *directory);
/* Writes size bytes of an entry; pass sizeof *out. Entries are in depth-first order, with each directory before its
 * content. Errors: -WEFT_ERANGE. With the size that the entry has in 0.2, a sparse file gets a descriptor too, which
 * can fail with -WEFT_EMFILE or -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_cache_directory_entry(const struct weft_cache_directory *directory, size_t index,
					struct weft_cache_entry *out, size_t size);
/*
 * Like weft_cache_directory_entry, but for a relative path. It follows symbolic links inside the tree. Borrows path.
 * Errors: -WEFT_ENOENT (also for the root, and if the path leads out of the tree or through more than 40 links).
 * Thread: any.
 */
WEFT_API int weft_cache_directory_find(const struct weft_cache_directory *directory, const char *path,
				       struct weft_cache_entry *out, size_t size);

WEFT_END_DECLS

#endif
