/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The subcommands that move data: put, get, run and broadcast.
 */
#include "cache/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/child.h>

#define WRITE_BYTES ((size_t)4 << 20)
#define STATUS_CANNOT_RUN 126
#define STATUS_NO_COMMAND 127

static struct rlimit inherited_files; /* zero unless the limit was raised */

/* Each part of a directory takes a descriptor. */
static void raise_file_limit(void)
{
	if (getrlimit(RLIMIT_NOFILE, &inherited_files) == 0)
		(void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){inherited_files.rlim_max, inherited_files.rlim_max});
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

static int run_put(struct invocation *in)
{
	bool is_stdin = !in->argument_count || strcmp(in->arguments[0], "-") == 0;
	int fd = is_stdin ? STDIN_FILENO : open(in->arguments[0], O_RDONLY | O_CLOEXEC), rc;
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_put_opts opts;
	struct weft_cache_name value;
	struct weft_blob_id id;
	struct stat info;

	if (fd < 0)
		return fail_on(in->arguments[0]);
	weft_cache_put_opts_init(&opts, sizeof opts);
	opts.shared = in->shared;
	opts.pin = in->pin;
	opts.numa_node = in->numa_node;
	opts.on_progress = cache_show_progress;
	opts.user = in;
	progress_start(&in->progress, "storing", 0, fd);
	rc = in->name ? check_name(in) : 0;
	if (rc == 0 && !is_stdin && fstat(fd, &info) == 0 && S_ISDIR(info.st_mode)) {
		raise_file_limit();
		rc = weft_cache_put_directory(in->cache, in->arguments[0], &opts, in->deadline_ns, &id);
	} else if (rc == 0) {
		rc = weft_cache_put_fd(in->cache, fd, &opts, in->deadline_ns, &id);
	}
	cache_end_progress(in);
	if (!is_stdin)
		close(fd);
	if (rc < 0)
		return cluster_status(rc);
	weft_blob_id_format(&id, text);
	if (in->name)
		rc = weft_cache_name_set(in->cache, in->name, &id, in->if_version, cache_deadline(in), &value);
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

static const struct argp_option put_options[] = {{"name", OPTION_NAME, "NAME", 0, "point this name to the blob", 0},
						 {"if-version", OPTION_IF_VERSION, "N", 0,
						  "only if the name has this version (0: if it does not exist)", 0},
						 {"shared", OPTION_SHARED, NULL, 0, "let other users read it", 0},
						 {"pin", OPTION_PIN, NULL, 0, "protect it from eviction", 0},
						 {"numa", OPTION_NUMA, "NODE", 0,
						  "place it on this NUMA node, or 'interleave'", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_put = {
	put_options, "[FILE|DIRECTORY]", "Store a file, a directory or standard input, and print its id.", 0, 1, false,
	run_put};

/* Sets *directory only if the blob is one. */
static int get_blob(struct invocation *in, bool as_file, const struct weft_blob **out,
		    struct weft_cache_directory **directory)
{
	struct weft_cache_get_opts opts;
	struct weft_blob_id id;
	int rc = cache_resolve(in, in->arguments[0], &id);

	if (rc < 0)
		return rc;
	weft_cache_get_opts_init(&opts, sizeof opts);
	opts.local_only = in->local;
	opts.as_file = as_file;
	opts.on_progress = cache_show_progress;
	opts.user = in;
	progress_start(&in->progress, "fetching", 0, -1);
	rc = weft_cache_get(in->cache, &id, &opts, in->deadline_ns, out);
	if (rc == 0 && weft_blob_is_directory(*out)) {
		raise_file_limit();
		rc = weft_cache_directory_open(in->cache, &id, &opts, in->deadline_ns, directory);
		if (rc < 0)
			weft_blob_release(*out);
	}
	rc = cache_explain_timeout(rc, in->deadline_ns, "waiting for the blob");
	if (rc == 0)
		in->progress_bytes = *directory ? cache_tree_bytes(*directory) : (*out)->size_bytes;
	cache_end_progress(in);
	return rc;
}

static bool write_blob(struct invocation *in, const struct weft_blob *blob, int fd)
{
	progress_start(&in->progress, "writing", blob->size_bytes, fd);
	for (uint64_t done = 0; done < blob->size_bytes;) {
		uint64_t rest = blob->size_bytes - done;
		ssize_t written = write(fd, (const char *)blob->data + done, rest < WRITE_BYTES ? rest : WRITE_BYTES);

		if (written < 0 && errno != EINTR)
			return false;
		done += written > 0 ? (uint64_t)written : 0;
		cache_show_progress(done, blob->size_bytes, in);
	}
	cache_end_progress(in);
	return true;
}

static int copy_blob(struct invocation *in, const struct weft_blob *blob, bool to_file)
{
	int fd = to_file ? cache_output_open(in->output) : STDOUT_FILENO;
	bool written = fd >= 0 && write_blob(in, blob, fd);

	if (fd >= 0 && to_file)
		written = cache_output_close(fd, in->output, written);
	return written ? 0 : fail_on(to_file ? in->output : "standard output");
}

static int run_get(struct invocation *in)
{
	bool to_file = in->output && strcmp(in->output, "-") != 0;
	struct weft_cache_directory *directory = NULL;
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	const struct weft_blob *blob;
	int status, rc;

	if (in->cluster.json && !to_file)
		usage_error("--json needs -o FILE, because the blob would go to standard output");
	rc = get_blob(in, false, &blob, &directory);
	if (rc < 0)
		return cluster_status(rc);
	if (!directory)
		status = copy_blob(in, blob, to_file);
	else if (to_file)
		status = cache_tree_copy(in, directory, in->output);
	else
		status = command_error("%s is a directory; use -o DIRECTORY, or `weft cache run`", in->arguments[0]);
	if (status == 0 && in->cluster.json)
		print_json_line(json_pack("{s:s, s:I}", "id", weft_blob_id_format(&blob->id, text), "size_bytes",
					  (json_int_t)(directory ? cache_tree_bytes(directory) : blob->size_bytes)));
	weft_cache_directory_close(&directory);
	weft_blob_release(blob);
	return status;
}

static const struct argp_option get_options[] = {{"output", 'o', "PATH", 0, "write to this file or directory", 0},
						 {"local", OPTION_LOCAL, NULL, 0, "do not fetch from other hosts", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_get = {
	get_options, "ID|NAME", "Write out a blob or directory, fetching it first if necessary.", 1, 1, false, run_get};

/* Gives a copy of the argument with each {} replaced, or NULL. */
static char *substitute(const char *argument, const char *path)
{
	char *result = NULL;
	size_t len;
	FILE *text = open_memstream(&result, &len);

	if (!text)
		return NULL;
	for (const char *mark; (mark = strstr(argument, "{}")); argument = mark + 2)
		fprintf(text, "%.*s%s", (int)(mark - argument), argument, path);
	fputs(argument, text);
	(void)fclose(text);
	return result;
}

/* Passes signals on, except those from the terminal, which the command gets anyway. */
static int supervise(struct child *child, const sigset_t *signals)
{
	while (!weft__child_has_ended(child)) {
		siginfo_t info;

		if (sigwaitinfo(signals, &info) > 0 && info.si_signo != SIGCHLD && info.si_code != SI_KERNEL)
			weft__child_signal_command(child, info.si_signo);
	}
	return weft__child_exit_status(weft__child_reap(child));
}

/* execvp would hand a blob that is no program to the shell. */
static void execute(char **argv, void *user)
{
	(void)user;
	if (inherited_files.rlim_max)
		(void)setrlimit(RLIMIT_NOFILE, &inherited_files);
	(strchr(argv[0], '/') ? execv : execvp)(argv[0], argv);
}

static int spawn_and_wait(char **command, const char *blob_path)
{
	static const int forwarded[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
	sigset_t signals, before;
	struct child_spec spec = {.argv = command, .mask = &before, .group = CHILD_CALLERS_GROUP, .exec = execute};
	struct child child = {0};
	int error;

	sigemptyset(&signals);
	for (size_t i = 0; i < sizeof forwarded / sizeof *forwarded; i++)
		sigaddset(&signals, forwarded[i]);
	(void)signal(SIGCHLD, SIG_DFL);
	pthread_sigmask(SIG_BLOCK, &signals, &before);
	error = weft__child_start(&spec, &child) ? child.exec_error : errno;
	if (!error)
		return supervise(&child, &signals);
	if (child.pid)
		weft__child_reap(&child);
	errno = error;
	if (strcmp(command[0], blob_path) != 0)
		fail_on(command[0]);
	else
		fail_on(error == ENOENT ? "cannot find the blob's interpreter" : "cannot execute the blob");
	return error == ENOENT ? STATUS_NO_COMMAND : STATUS_CANNOT_RUN;
}

static int run_with_path(const struct invocation *in, const char *path)
{
	int count = in->argument_count - 1, made = 0, status;
	char **command = calloc((size_t)count + 1, sizeof *command);

	while (command && made < count && (command[made] = substitute(in->arguments[made + 1], path)))
		made++;
	status = command && command[0] && made == count ? spawn_and_wait(command, path)
							: fail_on("the command's arguments");
	while (made > 0)
		free(command[--made]);
	free(command);
	return status;
}

/* This process stays, so that the blob counts as mapped. Its pid makes a path that also works where descriptors are closed. */
static int run_run(struct invocation *in)
{
	struct weft_cache_directory *directory = NULL;
	char self[16] = "", descriptors[32], path[64];
	const struct weft_blob *blob;
	struct tree_view view;
	int status, rc;

	if (readlink("/proc/self", self, sizeof self - 1) < 0) /* not getpid: /proc may be of another pid namespace */
		return fail_on("/proc/self");
	snprintf(descriptors, sizeof descriptors, "/proc/%s/fd", self);
	rc = get_blob(in, true, &blob, &directory);
	if (rc < 0)
		return cluster_status(rc);
	if (!directory) {
		snprintf(path, sizeof path, "%s/%d", descriptors, weft_blob_fd(blob));
		status = run_with_path(in, path);
	} else if ((status = cache_view_open(in, directory, descriptors, &view)) == 0) {
		status = run_with_path(in, view.path);
		cache_view_close(&view);
	}
	weft_cache_directory_close(&directory);
	weft_blob_release(blob);
	return status;
}

static const struct argp_option run_options[] = {{"local", OPTION_LOCAL, NULL, 0, "do not fetch from other hosts", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_run = {run_options,
				     "ID|NAME -- COMMAND [ARGUMENT...]",
				     "Run a command with each {} replaced by a path to the blob or directory.",
				     2,
				     INT_MAX,
				     false,
				     run_run};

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
