/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory in $TMPDIR that a user's processes share for one version. Each holds a shared lock on it, and whoever gets the
 * exclusive lock removes it. A watchdog process does that for a killed command, and the next command for a killed watchdog. A
 * tree without users is never reused, because a crash may have damaged it. One that has changed is left to its users.
 */
#include "cache/tree.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#define PREFIX "weft-cache-run-"
#define COMPLETE SHARED_TREE_CONTENT
#define PARTIAL "partial"
#define WRITE_LOCK "lock"
#define ATTEMPTS_MAX 1000

/* Other users can create any name in /tmp, but not a private directory of this user. */
static bool is_own(int fd)
{
	struct stat info;

	return fstat(fd, &info) == 0 && info.st_uid == geteuid() && !(info.st_mode & (S_IRWXG | S_IRWXO));
}

static bool has_name(int parent, const char *name, int fd)
{
	struct stat named, opened;

	return fstatat(parent, name, &named, AT_SYMLINK_NOFOLLOW) == 0 && fstat(fd, &opened) == 0 &&
	       named.st_dev == opened.st_dev && named.st_ino == opened.st_ino;
}

/* Gives up fd's lock in any case. */
static void remove_if_unused(int parent, const char *name, int fd)
{
	(void)flock(fd, LOCK_UN);
	if (flock(fd, LOCK_EX | LOCK_NB) == 0 && has_name(parent, name, fd)) {
		tree_remove(fd, PARTIAL);
		(void)renameat(fd, COMPLETE, fd, PARTIAL); /* so that a kill leaves nothing that looks complete */
		tree_remove(parent, name);
	}
	(void)flock(fd, LOCK_UN);
}

static void remove_unused_trees(int parent, const char *prefix)
{
	int listed = openat(parent, ".", OPEN_DIRECTORY);
	DIR *directory = listed < 0 ? NULL : fdopendir(listed);
	struct dirent *child;

	while (directory &&
	       (child = readdir(directory))) { /* NOLINT(concurrency-mt-unsafe): the stream is this call's */
		int fd = strncmp(child->d_name, prefix, strlen(prefix)) == 0
				 ? openat(parent, child->d_name, OPEN_DIRECTORY)
				 : -1;

		if (fd >= 0 && is_own(fd))
			remove_if_unused(parent, child->d_name, fd);
		if (fd >= 0)
			close(fd);
	}
	if (directory)
		closedir(directory);
	else if (listed >= 0)
		close(listed);
}

static bool is_damaged(const struct shared_tree *tree)
{
	int root = openat(tree->fd, COMPLETE, OPEN_DIRECTORY);
	bool is_intact = root < 0 ? errno == ENOENT : tree_check_passes(tree->fd, root);

	if (root >= 0)
		close(root);
	return !is_intact;
}

/* Fails with errno. Skips names that other users have taken, and damaged trees. */
static bool lock_directory(struct shared_tree *tree, const char *prefix, const char *key)
{
	for (unsigned int attempt = 0, taken = 0; attempt < ATTEMPTS_MAX; attempt++) {
		snprintf(tree->name, sizeof tree->name, "%s%u.%s.%u", prefix, geteuid(), key, taken);
		if (mkdirat(tree->parent, tree->name, S_IRWXU) < 0 && errno != EEXIST)
			return false;
		tree->fd = openat(tree->parent, tree->name, OPEN_DIRECTORY);
		if (tree->fd < 0) {
			taken += errno != ENOENT;
			continue;
		}
		if (!is_own(tree->fd)) {
			taken++;
		} else if (flock(tree->fd, LOCK_SH) == 0 && has_name(tree->parent, tree->name, tree->fd)) {
			if (!is_damaged(tree))
				return true;
			remove_if_unused(tree->parent, tree->name, tree->fd);
			taken++;
		}
		close(tree->fd);
	}
	errno = ENOLCK;
	return false;
}

/* Other descriptors would delay the holder, or a reader of the command's output. */
void shared_tree_detach(const int *kept_fds, size_t count)
{
	int last = 0;
	sigset_t all;

	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, NULL);
	(void)setsid();
	(void)!chdir("/");
	for (size_t i = 0; i < count; i++)
		last = kept_fds[i] > last ? kept_fds[i] : last;
	for (int fd = 0; fd < last; fd++) {
		size_t i = 0;

		while (i < count && kept_fds[i] != fd)
			i++;
		if (i == count)
			close(fd);
	}
	closefrom(last + 1);
}

static _Noreturn void watch(const struct shared_tree *tree, int lifeline)
{
	char byte;

	shared_tree_detach((int[]){tree->parent, tree->fd, lifeline}, 3);
	while (read(lifeline, &byte, 1) > 0)
		continue;
	remove_if_unused(tree->parent, tree->name, tree->fd);
	_exit(0);
}

