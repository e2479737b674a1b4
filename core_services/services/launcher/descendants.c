/* SPDX-License-Identifier: Apache-2.0 */
#include "launcher/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>
#include <weft_internal/child.h>

#define TABLE_BYTES ((size_t)1 << 20)
#define REMOVE_TIMEOUT_MS 1000

struct proc_entry {
	char name[12];
	pid_t pid, parent, group;
	bool is_zombie;
};

/* Mapped, since malloc is not safe after a fork. */
struct proc_table {
	struct proc_entry *entries;
	size_t count, size_bytes;
};

static bool read_entry(int proc, const char *name, struct proc_entry *out)
{
	char path[32], text[256] = "", *at;
	int fd;

	if (*name < '1' || *name > '9' || !memccpy(out->name, name, 0, sizeof out->name))
		return false;
	memcpy(stpcpy(path, out->name), "/stat", sizeof "/stat");
	fd = openat(proc, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return false;
	at = read(fd, text, sizeof text - 4) > 0 ? strrchr(text, ')') : NULL; /* ") STATE PARENT GROUP" */
	close(fd);
	if (!at)
		return false;
	out->pid = (pid_t)strtol(name, NULL, 10);
	out->is_zombie = at[2] == 'Z';
	out->parent = (pid_t)strtol(at + 3, &at, 10);
	out->group = (pid_t)strtol(at, NULL, 10);
	return true;
}

static bool reserve(struct proc_table *table)
{
	void *grown;

	if ((table->count + 1) * sizeof *table->entries <= table->size_bytes)
		return true;
	grown = table->entries
			? mremap(table->entries, table->size_bytes, table->size_bytes + TABLE_BYTES, MREMAP_MAYMOVE)
			: mmap(NULL, TABLE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (grown == MAP_FAILED)
		return false;
	table->entries = grown;
	table->size_bytes += TABLE_BYTES;
	return true;
}

static void read_table(int proc, struct proc_table *table)
{
	_Alignas(struct dirent64) char names[4096];

	for (ssize_t len; (len = syscall(SYS_getdents64, proc, names, sizeof names)) > 0;)
		for (ssize_t at = 0; at < len && reserve(table);) {
			const struct dirent64 *entry = (const void *)(names + at);

			table->count += read_entry(proc, entry->d_name, &table->entries[table->count]);
			at += entry->d_reclen;
		}
}

/* Breadth first, so that a shell is signalled before it sees its step end and starts the next. */
static void keep_descendants(struct proc_table *table, pid_t root)
{
	size_t found = 0;

	for (size_t visited = 0; visited <= found; visited++)
		for (size_t i = found; i < table->count; i++) {
			struct proc_entry entry = table->entries[i];

			if (entry.parent != (visited ? table->entries[visited - 1].pid : root))
				continue;
			table->entries[i] = table->entries[found];
			table->entries[found++] = entry;
		}
	table->count = found;
}

/* For a /proc of an outer pid namespace, whose numbers kill(2) would misread. */
static int signal_by_name(int proc, const char *name, int number)
{
	int fd = openat(proc, name, O_RDONLY | O_CLOEXEC), rc = -1;

	if (fd >= 0) {
		rc = (int)syscall(SYS_pidfd_send_signal, fd, number, NULL, 0);
		close(fd);
	}
	return rc;
}

/* The list is complete before the first signal, which spares the commands that a signal handler starts. */
bool weft__descendants_signal(int number, pid_t group)
{
	int proc = open("/proc", O_RDONLY | O_CLOEXEC);
	struct proc_table table = {0};
	bool has_reached = false;
	char link[16] = "";
	pid_t self = 0;

	if (proc >= 0 && readlinkat(proc, "self", link, sizeof link - 1) > 0) {
		self = (pid_t)strtol(link, NULL, 10);
		read_table(proc, &table);
		keep_descendants(&table, self);
	}
	if (group && (!self || self == getpid()))
		kill(-group, number);
	for (size_t i = 0; i < table.count; i++) {
		const struct proc_entry *entry = &table.entries[i];

		if (self != getpid())
			has_reached |= signal_by_name(proc, entry->name, number) == 0 && !entry->is_zombie;
		else if (!group || entry->group != group)
			has_reached |= kill(entry->pid, number) == 0 && !entry->is_zombie;
	}
	if (table.entries)
		munmap(table.entries, table.size_bytes);
	if (proc >= 0)
		close(proc);
	return has_reached;
}

/* Root can write to any cgroup, but systemd marks those that it has delegated. */
static bool is_delegated(const char *path)
{
	return geteuid() != 0 || getxattr(path, "user.delegate", NULL, 0) > 0 ||
	       getxattr(path, "trusted.delegate", NULL, 0) > 0;
}

char *weft__cgroup_create(void)
{
	const char *mount = access("/sys/fs/cgroup/unified", F_OK) == 0 ? "/sys/fs/cgroup/unified" : "/sys/fs/cgroup";
	char line[1024], own[sizeof line + 32] = "", *path;
	FILE *file = fopen("/proc/self/cgroup", "re");

	while (file && fgets(line, sizeof line, file))
		if (strncmp(line, "0::", 3) == 0)
			snprintf(own, sizeof own, "%s%.*s", mount, (int)strcspn(line + 3, "\n"), line + 3);
	if (file)
		fclose(file);
	if (!*own || !is_delegated(own) ||
	    asprintf(&path, "%s/weft-%d-%" PRIx64, own, getpid(), weft__child_now_ns()) < 0)
		return NULL;
	if (mkdir(path, 0755) == 0)
		return path;
	free(path);
	return NULL;
}

/* If this fails, as cgroup.kill does before Linux 5.14, the guard still finds the processes in /proc. */
static void write_digit(const char *path, const char *name, char digit)
{
	int dir = path ? open(path, O_PATH | O_CLOEXEC) : -1, fd;

	if (dir < 0)
		return;
	fd = openat(dir, name, O_WRONLY | O_CLOEXEC);
	close(dir);
	if (fd >= 0) {
		(void)!write(fd, &digit, 1);
		close(fd);
	}
}

void weft__cgroup_enter(const char *path)
{
	write_digit(path, "cgroup.procs", '0');
}

void weft__cgroup_kill(const char *path)
{
	write_digit(path, "cgroup.kill", '1');
}

void weft__cgroup_remove(const char *path)
{
	for (int i = 0; path && rmdir(path) < 0 && errno == EBUSY && i < REMOVE_TIMEOUT_MS; i++)
		poll(NULL, 0, 1);
}
