/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a cached directory to the file system, for `get -o` and `run`. It starts from a new, private directory. Each entry is
 * created by its last component, exclusively and without following links, so nothing can be written outside.
 */
#include "cache/cache.h"

#include <dirent.h>
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#define WRITE_BYTES ((uint64_t)4 << 20)
#define OPEN_DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define VIEW_PREFIX "weft-cache-run-"

struct extraction {
	struct invocation *in;
	const char *fd_directory; /* large files become links into it; NULL: they are copied */
	mode_t mode_mask;
	sigset_t signals; /* blocked, so that the tree can be removed first */
	uint64_t done_bytes;
	unsigned int depth;
	struct {
		int fd;
		mode_t mode;
	} open[WEFT_CACHE_DIRECTORY_DEPTH_MAX + 1];
};

static void remove_tree(int parent, const char *name) /* NOLINT(misc-no-recursion): as deep as the tree */
{
	struct dirent *child;
	DIR *directory;
	int fd;

	if (unlinkat(parent, name, 0) == 0 || errno == ENOENT)
		return;
	fd = openat(parent, name, OPEN_DIRECTORY);
	if (fd < 0 && errno == EACCES && fchmodat(parent, name, S_IRWXU, AT_SYMLINK_NOFOLLOW) == 0)
		fd = openat(parent, name, OPEN_DIRECTORY);
	if (fd < 0)
		return;
	(void)fchmod(fd, S_IRWXU);
	directory = fdopendir(fd);
	if (!directory) {
		close(fd);
		return;
	}
	while ((child = readdir(directory))) /* NOLINT(concurrency-mt-unsafe): the stream is this call's */
		if (strcmp(child->d_name, ".") != 0 && strcmp(child->d_name, "..") != 0)
			remove_tree(fd, child->d_name);
	closedir(directory);
	(void)unlinkat(parent, name, AT_REMOVEDIR);
}

/* ---- entries; these fail with errno ---- */

static bool is_interrupted(const struct extraction *extraction)
{
	sigset_t pending;

	sigpending(&pending);
	sigandset(&pending, &pending, &extraction->signals);
	errno = EINTR;
	return !sigisemptyset(&pending);
}

static bool write_file(struct extraction *extraction, int parent, const char *name,
		       const struct weft_cache_entry *entry)
{
	int fd = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR), error = 0;

	if (fd < 0)
		return false;
	for (uint64_t done = 0; done < entry->size_bytes && !error;) {
		ssize_t written = done && is_interrupted(extraction)
					  ? -1
					  : write(fd, (const char *)entry->data + done,
						  MIN(entry->size_bytes - done, WRITE_BYTES));

		if (written < 0)
			error = errno;
		else
			done += (uint64_t)written;
		cache_show_progress(extraction->done_bytes + done, extraction->in->progress.total_bytes,
				    extraction->in);
	}
	(void)fchmod(fd, entry->mode & extraction->mode_mask); /* some file systems have no modes */
	if (close(fd) < 0 && !error)
		error = errno;
	errno = error;
	return !error;
}

/* A program finds its libraries and data through /proc/self/exe, which has no path for a link to a blob. */
static bool is_program(const char *name, const struct weft_cache_entry *entry)
{
	return entry->mode & S_IXUSR && memcmp(entry->data, ELFMAG, SELFMAG) == 0 && !strstr(name, ".so");
}

/* A directory gets its mode last, because that may forbid writing. */
static void leave_directories(struct extraction *extraction, unsigned int depth)
{
	for (; extraction->depth > depth; extraction->depth--) {
		(void)fchmod(extraction->open[extraction->depth].fd, extraction->open[extraction->depth].mode);
		close(extraction->open[extraction->depth].fd);
	}
}

static bool create_entry(struct extraction *extraction, const struct weft_cache_entry *entry)
{
	const char *name = entry->path;
	unsigned int depth = 0;
	char link[64];
	int parent, fd;

	for (const char *slash; (slash = strchr(name, '/')); name = slash + 1)
		depth++;
	leave_directories(extraction, depth);
	parent = extraction->open[depth].fd;
	if (S_ISLNK(entry->mode))
		return symlinkat(entry->target, parent, name) == 0;
	if (extraction->fd_directory && entry->fd >= 0 && !is_program(name, entry)) {
		snprintf(link, sizeof link, "%s/%d", extraction->fd_directory, entry->fd);
		return symlinkat(link, parent, name) == 0;
	}
	if (S_ISREG(entry->mode))
		return write_file(extraction, parent, name, entry);
	fd = mkdirat(parent, name, S_IRWXU) == 0 ? openat(parent, name, OPEN_DIRECTORY) : -1;
	if (fd < 0)
		return false;
	extraction->depth = depth + 1;
	extraction->open[depth + 1].fd = fd;
	extraction->open[depth + 1].mode = entry->mode & extraction->mode_mask;
	return true;
}

/* ---- trees; these return an exit status ---- */

uint64_t cache_tree_bytes(const struct weft_cache_directory *directory)
{
	struct weft_cache_entry entry;
	uint64_t total_bytes = 0;

	for (size_t i = 0; weft_cache_directory_entry(directory, i, &entry, sizeof entry) == 0; i++)
		total_bytes += entry.size_bytes;
	return total_bytes;
}

static int extract(struct extraction *extraction, const struct weft_cache_directory *directory, int root,
		   const char *shown_root)
{
	struct weft_cache_entry entry;
	int error = 0;

	extraction->open[0].fd = root;
	progress_start(&extraction->in->progress, "writing", cache_tree_bytes(directory), -1);
	for (size_t i = 0; !error && weft_cache_directory_entry(directory, i, &entry, sizeof entry) == 0; i++) {
		if (is_interrupted(extraction) || !create_entry(extraction, &entry))
			error = errno;
		extraction->done_bytes += entry.size_bytes;
	}
	leave_directories(extraction, 0);
	cache_end_progress(extraction->in);
	errno = error;
	return error ? command_error("%s/%s: %m", shown_root, entry.path) : 0;
}

