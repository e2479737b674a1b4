/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/will_file.h"

#include "topic/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/os.h>

#define FILE_BYTES 32
#define CREATE_ATTEMPTS 8u

static struct topic_will_file *allocate(const char *dir, const char *name, const char *suffix)
{
	size_t path_bytes = strlen(dir) + strlen(name) + strlen(suffix) + 2;
	struct topic_will_file *file = calloc(1, sizeof *file + path_bytes);

	if (file)
		(void)snprintf(file->path, path_bytes, "%s/%s%s", dir, name, suffix);
	return file;
}

/* With flock, any user who can read the file could pose as its session. */
static bool try_lock(int fd, short type)
{
	return fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = type, .l_whence = SEEK_SET}) == 0;
}

/* Until the new file is locked, another process may delete it as empty. */
void weft__topic_will_file_create(struct topic_will_file **list, const char *dir, const char *prefix, uint64_t list_ns)
{
	for (unsigned int i = 0; i < CREATE_ATTEMPTS; i++) {
		struct topic_will_file *file = allocate(dir, prefix, "XXXXXX");
		struct stat status;

		if (!file)
			return;
		file->fd = WEFT_CLOSE_ON_FORK(mkostemp(file->path, O_CLOEXEC));
		if (file->fd >= 0 && try_lock(file->fd, F_WRLCK) && fstat(file->fd, &status) == 0 && status.st_nlink &&
		    fchmod(file->fd, 0644) == 0) {
			file->list_ns = list_ns;
			file->next = *list;
			*list = file;
			return;
		}
		weft__topic_will_file_close(&file, true);
	}
}

struct topic_will_file *weft__topic_will_file_open(const char *dir, const char *name)
{
	struct topic_will_file *file = allocate(dir, name, "");
	struct stat status;

	if (!file)
		return NULL;
	file->fd = open(file->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY);
	if (file->fd >= 0 && fstat(file->fd, &status) == 0 && S_ISREG(status.st_mode))
		file->uid = status.st_uid;
	else
		weft__topic_will_file_close(&file, false);
	return file;
}

void weft__topic_will_file_close(struct topic_will_file **list, bool deletes)
{
	struct topic_will_file *file = *list;

	if (file->fd >= 0 && deletes)
		(void)unlink(file->path);
	if (file->fd >= 0)
		close(file->fd);
	*list = file->next;
	free(file);
}

bool weft__topic_will_file_is_locked(const struct topic_will_file *file)
{
	return !try_lock(file->fd, F_RDLCK) && (errno == EWOULDBLOCK || errno == EACCES);
}

struct topic_will_content weft__topic_will_file_read(struct topic_will_file *file)
{
	uint8_t bytes[FILE_BYTES];
	bool is_whole = pread(file->fd, bytes, sizeof bytes, 0) == FILE_BYTES;
	struct weft__decoder in = {bytes, is_whole ? FILE_BYTES : 0, false};
	struct topic_will_content content;

	file->list_ns = weft__decode_uint(&in, 8);
	content.filter = weft__decode_uint(&in, 8);
	content.since_ns = weft__decode_uint(&in, 8);
	content.until_ns = weft__decode_uint(&in, 8);
	return content;
}

bool weft__topic_will_file_write(const struct topic_will_file *file, struct topic_will_content content)
{
	uint8_t bytes[FILE_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__encode_uint(&out, file->list_ns, 8);
	weft__encode_uint(&out, content.filter, 8);
	weft__encode_uint(&out, content.since_ns, 8);
	weft__encode_uint(&out, content.until_ns, 8);
	return weft_file_size_allowed(FILE_BYTES) && pwrite(file->fd, bytes, sizeof bytes, 0) == FILE_BYTES;
}
