/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the subcommands of `weft cache` share.
 */
#ifndef CACHE_COMMAND_H
#define CACHE_COMMAND_H

#include "common/cluster.h"
#include "common/progress.h"

#include <limits.h>
#include <weft/cache_cluster.h>
#include <weft/cache_directory.h>

enum {
	OPTION_NAME = 0x100,
	OPTION_IF_VERSION,
	OPTION_SHARED,
	OPTION_PIN,
	OPTION_NUMA,
	OPTION_LOCAL,
	OPTION_UNDO,
	OPTION_NAMES,
	OPTION_COUNT,
	OPTION_TO,
	OPTION_BUDGET,
	OPTION_SHARE,
	OPTION_COPIES,
	OPTION_PINS,
	OPTION_DIR,
	OPTION_EVERYWHERE,
};

/* clang-format off */
#define CACHE_OPTIONS \
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1}, \
	{"member", OPTION_MEMBER, "NAME", 0, "use this member's cache (default: the host's default cache)", 1}, \
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "give up after this long, as in 500ms or 2m (default: 5s for each " \
					       "request, no limit for transferring data)", 1}, \
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1}, \
	{0}
/* clang-format on */

/* A subcommand's arguments and its connection. */
struct invocation {
	struct cluster cluster; /* only its options */
	char **arguments;
	int argument_count;
	const char *name, *output, *members, *disk_dir;
	uint64_t if_version, count, budget_bytes, share_bytes;
	int numa_node;
	bool shared, pin, local, undo, names, pins, everywhere, has_copies;
	uint32_t copies;
	uint64_t deadline_ns; /* for transferring data */
	struct weft_cache *cache;
	struct weft_control *control; /* NULL until it is needed */
	struct progress progress;
	uint64_t progress_bytes;
};

struct subcommand {
	const struct argp_option *options;
	const char *usage, *help;
	int min_arguments, max_arguments;
	bool is_server;                    /* does not connect */
	int (*run)(struct invocation *in); /* returns the exit status */
};

extern const struct subcommand cache_put, cache_get, cache_run, cache_broadcast, cache_ls, cache_stat, cache_rm,
	cache_pin, cache_name, cache_watch, cache_serve;

/* For a short request that begins now. */
uint64_t cache_deadline(const struct invocation *in);
/* Returns rc. If it means that the deadline has passed, the error's text becomes "timed out " and `doing`. */
int cache_explain_timeout(int rc, uint64_t deadline_ns, const char *doing);
/* weft_cache_name_get, as a short request. */
int cache_read_name(struct invocation *in, const char *name, struct weft_cache_name *value);
/* The id that an argument is, or that it names. */
int cache_resolve(struct invocation *in, const char *argument, struct weft_blob_id *id);
/* Shows in->progress, which the caller has started; its user is the invocation. */
weft_cache_progress_fn cache_show_progress;
void cache_end_progress(struct invocation *in);
json_t *cache_name_json(const char *name, const struct weft_cache_name *value);

/* Reads this host's copy of a name, which needs no majority. */
int cache_read_stale_name(struct invocation *in, const char *name, uint64_t deadline_ns, struct weft_blob_id *id);
/* Sets a cluster-wide pin to in->copies, or removes it. */
int cache_pin_in_cluster(struct invocation *in, const char *argument);
/* Returns an exit status. */
int cache_list_pins(struct invocation *in);

/* Opens the process's one output file. Gives a descriptor, or -1 and errno. */
int cache_output_open(const char *path);
/* Takes fd. Puts a complete file in place; otherwise removes it and keeps errno. Returns false, with errno, on failure. */
bool cache_output_close(int fd, const char *path, bool complete);

/* The size of its files. */
uint64_t cache_tree_bytes(const struct weft_cache_directory *directory);
/* Writes it to a path that is new or an empty directory, completely or not at all. Returns an exit status. */
int cache_tree_copy(struct invocation *in, const struct weft_cache_directory *directory, const char *path);

/* A temporary, read-only copy of a directory whose large files are links to this process's descriptors. */
struct tree_view {
	char path[PATH_MAX];
	int fd;
};

/* fd_directory is /proc/PID/fd. Returns an exit status. */
int cache_view_open(struct invocation *in, const struct weft_cache_directory *directory, const char *fd_directory,
		    struct tree_view *view);
void cache_view_close(struct tree_view *view);

#endif
