/* SPDX-License-Identifier: Apache-2.0 */
/*
 * It speaks the kernel's protocol itself, because libfuse has passthrough only from 3.17, and five requests are enough.
 */
#include "cache/passthrough.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include <weft/os.h>

/* From protocol 7.40, which older headers lack. */
#define PROTOCOL_MINOR 40
#define INIT_EXTENDED (UINT32_C(1) << 30)
#define INIT_PASSTHROUGH (UINT32_C(1) << (37 - 32))
#define OPEN_PASSTHROUGH (UINT32_C(1) << 7)
#define BACKING_OPEN _IOW(229, 1, struct backing_map)

#define FIRST_NODE (FUSE_ROOT_ID + 1)
#define VALID_S 1000000000 /* nothing changes */

struct backing_map {
	int32_t fd;
	uint32_t flags;
	uint64_t padding;
};

struct init_reply {
	uint32_t major, minor, max_readahead, flags;
	uint16_t max_background, congestion_threshold;
	uint32_t max_write, time_gran;
	uint16_t max_pages, map_alignment;
	uint32_t flags2, max_stack_depth, unused[6];
};

struct open_reply {
	uint64_t handle;
	uint32_t flags;
	int32_t backing_id;
};

struct passthrough {
	int fd, stop_fd;
	pthread_t thread;
	bool has_thread;
	uint64_t mounted_s;
	pthread_mutex_t lock; /* for what follows */
	uint32_t count, capacity;
	struct passthrough_file {
		uint64_t size_bytes;
		uint32_t mode;
		int32_t backing_id;
	} files[];
};

static void reply(const struct passthrough *system, const struct fuse_in_header *request, int error, void *body,
		  size_t len_bytes)
{
	struct fuse_out_header header = {(uint32_t)(sizeof header + len_bytes), -error, request->unique};

	/* It fails if the request was interrupted. */
	(void)!writev(system->fd, (struct iovec[]){{&header, sizeof header}, {body, len_bytes}}, 2);
}

/* The root, or an unknown node, has a mode without S_IFREG. */
static struct passthrough_file file_of(struct passthrough *system, uint64_t node)
{
	struct passthrough_file file = {.mode = node == FUSE_ROOT_ID ? S_IFDIR | S_IRUSR | S_IXUSR : 0};

	pthread_mutex_lock(&system->lock);
	if (node - FIRST_NODE < system->count)
		file = system->files[node - FIRST_NODE];
	pthread_mutex_unlock(&system->lock);
	return file;
}

static struct fuse_attr attributes_of(struct passthrough *system, uint64_t node)
{
	struct passthrough_file file = file_of(system, node);

	return (struct fuse_attr){.ino = node,
				  .size = file.size_bytes,
				  .blocks = (file.size_bytes + 511) / 512,
				  .atime = system->mounted_s,
				  .mtime = system->mounted_s,
				  .ctime = system->mounted_s,
				  .mode = file.mode,
				  .nlink = 1,
				  .uid = geteuid(),
				  .gid = getegid()};
}

static void look_up(struct passthrough *system, const struct fuse_in_header *request, const char *name)
{
	struct fuse_entry_out entry = {.nodeid = FIRST_NODE + strtoul(name, NULL, 10),
				       .entry_valid = VALID_S,
				       .attr_valid = VALID_S};

	entry.attr = attributes_of(system, entry.nodeid);
	if (S_ISREG(entry.attr.mode))
		reply(system, request, 0, &entry, sizeof entry);
	else
		reply(system, request, ENOENT, NULL, 0);
}

static void answer(struct passthrough *system, const struct fuse_in_header *request)
{
	struct init_reply init = {FUSE_KERNEL_VERSION, PROTOCOL_MINOR, .flags = INIT_EXTENDED,
				  .flags2 = INIT_PASSTHROUGH, .max_stack_depth = 1};
	struct fuse_attr_out attributes = {.attr_valid = VALID_S, .attr = attributes_of(system, request->nodeid)};
	struct open_reply opened = {.flags = OPEN_PASSTHROUGH,
				    .backing_id = file_of(system, request->nodeid).backing_id};
	struct fuse_statfs_out usage = {.st = {.bsize = 4096, .frsize = 4096, .namelen = 255}};

	if (request->opcode == FUSE_INIT)
		reply(system, request, 0, &init, sizeof init);
	else if (request->opcode == FUSE_LOOKUP)
		look_up(system, request, (const char *)(request + 1));
	else if (request->opcode == FUSE_GETATTR)
		reply(system, request, 0, &attributes, sizeof attributes);
	else if (request->opcode == FUSE_OPEN)
		reply(system, request, 0, &opened, sizeof opened);
	else if (request->opcode == FUSE_STATFS)
		reply(system, request, 0, &usage, sizeof usage);
	else if (request->opcode != FUSE_FORGET && request->opcode != FUSE_BATCH_FORGET) /* these have no reply */
		reply(system, request, ENOSYS, NULL, 0);
}