static void start_watchdog(struct shared_tree *tree)
{
	int ends[2];

	tree->watchdog_fd = tree->watchdog = -1;
	if (pipe2(ends, O_CLOEXEC) < 0)
		return;
	tree->watchdog = fork();
	if (tree->watchdog == 0)
		watch(tree, ends[0]);
	close(ends[0]);
	tree->watchdog_fd = ends[1];
}

int shared_tree_open(const char *key, struct shared_tree *tree)
{
	char prefix[sizeof PREFIX + HOST_NAME_MAX + 1], host[HOST_NAME_MAX + 1] = "", absolute[PATH_MAX];
	const char *parent = secure_getenv("TMPDIR");
	struct stat info;
	int rc;

	parent = parent && *parent ? parent : "/tmp";
	tree->parent = realpath(parent, absolute) ? open(absolute, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
	(void)gethostname(host, sizeof host - 1); /* a network file system may not show other hosts' locks */
	snprintf(prefix, sizeof prefix, PREFIX "%s.", host);
	if (tree->parent >= 0 && fstat(tree->parent, &info) == 0 && (info.st_mode & (S_IWOTH | S_ISVTX)) == S_IWOTH) {
		close(tree->parent);
		return weft_set_error(WEFT_EIO, "any user can replace files in %.300s; `chmod +t` it, or set TMPDIR",
				      parent);
	}
	if (tree->parent >= 0)
		remove_unused_trees(tree->parent, prefix);
	if (tree->parent < 0 || !lock_directory(tree, prefix, key)) {
		rc = weft_set_error(WEFT_EIO, "cannot create a directory in %.300s: %m; set TMPDIR to another place",
				    parent);
		if (tree->parent >= 0)
			close(tree->parent);
		return rc;
	}
	start_watchdog(tree);
	if ((size_t)snprintf(tree->path, sizeof tree->path, "%s/%s/" COMPLETE, absolute, tree->name) <
	    sizeof tree->path)
		return 0;
	shared_tree_close(tree);
	return weft_set_error(WEFT_EIO, "TMPDIR is too long");
}

bool shared_tree_is_complete(const struct shared_tree *tree)
{
	struct stat info;

	return fstatat(tree->fd, COMPLETE, &info, AT_SYMLINK_NOFOLLOW) == 0;
}

bool shared_tree_can_execute(const struct shared_tree *tree)
{
	struct statvfs system;

	return fstatvfs(tree->fd, &system) < 0 || !(system.f_flag & ST_NOEXEC);
}

static int write_content(struct invocation *in, const struct shared_tree *tree, const struct tree_source *source)
{
	mode_t mask;
	int root, rc;

	tree_remove(tree->fd, PARTIAL); /* of a killed process */
	root = mkdirat(tree->fd, PARTIAL, S_IRWXU) == 0 ? openat(tree->fd, PARTIAL, OPEN_DIRECTORY) : -1;
	if (root < 0)
		return weft_set_error(WEFT_EIO, "%.400s: %m", tree->path);
	mask = umask(0); /* the tree is the same for all processes */
	rc = tree_write(in, source, root, tree->path);
	umask(mask);
	(void)fchmod(root, source->mode_mask);
	if (rc == 0 && !tree_check_record(tree->fd, root, source))
		rc = weft_set_error(WEFT_EIO, "%.400s: %m", tree->path);
	if (rc == 0)
		(void)tree_check_passes(tree->fd, root); /* for the next process */
	close(root);
	if (rc == 0 && renameat(tree->fd, PARTIAL, tree->fd, COMPLETE) < 0)
		rc = weft_set_error(WEFT_EIO, "%.400s: %m", tree->path);
	if (rc == 0)
		(void)weft_cache_count_copy(in->cache, in->progress_bytes, cache_deadline(in));
	else
		tree_remove(tree->fd, PARTIAL);
	return rc;
}

int shared_tree_fill(struct invocation *in, struct shared_tree *tree, struct tree_source *source)
{
	int lock = openat(tree->fd, WRITE_LOCK, O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR), rc = 0;

	source->mode_mask = 0555;
	sigemptyset(&source->signals); /* the watchdog cleans up */
	if (lock < 0 || flock(lock, LOCK_EX) < 0)
		rc = weft_set_error(WEFT_EIO, "cannot lock %.300s: %m; set TMPDIR to another place", tree->path);
	else if (!shared_tree_is_complete(tree))
		rc = write_content(in, tree, source);
	if (lock >= 0)
		close(lock);
	return rc;
}

void shared_tree_close(struct shared_tree *tree)
{
	remove_if_unused(tree->parent, tree->name, tree->fd);
	if (tree->watchdog > 0) {
		kill(tree->watchdog, SIGKILL);
		(void)waitpid(tree->watchdog, NULL, 0);
	}
	if (tree->watchdog_fd >= 0)
		close(tree->watchdog_fd);
	close(tree->fd);
	close(tree->parent);
}
