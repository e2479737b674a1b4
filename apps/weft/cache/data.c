/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands that move data: put, get and broadcast.
 */
#include "cache/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/cache_retention.h>

#define WRITE_BYTES ((size_t)4 << 20)
#define LINKS_NAMED 5
#define HOLES_REPORTED_BYTES ((off_t)64 << 20)

static struct rlimit inherited_files; /* zero unless the limit was raised */

/* Each part of a directory takes a descriptor. */
static void raise_file_limit(void)
{
	if (getrlimit(RLIMIT_NOFILE, &inherited_files) == 0)
		(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){inherited_files.rlim_max, inherited_files.rlim_max});
}

void cache_restore_file_limit(void)
{
	if (inherited_files.rlim_max)
		(void)setrlimit(RLIMIT_NOFILE, &inherited_files);
}

static int fail_on(const char *what)
{
	return command_error("%s: %m", what);
}

/* Finds a bad name or version before the put evicts or pins anything. Setting the name checks again, atomically. */
static int check_name(struct invocation *in)
{
	struct weft_cache_name value;
	int rc = cache_read_name(in, in->name, &value);
	uint64_t version = rc == 0 ? value.version : 0;

	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	if (in->if_version == WEFT_CACHE_ANY_VERSION || in->if_version == version)
		return 0;
	return weft_set_error(WEFT_ECONFLICT, "the name %s has version %" PRIu64 ", not %" PRIu64, in->name, version,
			      in->if_version);
}

static void report_link(const char *path, const char *target, void *user)
{
	struct invocation *in = user;

	if (++in->outside_link_count <= LINKS_NAMED)
		(void)command_error("warning: %s/%s is a %slink out of the directory, to %s", in->arguments[0], path,
				    in->follow_links ? "dangling " : "", target);
}

static int store_directory(struct invocation *in, const struct weft_cache_put_opts *opts, struct weft_blob_id *id)
{
	int rc;

	raise_file_limit();
	rc = weft_cache_put_directory(in->cache, in->arguments[0], opts, in->deadline_ns, id);
	cache_end_progress(in);
	if (rc == 0 && in->outside_link_count && in->follow_links)
		(void)command_error("warning: %" PRIu64 " dangling %s", in->outside_link_count,
				    in->outside_link_count == 1 ? "link is stored as it is"
								: "links are stored as they are");
	else if (rc == 0 && in->outside_link_count)
		(void)command_error("warning: other hosts may lack the targets of %" PRIu64
				    " link%s; --follow-links stores the targets",
				    in->outside_link_count, in->outside_link_count == 1 ? "" : "s");
	return rc;
}

int cache_store(struct invocation *in, struct weft_blob_id *id)
{
	bool is_stdin = !in->argument_count || strcmp(in->arguments[0], "-") == 0;
	int fd = is_stdin ? STDIN_FILENO : open(in->arguments[0], O_RDONLY | O_CLOEXEC), rc;
	struct weft_cache_put_opts opts;
	struct stat info = {0};

	if (fd < 0)
		return weft_set_error(WEFT_EIO, "%s: %m", in->arguments[0]);
	weft_cache_put_opts_init(&opts, sizeof opts);
	opts.shared = in->shared;
	opts.pin = in->pin;
	opts.numa_node = in->numa_node;
	opts.on_progress = cache_show_progress;
	opts.on_outside_link = report_link;
	opts.follow_links = in->follow_links;
	opts.compact = !in->expand;
	opts.user = in;
	(void)fstat(fd, &info);
	if (!in->keep_holes && S_ISREG(info.st_mode) && info.st_size - info.st_blocks * 512 > HOLES_REPORTED_BYTES &&
	    lseek(fd, 0, SEEK_CUR) == 0 && !is_stdin && lseek(fd, 0, SEEK_HOLE) < info.st_size)
		(void)command_error("warning: the holes of %s take memory; --keep-holes leaves them out",
				    in->arguments[0]);
	if (!is_stdin)
		(void)lseek(fd, 0, SEEK_SET);
	progress_start(&in->progress, "storing", 0, fd);
	if (!is_stdin && (S_ISDIR(info.st_mode) || (in->keep_holes && S_ISREG(info.st_mode)))) {
		rc = store_directory(in, &opts, id);
	} else {
		rc = weft_cache_put_fd(in->cache, fd, &opts, in->deadline_ns, id);
		cache_end_progress(in);
		if (rc == -WEFT_EIO)
			weft_set_error(WEFT_EIO, "cannot store %.200s: %s",
				       is_stdin ? "standard input" : in->arguments[0], weft_last_error());
	}
	if (!is_stdin)
		close(fd);
	return rc;
}

