/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shared tree in a mount namespace of the command's own. There the tree is read-only even for root, and its private directory is
 * covered by one that all users can search, so that the command may change its user.
 *
 * Large files need not be copied: the tree has empty files in their place, and the cache's memory is mounted over those. The
 * command then gets a path that does not exist outside the namespace, so that nobody reads such a placeholder by mistake.
 */
#include "cache/passthrough.h"
#include "cache/tree.h"

#include <errno.h>
#include <sched.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

/* Mounts on other file systems still propagate to the host. */
static bool isolate(const char *path)
{
	char ancestor[PATH_MAX];

	if (unshare(CLONE_NEWNS) < 0)
		return false;
	stpcpy(ancestor, path);
	while (mount(NULL, *ancestor ? ancestor : "/", NULL, MS_SLAVE, NULL) < 0) {
		if (errno != EINVAL || !*ancestor) /* EINVAL: it is no mount point */
			return false;
		*strrchr(ancestor, '/') = '\0';
	}
	return true;
}

static bool cover(const struct shared_tree *tree, struct mounted_tree *mounted)
{
	char directory[PATH_MAX];

	stpcpy(directory, tree->path);
	*strrchr(directory, '/') = '\0';
	if (!isolate(directory))
		return false;
	mounted->covered_fd = open(directory, O_PATH | O_DIRECTORY |
						      O_CLOEXEC); /* a bind mount's source must be of this namespace */
	if (mounted->covered_fd < 0 ||
	    mount("weft-cache", directory, "tmpfs", MS_NOSUID | MS_NODEV, "mode=755,size=4k") < 0)
		return false;
	stpcpy(mounted->directory, directory);
	return true;
}

static bool make_mount_point(const struct mounted_tree *mounted, const char *name, char path[PATH_MAX + 16])
{
	snprintf(path, PATH_MAX + 16, "%s/%.8s", mounted->directory, name);
	return mkdir(path, S_IRUSR | S_IXUSR) == 0;
}

uint32_t mounted_tree_file_count(const struct tree_source *source)
{
	uint32_t count = 0;

	for (size_t i = 0; i < tree_count(source); i++)
		count += tree_entry(source, i).fd >= 0;
	return count;
}

bool mounted_tree_open(const struct shared_tree *tree, const struct tree_source *source, struct mounted_tree *mounted)
{
	*mounted = (struct mounted_tree){.covered_fd = -1};
	if (!shared_tree_can_execute(tree) || !cover(tree, mounted) ||
	    !make_mount_point(mounted, source ? "root" : SHARED_TREE_CONTENT, mounted->path))
		return false;
	if (!source || !make_mount_point(mounted, "memory", mounted->memory_path))
		return !source;
	mounted->files = passthrough_mount(mounted->memory_path, mounted_tree_file_count(source));
	for (size_t i = 0; mounted->files && i < tree_count(source); i++) {
		struct weft_cache_entry entry = tree_entry(source, i);

		if (entry.fd >= 0 &&
		    passthrough_add(mounted->files, entry.fd, entry.size_bytes, entry.mode & ~0222U) < 0)
			return false;
	}
	return mounted->files;
}

bool mounted_tree_attach(const struct tree_source *source, struct mounted_tree *mounted)
{
	char from[PATH_MAX + 48], to[2 * PATH_MAX + 32];

	snprintf(from, sizeof from, "/proc/self/fd/%d/" SHARED_TREE_CONTENT, mounted->covered_fd);
	if (mount(from, mounted->path, NULL, MS_BIND, NULL) < 0)
		return false;
	for (size_t i = 0, name = 0; source && i < tree_count(source); i++) {
		struct weft_cache_entry entry = tree_entry(source, i);

		if (entry.fd < 0)
			continue;
		snprintf(from, sizeof from, "%s/%zu", mounted->memory_path, name++);
		snprintf(to, sizeof to, "%s/%s", mounted->path, entry.path);
		if (mount(from, to, NULL, MS_BIND, NULL) < 0)
			return false;
	}
	return mount(NULL, mounted->path, NULL, MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV, NULL) == 0;
}

void mounted_tree_close(struct mounted_tree *mounted)
{
	if (*mounted->directory)
		(void)umount2(mounted->directory, MNT_DETACH);
	if (mounted->covered_fd >= 0)
		close(mounted->covered_fd);
	passthrough_close(mounted->files);
}