static void block_signals(struct extraction *extraction, sigset_t *before)
{
	static const int fatal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};
	struct sigaction action;

	sigemptyset(&extraction->signals);
	for (size_t i = 0; i < sizeof fatal / sizeof *fatal; i++)
		if (sigaction(fatal[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN) /* as under nohup */
			sigaddset(&extraction->signals, fatal[i]);
	pthread_sigmask(SIG_BLOCK, &extraction->signals, before);
}

static bool is_replaceable(const char *path)
{
	struct dirent **names;
	struct stat info;
	int count;

	if (lstat(path, &info) < 0)
		return errno == ENOENT;
	count = S_ISDIR(info.st_mode) ? scandir(path, &names, NULL, NULL) : -1;
	for (int i = 0; i < count; i++)
		free(names[i]);
	if (count >= 0)
		free(names);
	errno = EEXIST;
	return count >= 0 && count <= 2; /* "." and ".." */
}

int cache_tree_copy(struct invocation *in, const struct weft_cache_directory *directory, const char *path)
{
	struct extraction extraction = {.in = in, .mode_mask = ACCESSPERMS};
	size_t len = strlen(path);
	char temporary[PATH_MAX];
	mode_t mask = umask(0);
	struct stat old;
	sigset_t before;
	int root, status;

	umask(mask);
	if (!is_replaceable(path))
		return command_error("%s: %m; a directory needs a new or empty directory as its output", path);
	while (len > 1 && path[len - 1] == '/')
		len--;
	while (len > 0 && path[len - 1] != '/')
		len--;
	/* A truncated template makes mkdtemp fail. */
	snprintf(temporary, sizeof temporary, "%.*s.weft-XXXXXX", (int)len, path);
	block_signals(&extraction, &before);
	if (!mkdtemp(temporary)) {
		status = command_error("%s: %m", path);
	} else {
		root = open(temporary, OPEN_DIRECTORY);
		status = root < 0 ? command_error("%s: %m", path) : extract(&extraction, directory, root, path);
		if (status == 0)
			(void)fchmod(root, (stat(path, &old) == 0 ? old.st_mode : ~mask) & ACCESSPERMS);
		if (status == 0 && rename(temporary, path) < 0)
			status = command_error("%s: %m", path);
		if (status != 0)
			remove_tree(AT_FDCWD, temporary);
		if (root >= 0)
			close(root);
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return status;
}

/* ---- views ---- */

/* A view is locked while its command runs, so one that is not was left behind by a killed process. */
static void remove_stale_views(const char *parent, const char *prefix)
{
	DIR *directory = opendir(parent);
	struct dirent *child;
	struct stat info;

	while (directory && (child = readdir(directory))) { /* NOLINT(concurrency-mt-unsafe): as above */
		int fd = strncmp(child->d_name, prefix, strlen(prefix)) == 0
				 ? openat(dirfd(directory), child->d_name, OPEN_DIRECTORY)
				 : -1;

		if (fd < 0)
			continue;
		if (fstat(fd, &info) == 0 && info.st_uid == geteuid() && flock(fd, LOCK_EX | LOCK_NB) == 0)
			remove_tree(dirfd(directory), child->d_name);
		close(fd);
	}
	if (directory)
		closedir(directory);
}

/* The prefix has the host's name, because a network file system may not show other hosts' locks. */
static bool create_view(struct tree_view *view, const char *parent)
{
	char prefix[sizeof VIEW_PREFIX + HOST_NAME_MAX + 1], host[HOST_NAME_MAX + 1] = "", absolute[PATH_MAX];
	struct stat info;

	if (!realpath(parent, absolute))
		return false;
	(void)gethostname(host, sizeof host - 1);
	snprintf(prefix, sizeof prefix, VIEW_PREFIX "%s.", host);
	remove_stale_views(absolute, prefix);
	for (;;) {
		if ((size_t)snprintf(view->path, sizeof view->path, "%s/%sXXXXXX", absolute, prefix) >=
			    sizeof view->path ||
		    !mkdtemp(view->path))
			return false;
		view->fd = open(view->path, OPEN_DIRECTORY);
		if (view->fd < 0 && errno != ENOENT)
			return false;
		if (view->fd < 0)
			continue;
		(void)flock(view->fd, LOCK_EX);
		if (lstat(view->path, &info) == 0) /* else another command removed it before it was locked */
			return true;
		close(view->fd);
	}
}

int cache_view_open(struct invocation *in, const struct weft_cache_directory *directory, const char *fd_directory,
		    struct tree_view *view)
{
	struct extraction extraction = {.in = in, .fd_directory = fd_directory, .mode_mask = 0555};
	const char *parent = secure_getenv("TMPDIR");
	sigset_t before;
	int status;

	if (!parent || !*parent)
		parent = "/tmp";
	block_signals(&extraction, &before);
	if (!create_view(view, parent)) {
		status = command_error("cannot create a directory in %s: %m; set TMPDIR to another place", parent);
	} else {
		status = extract(&extraction, directory, view->fd, view->path);
		(void)fchmod(view->fd, S_IRUSR | S_IXUSR);
		if (status != 0)
			cache_view_close(view);
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return status;
}

void cache_view_close(struct tree_view *view)
{
	remove_tree(AT_FDCWD, view->path);
	close(view->fd);
}