/* Without any pin, --wait would promise nothing. */
static int check_pinned(struct invocation *in, bool *is_pinned_in_cluster)
{
	uint32_t copies;
	int rc = in->name && !in->has_copies ? cache_read_pin(in, in->name, &copies)
		 : in->has_copies            ? 0
					     : -WEFT_ENOENT;

	*is_pinned_in_cluster = rc == 0;
	if (rc != -WEFT_ENOENT && rc != -WEFT_ECONNREFUSED) /* the second: there is no cluster */
		return rc;
	return in->pin ? 0
		       : weft_set_error(WEFT_EINVAL,
					"--wait needs --pin, --copies, or a name that is pinned cluster-wide");
}

/* Sets the name and the cluster-wide pin. A mapping keeps the blob from eviction until the pin does. */
static int publish(struct invocation *in, const char *pin, const struct weft_blob_id *id, struct weft_cache_name *value)
{
	const struct weft_cache_get_opts local = {.size = sizeof local, .local_only = true};
	bool is_pinned = in->has_copies || (in->name && cache_has_pin(in, in->name));
	struct weft_cache_directory *directory = NULL;
	const struct weft_blob *blob = NULL;
	int rc = is_pinned ? weft_cache_get(in->cache, id, &local, in->deadline_ns, &blob) : 0;

	if (blob && weft_blob_is_directory(blob))
		rc = weft_cache_directory_open(in->cache, id, &local, in->deadline_ns, &directory);
	if (rc == -WEFT_ENOENT)
		rc = weft_set_error(WEFT_ENOSPC,
				    "other puts have evicted the blob before it could be pinned; try again");
	if (rc == 0 && in->name)
		rc = weft_cache_name_set(in->cache, in->name, id, in->if_version, cache_deadline(in), value);
	if (rc == 0 && in->has_copies)
		rc = cache_pin_in_cluster(in, pin);
	if (rc == 0 && is_pinned)
		rc = cache_await_protection(in, pin, id);
	weft_cache_directory_close(&directory);
	if (blob)
		weft_blob_release(blob);
	return rc;
}

static int make_durable(struct invocation *in, const char *pin, const struct weft_blob_id *id, bool awaits_copies)
{
	int rc = 0;

	if (in->wait && in->pin)
		rc = weft_cache_sync(in->cache, id, in->deadline_ns);
	return rc == 0 && awaits_copies ? cache_await_copies(in, pin, id) : rc;
}

static int run_put(struct invocation *in)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_name value = {0};
	struct weft_blob_id id;
	bool awaits_copies = false;
	int rc;

	if (in->has_copies && !in->copies)
		usage_error("--copies needs at least 1; `weft cache pin --copies 0` ends a pin");
	if (in->keep_holes && (in->expand || !in->argument_count || strcmp(in->arguments[0], "-") == 0))
		usage_error("--keep-holes needs the path of a file, and excludes --expand");
	weft__cache_retain_puts(in->cache, in->has_copies || in->name);
	rc = (in->name ? check_name(in) : 0) ?: (in->wait ? check_pinned(in, &awaits_copies) : 0) ?: cache_store(in, &id);
	if (rc < 0)
		return cluster_status(rc);
	weft_blob_id_format(&id, text);
	rc = publish(in, in->name ?: text, &id, &value);
	weft__cache_retain_puts(in->cache, false);
	if (rc == -WEFT_ENOSPC)
		return cluster_status(rc);
	if (rc == 0)
		rc = make_durable(in, in->name ?: text, &id, awaits_copies);
	if (rc < 0) {
		char reason[512];

		snprintf(reason, sizeof reason, "%s", weft_last_error());
		return cluster_status(weft_set_error(-rc, "%s; the blob is stored%s as %s", reason,
						     in->pin ? " and pinned" : "", text));
	}
	if (in->cluster.json)
		print_json_line(in->name ? cache_name_json(in->name, &value) : json_pack("{s:s}", "id", text));
	else
		puts(text);
	return 0;
}

static const struct argp_option put_options[] = {
	{"name", OPTION_NAME, "NAME", 0, "point this name to the blob", 0},
	{"if-version", OPTION_IF_VERSION, "N", 0, "only if the name has this version (0: if it does not exist)", 0},
	{"shared", OPTION_SHARED, NULL, 0, "let other users read it", 0},
	{"pin", OPTION_PIN, NULL, 0, "protect it from eviction", 0},
	{"numa", OPTION_NUMA, "NODE", 0, "place it on this NUMA node, or 'interleave'", 0},
	{"copies", OPTION_COPIES, "N", 0, "pin it, or its name, cluster-wide on this many hosts or 'all'", 0},
	{"wait", OPTION_WAIT, NULL, 0, "wait until it is as durable as its pins ask", 0},
	FOLLOW_LINKS_OPTION,
	KEEP_HOLES_OPTION,
	{"expand", OPTION_EXPAND, NULL, 0, "store a directory's hard links and sparse files whole, as weft 0.2 does",
	 0},
	CACHE_OPTIONS};
