/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stopped process cannot say what it subscribes to. So each session keeps its patterns in a memfd, which other sessions of
 * its user can open through /proc. Where that fails, they wait for the process.
 *
 * The file has a hash (8 bytes) of the rest: the domain's id (8), the slot (4), the patterns' length (4), and the patterns, each
 * ended by a zero.
 */
#include "topic/connection.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/os.h>

#define NAME "weft-topics"
#define HASH_BYTES 8u
#define HEADER_BYTES 24u

static uint64_t hash_of(const uint8_t *file, size_t len_bytes)
{
	return weft_siphash((const uint64_t[2]){0}, file + HASH_BYTES, len_bytes - HASH_BYTES);
}

static size_t encode(struct topic_endpoint *endpoint)
{
	const struct topic_domain *domain = &endpoint->listeners[TOPIC_ZONE_LOCAL].domain;
	struct weft__encoder header = {.buffer = endpoint->input + HASH_BYTES, .size_bytes = HEADER_BYTES - HASH_BYTES};
	struct weft__encoder out = WEFT__ENCODER(endpoint->input);

	out.len_bytes = HEADER_BYTES;
	WEFT_LIST_FOR_EACH(at, &endpoint->core.subscriptions)
		if (!TOPIC_SUBSCRIPTION(at)->copies) /* publishers wait for receipts, and not for one primary */
			weft__encode_bytes(&out, TOPIC_SUBSCRIPTION(at)->pattern,
					   strlen(TOPIC_SUBSCRIPTION(at)->pattern) + 1);
	if (out.failed) {
		memcpy(endpoint->input + HEADER_BYTES, ">", 2);
		out.len_bytes = HEADER_BYTES + 2;
	}
	weft__encode_uint(&header, domain->id, 8);
	weft__encode_uint(&header, domain->slot, 4);
	weft__encode_uint(&header, out.len_bytes - HEADER_BYTES, 4);
	header = WEFT__ENCODER(endpoint->input);
	weft__encode_uint(&header, hash_of(endpoint->input, out.len_bytes), HASH_BYTES);
	return out.len_bytes;
}

void weft__topic_snapshot_close(struct topic_endpoint *endpoint)
{
	if (endpoint->snapshot_fd >= 0)
		close(endpoint->snapshot_fd);
	endpoint->snapshot_fd = -1;
}

void weft__topic_snapshot_write(struct topic_endpoint *endpoint)
{
	size_t len_bytes = encode(endpoint);

	if (endpoint->snapshot_fd < 0)
		endpoint->snapshot_fd = WEFT_CLOSE_ON_FORK(memfd_create(NAME, MFD_CLOEXEC));
	if (endpoint->snapshot_fd < 0 || !weft_file_size_allowed(len_bytes) ||
	    pwrite(endpoint->snapshot_fd, endpoint->input, len_bytes, 0) != (ssize_t)len_bytes)
		weft__topic_snapshot_close(endpoint); /* an outdated one would hide a subscriber */
}

static bool are_patterns(const char *text, size_t len_bytes)
{
	if (len_bytes && text[len_bytes - 1])
		return false;
	for (const char *pattern = text; pattern < text + len_bytes; pattern += strlen(pattern) + 1)
		if (!weft__topic_is_valid(pattern, true))
			return false;
	return true;
}

char *weft__topic_snapshot_decode(const uint8_t *file, size_t file_bytes, uint64_t domain_id, unsigned int slot)
{
	struct weft__decoder in = {.next = file, .left_bytes = file_bytes};
	uint64_t hash = weft__decode_uint(&in, HASH_BYTES), its_id = weft__decode_uint(&in, 8);
	uint64_t its_slot = weft__decode_uint(&in, 4), len_bytes = weft__decode_uint(&in, 4);
	const char *patterns = weft__decode_bytes(&in, len_bytes);
	char *copy;

	if (in.failed || its_id != domain_id || its_slot != slot || hash != hash_of(file, HEADER_BYTES + len_bytes) ||
	    !are_patterns(patterns, len_bytes))
		return NULL;
	copy = calloc(1, len_bytes + 1);
	return copy ? memcpy(copy, patterns, len_bytes) : NULL;
}

static char *read_file(const struct connection *connection, int dir_fd, const char *name)
{
	static const char expected[] = "/memfd:" NAME " (deleted)";
	uint64_t domain_id = connection->endpoint->listeners[TOPIC_ZONE_LOCAL].domain.id;
	uint8_t *file = connection->endpoint->input;
	char target[sizeof expected] = "";
	ssize_t len = readlinkat(dir_fd, name, target, sizeof target);
	int fd;

	if (len != sizeof expected - 1 || strcmp(target, expected) != 0)
		return NULL;
	fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
	if (fd < 0)
		return NULL;
	len = pread(fd, file, sizeof connection->endpoint->input, 0);
	close(fd);
	return len < 0 ? NULL : weft__topic_snapshot_decode(file, (size_t)len, domain_id, connection->slot);
}

void weft__topic_snapshot_read(struct connection *connection)
{
	const struct dirent *entry;
	char path[32];
	DIR *dir;

	snprintf(path, sizeof path, "/proc/%d/fd", (int)connection->pid);
	dir = opendir(path);
	if (!dir)
		return;
	while (!connection->snapshot && (entry = readdir(dir)))
		connection->snapshot = read_file(connection, dirfd(dir), entry->d_name);
	closedir(dir);
}

bool weft__topic_snapshot_may_match(const struct connection *connection, const char *topic)
{
	const char *pattern = connection->snapshot;

	for (; pattern && *pattern; pattern += strlen(pattern) + 1)
		if (weft__topic_matches(pattern, topic))
			return true;
	return !pattern;
}
