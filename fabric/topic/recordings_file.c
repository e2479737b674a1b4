/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/recordings_file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define SHARED_DIR "/var/tmp" /* any user can write there, and it survives a reboot */
#define SIGNATURE "WFTRECS\1" /* the last byte is the version */
#define SIGNATURE_BYTES 8u
#define FILE_BYTES (SIGNATURE_BYTES + 1 + WEFT_RECORDINGS_MAX * (3 + WEFT_NAME_MAX + WEFT_TOPIC_NAME_MAX))
#define PREFIX_BYTES 40
#define PATH_BYTES (TOPIC_DIR_BYTES + 64)
#define RELOAD_NS UINT64_C(1000000000)
#define FIRST_LOGIN_UID 1000
#define INITIAL_NETNS_COOKIE 1
#ifndef SO_NETNS_COOKIE
#define SO_NETNS_COOKIE 71
#endif

/* Abstract sockets reach as far as the network namespace. Only the initial one is the same after a reboot. */
static uint64_t network_namespace(void)
{
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	socklen_t len = sizeof(uint64_t);
	struct stat namespace = {0};
	uint64_t cookie = 0;
	char boot[40] = "";

	if (fd >= 0) {
		(void)getsockopt(fd, SOL_SOCKET, SO_NETNS_COOKIE, &cookie, &len);
		close(fd);
	}
	if (!cookie) /* before Linux 5.14 */
		return stat("/proc/self/ns/net", &namespace) == 0 ? namespace.st_ino : 0;
	fd = cookie == INITIAL_NETNS_COOKIE ? -1 : open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		cookie += read(fd, boot, sizeof boot - 1) > 0 ? weft_hash_string(boot) : 0;
		close(fd);
	}
	return cookie;
}

/* Of the names in the shared directory, which end with their owner's id. */
static void shared_prefix(const struct topic_domain *domain, char out[PREFIX_BYTES])
{
	uint64_t scope = *domain->dir ? weft_siphash((const uint64_t[2]){0}, domain->dir, strlen(domain->dir))
				      : network_namespace();

	snprintf(out, PREFIX_BYTES, "weft-recordings-%016" PRIx64 "-", domain->id + scope);
}

/* A container sees only this one. */
static void runtime_path(const struct topic_domain *domain, char out[PATH_BYTES])
{
	snprintf(out, PATH_BYTES, "%s/@%016" PRIx64 "@recordings", domain->dir, domain->id);
}

static int replace(const char *path, const struct weft__encoder *content)
{
	char draft[PATH_BYTES + 8];
	int fd, error = 0;

	if (!content->len_bytes) {
		error = unlink(path) == 0 || errno == ENOENT || errno == EROFS ? 0 : errno;
	} else {
		snprintf(draft, sizeof draft, "%s.XXXXXX", path);
		fd = mkostemp(draft, O_CLOEXEC);
		errno = fd < 0 ? errno : ENOSPC; /* for a short write */
		if (fd < 0 || write(fd, content->buffer, content->len_bytes) != (ssize_t)content->len_bytes ||
		    fchmod(fd, 0644) < 0 || rename(draft, path) < 0)
			error = errno;
		if (fd >= 0 && error)
			unlink(draft);
		if (fd >= 0)
			close(fd);
	}
	return error ? weft_set_error(weft_error_from_errno(error), "cannot write %s: %s", path, strerror(error)) : 0;
}

int weft__topic_recordings_save(struct topic_endpoint *endpoint)
{
	char prefix[PREFIX_BYTES], path[PATH_BYTES];
	uint8_t buffer[FILE_BYTES];
	struct weft__encoder content = WEFT__ENCODER(buffer);
	int rc = 0;

	if (endpoint->core.recordings->count) {
		weft__encode_bytes(&content, SIGNATURE, SIGNATURE_BYTES);
		weft__topic_recordings_encode(&endpoint->core, &content);
	}
	WEFT_ASSERT(!content.failed);
	for (unsigned int zone = 0; zone < TOPIC_ZONE_HOSTS; zone++) {
		const struct topic_domain *domain = &endpoint->listeners[zone].domain;

		shared_prefix(domain, prefix);
		snprintf(path, sizeof path, SHARED_DIR "/%s%u", prefix, (unsigned int)geteuid());
		rc = replace(path, &content) ?: rc;
		runtime_path(domain, path);
		rc = (*domain->dir ? replace(path, &content) : 0) ?: rc;
	}
	return rc;
}

/* Any other user could make publishers fail. */
static bool is_trusted(const struct topic_domain *domain, uid_t owner)
{
	for (unsigned int i = 0; i < domain->uid_count; i++)
		if (domain->uids[i] == owner)
			return true;
	return owner < FIRST_LOGIN_UID || owner == geteuid();
}

/* The newest file of a trusted user. */
static bool find_shared(const struct topic_domain *domain, char path[PATH_BYTES])
{
	DIR *dir = opendir(SHARED_DIR);
	const struct dirent *entry;
	char prefix[PREFIX_BYTES], name[PREFIX_BYTES + 12];
	time_t newest = -1;
	struct stat file;

	if (!dir)
		return false;
	shared_prefix(domain, prefix);
	while ((entry = readdir(dir))) {
		if (strncmp(entry->d_name, prefix, strlen(prefix)) != 0 ||
		    fstatat(dirfd(dir), entry->d_name, &file, AT_SYMLINK_NOFOLLOW) < 0)
			continue;
		snprintf(name, sizeof name, "%s%u", prefix, (unsigned int)file.st_uid);
		if (strcmp(name, entry->d_name) != 0 || !S_ISREG(file.st_mode) || !is_trusted(domain, file.st_uid) ||
		    file.st_mtime <= newest)
			continue;
		newest = file.st_mtime;
		snprintf(path, PATH_BYTES, SHARED_DIR "/%s", name);
	}
	closedir(dir);
	return newest >= 0;
}

static int open_saved(const struct topic_domain *domain, char path[PATH_BYTES])
{
	const int flags = O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK;
	int fd;

	runtime_path(domain, path);
	fd = *domain->dir ? open(path, flags) : -1;
	return fd < 0 && find_shared(domain, path) ? open(path, flags) : fd;
}

void weft__topic_recordings_load(struct topic_endpoint *endpoint)
{
	struct topic_core *core = topic_endpoint_core(endpoint);
	uint8_t *buffer;
	char path[PATH_BYTES];
	ssize_t len;
	int fd;

	if ((core->recordings && core->recordings->source == TOPIC_FROM_WEFTD) || core->now_ns < endpoint->reload_ns)
		return;
	endpoint->reload_ns = core->now_ns + RELOAD_NS;
	fd = open_saved(&endpoint->listeners[TOPIC_ZONE_LOCAL].domain, path);
	if (fd < 0) {
		weft__topic_recordings_drop_saved(core, TOPIC_FROM_FILE);
		return;
	}
	buffer = malloc(FILE_BYTES); /* a callback may be reading the endpoint's own */
	len = buffer ? read(fd, buffer, FILE_BYTES) : -1;
	close(fd);
	if (len < (ssize_t)SIGNATURE_BYTES || memcmp(buffer, SIGNATURE, SIGNATURE_BYTES) != 0 ||
	    !weft__topic_recordings_receive(core,
					    &(struct weft__decoder){buffer + SIGNATURE_BYTES,
								    (size_t)len - SIGNATURE_BYTES, false},
					    TOPIC_FROM_FILE)) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "%s is damaged or of a newer version, so only weftd knows the recordings", path);
		endpoint->reload_ns = WEFT_NEVER;
	}
	free(buffer);
}