const struct subcommand cache_put = {
	put_options, "[FILE|DIRECTORY]", "Store a file, a directory or standard input, and print its id.", 0, 1, false,
	run_put};

static struct weft_cache_get_opts start_get(struct invocation *in)
{
	progress_start(&in->progress, "fetching", 0, -1);
	return (struct weft_cache_get_opts){.size = sizeof(struct weft_cache_get_opts),
					    .local_only = in->local,
					    .on_progress = cache_show_progress,
					    .user = in};
}

static int end_get(struct invocation *in, int rc)
{
	if (rc == 0 && in->progress.total_bytes)
		in->progress_bytes = in->progress.total_bytes;
	cache_end_progress(in);
	if (rc == -WEFT_ENOENT && !in->local)
		cache_mention_previous(in, in->arguments[0]);
	return cache_explain_timeout(rc, in->deadline_ns, "waiting for the blob");
}

int cache_get_blob(struct invocation *in, bool as_file, const struct weft_blob **out)
{
	struct weft_cache_get_opts opts;
	struct weft_blob_id id;
	int rc = cache_resolve(in, in->arguments[0], &id);

	if (rc < 0)
		return rc;
	opts = start_get(in);
	opts.as_file = as_file;
	return end_get(in, weft_cache_get(in->cache, &id, &opts, in->deadline_ns, out));
}

int cache_open_directory(struct invocation *in, const struct weft_blob *blob, struct weft_cache_directory **out)
{
	struct weft_cache_get_opts opts;

	if (!weft_blob_is_directory(blob))
		return 0;
	raise_file_limit();
	opts = start_get(in);
	return end_get(in, weft_cache_directory_open(in->cache, &blob->id, &opts, in->deadline_ns, out));
}

bool cache_is_single_file(const struct weft_cache_directory *directory, struct weft_cache_entry *entry)
{
	struct weft_cache_entry first;

	if (!directory || weft_cache_directory_count(directory) != 1 ||
	    weft_cache_directory_entry(directory, 0, &first, sizeof first) < 0 || !S_ISREG(first.mode) ||
	    strcmp(first.path, WEFT_CACHE_SINGLE_FILE) != 0)
		return false;
	*entry = first;
	return true;
}

static bool write_range(struct invocation *in, const struct weft_cache_entry *file, struct weft_cache_extent range,
			int fd)
{
	for (uint64_t at = range.offset, end = at + range.len_bytes; at < end;) {
		ssize_t written = write(fd, (const char *)file->data + at, MIN(end - at, WRITE_BYTES));

		if (written < 0 && errno != EINTR)
			return false;
		at += written > 0 ? (uint64_t)written : 0;
		cache_show_progress(at, file->size_bytes, in);
	}
	return true;
}

/* Only an empty file can take holes. */
static bool write_blob(struct invocation *in, const struct weft_cache_entry *file, int fd, bool is_empty)
{
	struct stat info;
	bool has_holes = file->extents && is_empty && fstat(fd, &info) == 0 && S_ISREG(info.st_mode), is_written;

	progress_start(&in->progress, "writing", file->size_bytes, fd);
	is_written = has_holes ? ftruncate(fd, (off_t)file->size_bytes) == 0
			       : write_range(in, file, (struct weft_cache_extent){0, file->size_bytes}, fd);
	for (size_t i = 0; has_holes && is_written && i < file->extent_count; i++)
		is_written = lseek(fd, (off_t)file->extents[i].offset, SEEK_SET) >= 0 &&
			     write_range(in, file, file->extents[i], fd);
	if (is_written)
		cache_end_progress(in);
	return is_written;
}

static bool write_output(struct invocation *in, const struct weft_cache_entry *file, const char *path, bool in_place)
{
	int fd = cache_output_open(path, in_place);

	return fd >= 0 && cache_output_close(fd, path, write_blob(in, file, fd, true));
}

static int copy_blob(struct invocation *in, const struct weft_cache_entry *file, bool to_file)
{
	const char *path = in->output, *name = in->file ?: in->arguments[0], *slash = strrchr(name, '/');
	char inside[PATH_MAX + WEFT_CACHE_NAME_MAX];
	struct stat info;

	if (!to_file)
		return write_blob(in, file, STDOUT_FILENO, false) ? 0 : fail_on("standard output");
	if (stat(path, &info) == 0 && S_ISDIR(info.st_mode)) {
		snprintf(inside, sizeof inside, "%s/%s", path, slash ? slash + 1 : name);
		path = inside;
	}
	if (write_output(in, file, path, false))
		return 0;
	/* A file may be writable but not replaceable: it is a mount point, or its directory is read-only or sticky. */
	if ((errno == EBUSY || errno == EACCES || errno == EPERM || errno == EROFS) &&
	    write_output(in, file, path, true))
		return 0;
	return fail_on(path);
}