/* Waits for one request. False once the file system is closed or unmounted. */
static bool serve_one(struct passthrough *system)
{
	struct pollfd events[] = {{.fd = system->fd, .events = POLLIN}, {.fd = system->stop_fd, .events = POLLIN}};
	union {
		struct fuse_in_header header;
		char bytes[2 * FUSE_MIN_READ_BUFFER];
	} request;
	ssize_t got;

	if (poll(events, 2, -1) > 0 && events[1].revents)
		return false;
	got = read(system->fd, request.bytes, sizeof request.bytes - 1);
	if (got < (ssize_t)sizeof request.header)
		return got < 0 && (errno == EAGAIN || errno == EINTR || errno == ENOENT);
	request.bytes[got] = '\0';
	answer(system, &request.header);
	return true;
}

static void *serve(void *system)
{
	while (serve_one(system))
		continue;
	return NULL;
}

bool passthrough_is_likely(void)
{
	int fd = geteuid() == 0 ? open("/dev/fuse", O_RDWR | O_CLOEXEC) : -1;
	bool is_known = fd >= 0 && ioctl(fd, BACKING_OPEN, &(struct backing_map){.fd = -1}) < 0 && errno != ENOTTY;

	if (fd >= 0)
		close(fd);
	return is_known;
}

struct passthrough *passthrough_mount(const char *path, uint32_t file_count)
{
	struct passthrough *system = malloc(sizeof *system + file_count * sizeof *system->files);
	char options[128];
	int error;

	if (!system)
		return NULL;
	*system = (struct passthrough){.fd = open("/dev/fuse", O_RDWR | O_CLOEXEC | O_NONBLOCK),
				       .stop_fd = eventfd(0, EFD_CLOEXEC),
				       .mounted_s = (uint64_t)time(NULL),
				       .lock = PTHREAD_MUTEX_INITIALIZER,
				       .capacity = file_count};
	snprintf(options, sizeof options, "fd=%d,rootmode=%o,user_id=%u,group_id=%u,allow_other,default_permissions",
		 system->fd, S_IFDIR, geteuid(), getegid());
	/* The first request is FUSE_INIT, which must be answered before a file can be added. */
	if (system->fd >= 0 && system->stop_fd >= 0 &&
	    mount("weft-cache", path, "fuse.weft", MS_RDONLY | MS_NOSUID | MS_NODEV, options) == 0 && serve_one(system))
		system->has_thread = weft_thread_start(serve, system, 0, &system->thread) == 0;
	if (system->has_thread)
		return system;
	error = errno;
	passthrough_close(system);
	errno = error;
	return NULL;
}

int passthrough_add(struct passthrough *system, int fd, uint64_t size_bytes, uint32_t mode)
{
	int backing_id = ioctl(system->fd, BACKING_OPEN, &(struct backing_map){.fd = fd}), name = -1;

	pthread_mutex_lock(&system->lock);
	if (backing_id > 0 && system->count < system->capacity) {
		name = (int)system->count++;
		system->files[name] = (struct passthrough_file){size_bytes, mode, backing_id};
	}
	pthread_mutex_unlock(&system->lock);
	return name;
}

int passthrough_stop(struct passthrough *system)
{
	if (system->has_thread && eventfd_write(system->stop_fd, 1) == 0)
		pthread_join(system->thread, NULL);
	if (system->stop_fd >= 0)
		close(system->stop_fd);
	system->has_thread = false;
	system->stop_fd = -1;
	return system->fd;
}

void passthrough_serve(struct passthrough *system, int stop_fd)
{
	system->stop_fd = stop_fd;
	serve(system);
}

void passthrough_close(struct passthrough *system)
{
	if (!system)
		return;
	if (passthrough_stop(system) >= 0)
		close(system->fd);
	free(system);
}
