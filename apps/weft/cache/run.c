/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft cache run`: gives a command a path to a blob or directory, and stays until it exits.
 */
#include "cache/passthrough.h"
#include "cache/tree.h"

#include <elf.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/child.h>

#define STATUS_CANNOT_RUN 126
#define STATUS_NO_COMMAND 127
#define BLOB_FILE "blob"
#define SINGLE_FILE_MANIFEST_BYTES 128 /* at most */

struct run_content {
	const struct weft_blob *blob;
	struct weft_cache_directory *directory; /* NULL unless it is needed */
	const char *file;                       /* the path in the tree that {} stands for, or NULL for the root */
	struct passthrough *mounted_files;      /* may be NULL */
	char pid[16], descriptors[32];          /* /proc/PID/fd, which also works where descriptors are closed */
};

static int fail_on(const char *what)
{
	return command_error("%s: %m", what);
}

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

/*
 * Exits with the command's status, and leaves the tree to its background processes. The guard holds the tree until they have
 * ended, but kills them if its socket closes. So a forked process keeps that open, and serves the mounted files.
 */
static _Noreturn void exit_before_descendants(const struct child *child, struct passthrough *files, int status)
{
	int kept[] = {child->fd, files ? passthrough_stop(files) : -1};
	pid_t pid = fork();

	if (pid > 0)
		_exit(status);
	if (pid == 0)
		shared_tree_detach(kept, 2);
	if (files)
		passthrough_serve(files, child->fd);
	while (poll(&(struct pollfd){.fd = child->fd, .events = POLLIN}, 1, -1) < 0)
		continue;
	_exit(status);
}

/* Passes signals on, except those from the terminal, which the command gets anyway. */
static int supervise(struct child *child, const sigset_t *signals, struct passthrough *files)
{
	int status;

	while (!weft__child_has_ended(child)) {
		siginfo_t info;

		if (sigwaitinfo(signals, &info) > 0 && info.si_signo != SIGCHLD && info.si_code != SI_KERNEL)
			weft__child_signal_command(child, info.si_signo);
	}
	status = weft__child_exit_status(weft__child_collect(child));
	if (child->pid)
		exit_before_descendants(child, files, status);
	return status;
}

/* execvp would hand a blob that is no program to the shell. */
static void execute(char **argv, void *user)
{
	(void)user;
	cache_restore_file_limit();
	(strchr(argv[0], '/') ? execv : execvp)(argv[0], argv);
}

static int spawn_and_wait(char **command, const char *blob_path, int held_fd, struct passthrough *files)
{
	static const int forwarded[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
	sigset_t signals, before;
	struct child_spec spec = {.argv = command,
				  .mask = &before,
				  .group = CHILD_CALLERS_GROUP,
				  .exec = execute,
				  .held_fd = held_fd,
				  .keeps_leftovers = held_fd >= 0};
	struct child child = {0};
	int error;

	sigemptyset(&signals);
	for (size_t i = 0; i < sizeof forwarded / sizeof *forwarded; i++)
		sigaddset(&signals, forwarded[i]);
	(void)signal(SIGCHLD, SIG_DFL);
	pthread_sigmask(SIG_BLOCK, &signals, &before);
	error = weft__child_start(&spec, &child) ? child.exec_error : errno;
	if (!error)
		return supervise(&child, &signals, files);
	if (child.pid)
		weft__child_reap(&child);
	errno = error;
	if (strcmp(command[0], blob_path) != 0)
		fail_on(command[0]);
	else
		fail_on(error == ENOENT ? "cannot find the blob's interpreter" : "cannot execute the blob");
	return error == ENOENT ? STATUS_NO_COMMAND : STATUS_CANNOT_RUN;
}

static int run_with_path(const struct invocation *in, const struct run_content *content, const char *path, int held_fd)
{
	int count = in->argument_count - 1, made = 0, status;
	char **command = calloc((size_t)count + 1, sizeof *command);

	while (command && made < count && (command[made] = substitute(in->arguments[made + 1], path)))
		made++;
	status = command && command[0] && made == count ? spawn_and_wait(command, path, held_fd, content->mounted_files)
							: fail_on("the command's arguments");
	while (made > 0)
		free(command[--made]);
	free(command);
	return status;
}

static bool uses_path(const struct invocation *in)
{
	for (int i = 1; i < in->argument_count; i++)
		if (strstr(in->arguments[i], "{}"))
			return true;
	return false;
}

static int run_from_memory(const struct invocation *in, const struct run_content *content)
{
	char path[64];

	snprintf(path, sizeof path, "%s/%d", content->descriptors, weft_blob_fd(content->blob));
	return run_with_path(in, content, path, -1);
}

static struct tree_source source_of(const struct run_content *content)
{
	const struct weft_blob *blob = content->blob;

	return (struct tree_source){.directory = content->directory,
				    .file = {.path = BLOB_FILE,
					     .data = blob->data,
					     .size_bytes = blob->size_bytes,
					     .mode = S_IFREG | ACCESSPERMS,
					     .fd = blob->size_bytes >= WEFT_BLOB_CHUNK_BYTES ? weft_blob_fd(blob) : -1},
				    .link_directory = content->descriptors};
}

/* Trees of one version but of different kinds have different suffixes. */
static int open_tree(const struct run_content *content, const char *suffix, struct shared_tree *tree)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], key[sizeof id + sizeof content->pid];

	snprintf(key, sizeof key, "%s%s%s", weft_blob_id_format(&content->blob->id, id), *suffix ? "." : "", suffix);
	return shared_tree_open(key, tree);
}

static int run_in_tree(const struct invocation *in, const struct run_content *content, const struct shared_tree *tree,
		       const char *root)
{
	char path[PATH_MAX + NAME_MAX];

	snprintf(path, sizeof path, "%s%s%s", root, content->file ? "/" : "", content->file ?: "");
	return run_with_path(in, content, path, tree->watchdog_fd);
}

/* Returns an exit status, or -1 if the command has not run. */
static int run_mounted(struct invocation *in, struct run_content *content)
{
	struct tree_source source = source_of(content);
	struct mounted_tree mounted;
	struct shared_tree tree;
	int status = -1;

	source.large_files = LARGE_EMPTY;
	if (!mounted_tree_file_count(&source) || open_tree(content, "mount", &tree) < 0)
		return -1;
	if (mounted_tree_open(&tree, &source, &mounted) && shared_tree_fill(in, &tree, &source) == 0 &&
	    mounted_tree_attach(&source, &mounted)) {
		content->mounted_files = mounted.files;
		status = run_in_tree(in, content, &tree, mounted.path);
	}
	mounted_tree_close(&mounted);
	shared_tree_close(&tree);
	return status;
}

static int open_directory(struct invocation *in, struct run_content *content)
{
	return content->directory ? 0 : cache_open_directory(in, content->blob, &content->directory);
}

static int fill_tree(struct invocation *in, struct run_content *content, struct shared_tree *tree)
{
	int rc = open_directory(in, content);
	struct tree_source source = source_of(content);

	source.large_files = in->no_copy ? LARGE_LINKED : LARGE_COPIED;
	if (rc == 0 && !shared_tree_can_execute(tree)) {
		rc = weft_set_error(WEFT_EIO, "TMPDIR is mounted noexec; to run programs, set it to another place");
		if (!content->directory)
			return rc;
		(void)command_error("warning: %s", weft_last_error());
		rc = 0;
	}
	return rc ?: shared_tree_fill(in, tree, &source);
}

/* Root's command gets the copy through a mount, where the host allows that. */
static int run_in_copy(const struct invocation *in, const struct run_content *content, const struct shared_tree *tree)
{
	if (geteuid() == 0 && !in->copy && !in->no_copy) {
		struct mounted_tree mounted;
		int status = mounted_tree_open(tree, NULL, &mounted) && mounted_tree_attach(NULL, &mounted)
				     ? run_in_tree(in, content, tree, mounted.path)
				     : -1;

		mounted_tree_close(&mounted);
		if (status >= 0)
			return status;
	}
	return run_in_tree(in, content, tree, tree->path);
}

/* Returns an exit status, or an error if the command has not run. Links to this process's descriptors cannot be shared. */
static int run_copied(struct invocation *in, struct run_content *content, bool must_copy)
{
	struct shared_tree tree;
	int rc = open_tree(content, in->no_copy ? content->pid : "", &tree);

	if (rc < 0)
		return rc;
	if (!shared_tree_is_complete(&tree))
		rc = must_copy || !passthrough_is_likely() ? fill_tree(in, content, &tree) : -WEFT_EAGAIN;
	if (!in->no_copy) /* the parts may be evicted now */
		weft_cache_directory_close(&content->directory);
	if (rc == 0)
		rc = run_in_copy(in, content, &tree);
	shared_tree_close(&tree);
	return rc;
}

/* Only a tiny manifest can stand for a single file, so other directories need not be opened for this. */
static int find_file(struct invocation *in, struct run_content *content)
{
	int rc = content->blob->size_bytes <= SINGLE_FILE_MANIFEST_BYTES ? open_directory(in, content) : 0;
	struct weft_cache_entry entry;

	if (!weft_blob_is_directory(content->blob))
		content->file = BLOB_FILE;
	else if (cache_is_single_file(content->directory, &entry))
		content->file = WEFT_CACHE_SINGLE_FILE;
	return rc;
}

/* A file on the cache's disk has no seals, so root could overwrite it. Its mode or mount may also deny access. */
static bool can_link(int fd, bool is_program)
{
	int seals = fcntl(fd, F_GET_SEALS);
	char path[32];

	if (seals > 0 && seals & ~F_SEAL_SEAL)
		return true;
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	return faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) < 0 &&
	       faccessat(AT_FDCWD, path, is_program ? R_OK | X_OK : R_OK, AT_EACCESS) == 0;
}

static bool starts_with(const struct weft_blob *blob, const char *magic)
{
	return blob->size_bytes >= strlen(magic) && memcmp(blob->data, magic, strlen(magic)) == 0;
}

static bool can_link_all(const struct run_content *content)
{
	const struct weft_blob *blob = content->blob;
	struct tree_source source = source_of(content);

	if (!content->directory)
		return can_link(weft_blob_fd(blob), starts_with(blob, ELFMAG) || starts_with(blob, "#!"));
	for (size_t i = 0; i < tree_count(&source); i++) {
		struct weft_cache_entry entry = tree_entry(&source, i);

		if (entry.fd >= 0 && !can_link(entry.fd, entry.mode & S_IXUSR))
			return false;
	}
	return true;
}

/* A copy that exists comes first, because it needs none of the directory's parts. */
static int run_content(struct invocation *in, struct run_content *content)
{
	bool is_directory = weft_blob_is_directory(content->blob);
	int rc;

	if (in->no_copy) {
		rc = open_directory(in, content);
		if (rc < 0)
			return cluster_status(rc);
		in->no_copy = can_link_all(content);
	}
	if (!uses_path(in) || (in->no_copy && !is_directory))
		return cluster_status(open_directory(in, content)) ?: run_from_memory(in, content);
	rc = run_copied(in, content, in->copy || in->no_copy);
	if (rc == -WEFT_EAGAIN && (rc = open_directory(in, content)) == 0 && (rc = run_mounted(in, content)) < 0)
		rc = run_copied(in, content, true);
	if (rc >= 0 || is_directory || in->copy || !can_link_all(content))
		return rc < 0 ? cluster_status(rc) : rc;
	(void)command_error("warning: the blob gets a path in /proc, which realpath cannot resolve: %s",
			    weft_last_error());
	return run_from_memory(in, content);
}

static int run_run(struct invocation *in)
{
	struct run_content content = {0};
	int status;

	if (in->copy && in->no_copy)
		usage_error("give --copy or --no-copy, not both");
	/* Not getpid: /proc may be of another pid namespace. */
	if (readlink("/proc/self", content.pid, sizeof content.pid - 1) < 0)
		return fail_on("/proc/self");
	snprintf(content.descriptors, sizeof content.descriptors, "/proc/%s/fd", content.pid);
	status = cache_get_blob(in, true, &content.blob);
	if (status == -WEFT_ENOSPC ||
	    status == -WEFT_EQUOTA) /* a blob in a slab can be copied without a file of its own */
		status = cache_get_blob(in, false, &content.blob);
	status = cluster_status(status);
	if (status != 0)
		return status;
	status = cluster_status(find_file(in, &content)) ?: run_content(in, &content);
	weft_cache_directory_close(&content.directory);
	weft_blob_release(content.blob);
	return status;
}

static const struct argp_option run_options[] = {{"local", OPTION_LOCAL, NULL, 0, "do not fetch from other hosts", 0},
						 {"copy", OPTION_COPY, NULL, OPTION_EXACT,
						  "copy all files, and mount nothing", 0},
						 {"no-copy", OPTION_NO_COPY, NULL, 0,
						  "give large files paths in /proc instead of copying them", 0},
						 CACHE_OPTIONS};
const struct subcommand cache_run = {run_options,
				     "ID|NAME -- COMMAND [ARGUMENT...]",
				     "Run a command with each {} replaced by a path to the blob or directory.",
				     2,
				     INT_MAX,
				     false,
				     run_run};
