/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shared tree whose large files are not copied. It has empty files in their place, and each process mounts the cache's memory
 * over those in a mount namespace of its own. The command gets a path that is empty outside that namespace, so that nobody
 * reads such a placeholder by mistake.
 */
#include "cache/passthrough.h"
#include "cache/tree.h"

#include <errno.h>
#include <sched.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>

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

static bool make_sibling(const struct shared_tree *tree, const char *name, char path[PATH_MAX])
{
	int len = (int)(strrchr(tree->path, '/') - tree->path);

	return snprintf(path, PATH_MAX, "%.*s/%s", len, tree->path, name) < PATH_MAX &&
	       (mkdir(path, S_IRUSR | S_IXUSR) == 0 || errno == EEXIST);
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
	*mounted = (struct mounted_tree){0};
	if (!shared_tree_can_execute(tree) || !make_sibling(tree, "memory", mounted->memory_path) ||
	    !make_sibling(tree, "root", mounted->path) || !isolate(mounted->path))
		return false;
	mounted->files = passthrough_mount(mounted->memory_path, mounted_tree_file_count(source));
	for (size_t i = 0; mounted->files && i < tree_count(source); i++) {
		struct weft_cache_entry entry = tree_entry(source, i);

		if (entry.fd >= 0 &&
		    passthrough_add(mounted->files, entry.fd, entry.size_bytes, entry.mode & ~0222U) < 0)
			return false;
	}
	return mounted->files;
}

bool mounted_tree_attach(const struct shared_tree *tree, const struct tree_source *source, struct mounted_tree *mounted)
{
	char from[PATH_MAX + 16], to[2 * PATH_MAX];

	if (mount(tree->path, mounted->path, NULL, MS_BIND, NULL) < 0)
		return false;
	for (size_t i = 0, name = 0; i < tree_count(source); i++) {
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
	(void)umount2(mounted->path, MNT_DETACH);
	(void)umount2(mounted->memory_path, MNT_DETACH);
	passthrough_close(mounted->files);
}
