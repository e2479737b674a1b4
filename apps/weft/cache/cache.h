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
	OPTION_FOLLOW_LINKS,
	OPTION_COPY,
	OPTION_NO_COPY,
	OPTION_PORT,
	OPTION_WAIT,
	OPTION_DIR_BUDGET,
	OPTION_EXPAND,
	OPTION_KEEP_HOLES,
	OPTION_MEMORY,
	OPTION_FILE,
};

/* clang-format off */
#define CACHE_OPTIONS \
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1}, \
	{"member", OPTION_MEMBER, "NAME", 0, "use this member's cache (default: the host's default cache)", 1}, \
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "give up after this long, as in 500ms or 2m (default: 5s for each " \
					       "request, no limit for transferring data)", 1}, \
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1}, \
	{0}
#define FOLLOW_LINKS_OPTION \
	{"follow-links", OPTION_FOLLOW_LINKS, NULL, 0, "store the targets of links that lead out of the directory", 0}
#define KEEP_HOLES_OPTION \
	{"keep-holes", OPTION_KEEP_HOLES, NULL, 0, "store a single sparse file without its holes, for get and run", 0}
/* clang-format on */

/* A subcommand's arguments and its connection. */
struct invocation {
	struct cluster cluster; /* only its options */
	char **arguments;
	int argument_count;
	const char *name, *output, *members, *disk_dir, *file;
	uint64_t if_version, count, budget_bytes, share_bytes, disk_budget_bytes;
	int numa_node;
	bool shared, pin, local, undo, names, pins, everywhere, has_copies, follow_links, copy, no_copy, wait, expand,
		keep_holes, memory;
	uint32_t copies, port;
	uint64_t deadline_ns; /* for transferring data */
	struct weft_cache *cache;
	struct weft_control *control; /* NULL until it is needed */
	struct progress progress;
	uint64_t progress_bytes, outside_link_count;
};

struct subcommand {
	const struct argp_option *options;
	const char *usage, *help;
	int min_arguments, max_arguments;
	bool connects_itself;              /* or not at all */
	int (*run)(struct invocation *in); /* returns the exit status */
};

extern const struct subcommand cache_put, cache_get, cache_run, cache_broadcast, cache_ls, cache_stat, cache_rm,
	cache_pin, cache_name, cache_watch, cache_serve, cache_stage, cache_copies;

/* Opens in->cache. In a Slurm job, the cache that `weft cache stage` has started is the second choice. */
int cache_connect(struct invocation *in);
/* The name of that cache's cluster, or NULL outside a job. */
const char *cache_job_cluster(void);
/* For a short request that begins now. */
uint64_t cache_deadline(const struct invocation *in);
/* Returns rc. If it means that the deadline has passed, the error's text begins with "timed out " and `doing`. */
int cache_explain_timeout(int rc, uint64_t deadline_ns, const char *doing);
/* weft_cache_name_get, as a short request. */
int cache_read_name(struct invocation *in, const char *name, struct weft_cache_name *value);
/* The id that an argument is, or that it names. */
int cache_resolve(struct invocation *in, const char *argument, struct weft_blob_id *id);
/* Shows in->progress, which the caller has started; its user is the invocation. */
weft_cache_progress_fn cache_show_progress;
void cache_end_progress(struct invocation *in);
json_t *cache_name_json(const char *name, const struct weft_cache_name *value);

/* Puts the first argument, or standard input. */
int cache_store(struct invocation *in, struct weft_blob_id *id);
/* Gets the first argument. */
int cache_get_blob(struct invocation *in, bool as_file, const struct weft_blob **out);
/* Leaves *out as it is if the blob is no directory. Raises the limit on open files. */
int cache_open_directory(struct invocation *in, const struct weft_blob *blob, struct weft_cache_directory **out);
void cache_restore_file_limit(void);
/* Whether the directory, which may be NULL, stands for one file. If so, sets *entry. */
bool cache_is_single_file(const struct weft_cache_directory *directory, struct weft_cache_entry *entry);

/* Reads this host's copy of a name, which needs no majority. */
int cache_read_stale_name(struct invocation *in, const char *name, uint64_t deadline_ns, struct weft_blob_id *id);
/* Sets a cluster-wide pin to in->copies, or removes it. Prints nothing. */
int cache_pin_in_cluster(struct invocation *in, const char *argument);
/* Reads a cluster-wide pin from the configuration. -WEFT_ENOENT. */
int cache_read_pin(struct invocation *in, const char *argument, uint32_t *copies);
/* Waits until that version is as durable as the cluster-wide pin asks. */
int cache_await_copies(struct invocation *in, const char *pin, const struct weft_blob_id *id);
/* Whether this host knows a cluster-wide pin of the name. */
bool cache_has_pin(struct invocation *in, const char *name);
/* Waits until the cluster-wide pin protects that version from eviction, on this host or on enough others. */
int cache_await_protection(struct invocation *in, const char *pin, const struct weft_blob_id *id);
/* Adds to the last error how to set the name back, if a host keeps its previous version. */
void cache_mention_previous(struct invocation *in, const char *name);
/* For less than a second. */
void cache_sleep(uint64_t duration_ns);
/* Returns an exit status. */
int cache_list_pins(struct invocation *in);

/* Opens the process's one output file. Gives a descriptor, or -1 and errno. */
int cache_output_open(const char *path, bool in_place);
/* Takes fd. Puts a complete file in place; otherwise removes it and keeps errno. Returns false, with errno, on failure. */
bool cache_output_close(int fd, const char *path, bool complete);

#endif