static int open_one_file(struct invocation *in, const struct weft_blob *blob, struct weft_cache_directory **directory,
			 struct weft_cache_entry *file)
{
	struct weft_cache_get_opts opts = start_get(in);
	int rc = weft_cache_directory_open_lazy(in->cache, &blob->id, &opts, in->deadline_ns, directory);

	if (rc == 0)
		rc = weft_cache_directory_find(*directory, in->file, file, sizeof *file);
	if (rc < 0)
		return rc;
	if (!S_ISREG(file->mode))
		return weft_set_error(WEFT_EINVAL, "%.200s is a directory; --file takes one file", in->file);
	rc = end_get(in, weft_cache_directory_fetch(*directory, in->file, &opts, in->deadline_ns));
	return rc ?: weft_cache_directory_find(*directory, in->file, file, sizeof *file);
}

static int run_get(struct invocation *in)
{
	bool to_file = in->output && strcmp(in->output, "-") != 0;
	struct weft_cache_directory *directory = NULL;
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_entry file;
	const struct weft_blob *blob;
	int status, rc;

	if (in->cluster.json && !to_file)
		usage_error("--json needs -o FILE, because the blob would go to standard output");
	rc = cache_get_blob(in, false, &blob);
	if (rc < 0)
		return cluster_status(rc);
	file = (struct weft_cache_entry){.data = blob->data, .size_bytes = blob->size_bytes};
	rc = in->file ? open_one_file(in, blob, &directory, &file) : cache_open_directory(in, blob, &directory);
	if (rc < 0)
		status = cluster_status(rc);
	else if (!directory || in->file || cache_is_single_file(directory, &file))
		status = copy_blob(in, &file, to_file);
	else if (to_file)
		status = tree_copy(in, directory, in->output);
	else
		status = command_error("%s is a directory; use -o DIRECTORY, or `weft cache run`", in->arguments[0]);
	if (status == 0 && in->cluster.json)
		print_json_line(
			json_pack("{s:s, s:I}", "id", weft_blob_id_format(&blob->id, text), "size_bytes",
				  (json_int_t)(directory && !in->file ? tree_bytes(directory) : file.size_bytes)));
	weft_cache_directory_close(&directory);
	weft_blob_release(blob);
	return status;
}

static const struct argp_option get_options[] = {{"output", 'o', "PATH", 0, "write to this file or directory", 0},
						 {"file", OPTION_FILE, "PATH", 0,
						  "fetch and write only this file of a directory", 0},
						 {"local", OPTION_LOCAL, NULL, 0, "do not fetch from other hosts", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_get = {
	get_options, "ID|NAME", "Write out a blob or directory, fetching it first if necessary.", 1, 1, false, run_get};

static int run_broadcast(struct invocation *in)
{
	struct weft_cache_broadcast_opts opts;
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id;
	uint64_t hosts = 0;
	int rc = cache_resolve(in, in->arguments[0], &id);

	if (rc < 0)
		return cluster_status(rc);
	weft_cache_broadcast_opts_init(&opts, sizeof opts);
	opts.members = in->members;
	opts.pin = in->pin;
	opts.on_progress = cache_show_progress;
	opts.user = in;
	progress_start(&in->progress, "broadcasting", 0, -1);
	rc = weft_cache_broadcast(in->cache, &id, &opts, in->deadline_ns, &hosts);
	rc = cache_explain_timeout(rc, in->deadline_ns, "waiting for the receivers, which go on fetching");
	if (rc == 0)
		in->progress_bytes = in->progress.total_bytes;
	cache_end_progress(in);
	weft_blob_id_format(&id, text);
	if (rc == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s, s:I}", "id", text, "hosts", (json_int_t)hosts));
	else if (rc == 0)
		printf("%s is on %" PRIu64 " other host%s\n", text, hosts, hosts == 1 ? "" : "s");
	return cluster_status(rc);
}

static const struct argp_option broadcast_options[] = {{"to", OPTION_TO, "MEMBERS", 0,
							"only to these members, separated by commas", 0},
						       {"pin", OPTION_PIN, NULL, 0,
							"protect it from eviction on each host", 0},
						       CACHE_OPTIONS};
const struct subcommand cache_broadcast = {
	broadcast_options, "ID|NAME", "Copy a blob to the cluster's hosts, and wait until they have it.", 1, 1, false,
	run_broadcast};
