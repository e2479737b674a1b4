/* SPDX-License-Identifier: Apache-2.0 */
#include "storage/append_log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/random.h>
#include <weft_internal/disk_reserve.h>

#define KEPT_BYTES ((size_t)8 << 20)
#define SIGNATURE_MAX_BYTES 32

struct append_log weft__append_log(struct file file, const char *name)
{
	struct append_log log = {.file = file, .seal = {file.dir, -1, ""}};

	snprintf(log.seal.name, sizeof log.seal.name, "%s.seal", name);
	return log;
}

void weft__append_log_close(struct append_log *log)
{
	weft__file_close(&log->file);
	weft__file_close(&log->seal);
	free(log->buffer);
	log->buffer = NULL;
	log->buffer_bytes = 0;
}

/* ---- writing ---- */

/* Gives the space back. If that fails too, the next write or recovery replaces the rest. */
static int roll_back(struct append_log *log, int rc)
{
	log->end = log->committed;
	while (ftruncate(log->file.fd, (off_t)(log->end - log->start)) < 0 && errno == EINTR)
		continue;
	return rc;
}

int weft__append_log_overwrite(struct append_log *log, uint64_t position, const void *data, size_t len_bytes,
			       uint64_t time_ns)
{
	struct append_header header = {.salt = log->salt,
				       .position = position,
				       .time_ns = time_ns,
				       .len_bytes = (uint32_t)len_bytes,
				       .crc = weft_crc32c(0, data, len_bytes)};
	uint64_t offset = position - log->start;
	int rc;

	WEFT_ASSERT(len_bytes <= UINT32_MAX && log->start <= position);
	if (len_bytes && !disk_reserve_allows(log->file.fd, len_bytes, DISK_WRITER_LOG))
		return weft__file_failed(&log->file, "written beside the reserve for Raft", errno);
	weft__stamp_set(&header, APPEND_BLOCK_MAGIC, sizeof header);
	rc = weft__file_write(&log->file, &header, sizeof header, offset);
	return rc ?: weft__file_write(&log->file, data, len_bytes, offset + sizeof header);
}

int weft__append_log_write(struct append_log *log, const void *data, size_t len_bytes, uint64_t time_ns)
{
	int rc;

	WEFT_ASSERT(log->start <= log->committed && log->committed <= log->end);
	rc = weft__append_log_overwrite(log, log->end, data, len_bytes, time_ns);
	if (rc < 0)
		return roll_back(log, rc);
	log->end += sizeof(struct append_header) + len_bytes;
	return 0;
}

/* A seal that is behind takes the latest damage for a torn write, so the log's user syncs it. Errors do not count. */
static void move_seal(struct append_log *log)
{
	struct append_seal seal = {.salt = log->salt, .end = log->end};

	weft__stamp_set(&seal, APPEND_SEAL_MAGIC, sizeof seal);
	if (log->seal.fd >= 0 || weft__file_open(&log->seal, O_WRONLY | O_CREAT) == 0)
		(void)weft__file_write(&log->seal, &seal, sizeof seal, 0);
}

int weft__append_log_commit(struct append_log *log, bool syncs)
{
	int rc = (syncs ? weft__file_sync(&log->file) : 0) ?: weft__file_check_in_place(&log->file);

	if (rc < 0)
		return roll_back(log, rc);
	log->committed = log->end;
	move_seal(log);
	return 0;
}

int weft__append_log_truncate(struct append_log *log, uint64_t position)
{
	WEFT_ASSERT(position >= log->start);
	log->committed = log->end = position;
	if (ftruncate(log->file.fd, (off_t)(position - log->start)) < 0)
		return weft__file_failed(&log->file, "truncated", errno);
	return weft__append_log_commit(log, true);
}

int weft__append_log_create(struct append_log *log, struct iovec signature)
{
	int rc;

	weft__append_log_close(log);
	log->start = log->committed = 0;
	log->end = signature.iov_len;
	rc = weft_random_system(&log->salt) ?: weft__file_open(&log->file, O_RDWR | O_CREAT | O_TRUNC);
	rc = rc ?: weft__file_write(&log->file, signature.iov_base, signature.iov_len, 0);
	return rc ?: weft__append_log_write(log, "", 0, 0);
}

/* ---- reading ---- */

/* -WEFT_EPROTO, without a last error, if no intact header of any salt is there. */
static int read_header(const struct append_log *log, uint64_t position, struct append_header *out)
{
	int rc = weft__file_read(&log->file, out, sizeof *out, position - log->start);

	if (rc == 0 &&
	    (weft__stamp_check(out, sizeof *out, APPEND_BLOCK_MAGIC, sizeof *out) < 0 || out->position != position))
		return -WEFT_EPROTO;
	return rc;
}

/* The same for a whole block with the log's salt. */
static int read_block(struct append_log *log, uint64_t position, struct append_block *out)
{
	struct append_header header;
	int rc = read_header(log, position, &header);

	if (rc < 0 || header.salt != log->salt || sizeof header + header.len_bytes > log->end - position)
		return rc ?: -WEFT_EPROTO;
	if (header.len_bytes >= log->buffer_bytes ||
	    log->buffer_bytes > MAX(KEPT_BYTES, 2 * (size_t)header.len_bytes)) {
		/* The next block may be a little longer, and a new buffer takes a fault for each page. */
		size_t size_bytes = (size_t)header.len_bytes + header.len_bytes / 8 + 1;

		free(log->buffer);
		log->buffer = malloc(size_bytes);
		log->buffer_bytes = log->buffer ? size_bytes : 0;
	}
	if (!log->buffer)
		return weft_set_error(WEFT_ENOMEM, "no memory to read %s/%s", log->file.dir->path, log->file.name);
	rc = weft__file_read(&log->file, log->buffer, header.len_bytes, position - log->start + sizeof header);
	if (rc < 0 || weft_crc32c(0, log->buffer, header.len_bytes) != header.crc)
		return rc ?: -WEFT_EPROTO;
	*out = (struct append_block){position, position + sizeof header + header.len_bytes, header.time_ns, log->buffer,
				     header.len_bytes};
	return 0;
}

/* Advances the position to the next header that has the salt, or beyond the end. */
static int find_header(const struct append_log *log, uint64_t *position)
{
	char window[16384];

	for (++*position; *position < log->end; *position += sizeof window - sizeof log->salt) {
		int rc = weft__file_read(&log->file, window, sizeof window,
					 *position - log->start + offsetof(struct append_header, salt));
		const char *found = rc < 0 ? NULL : memmem(window, sizeof window, &log->salt, sizeof log->salt);

		if (found)
			*position += (uint64_t)(found - window);
		if (found || rc < 0)
			return rc;
	}
	return 0;
}

int weft__append_log_read(struct append_log *log, uint64_t position, struct append_block *out)
{
	for (position = MAX(position, log->start); position < log->end;) {
		int rc = read_block(log, position, out);

		if (rc != -WEFT_EPROTO || (rc = find_header(log, &position)) < 0)
			return rc;
	}
	*out = (struct append_block){.position = log->end, .end = log->end};
	return 0;
}

static bool read_seal(const struct append_log *log, struct append_seal *out)
{
	struct file file = log->seal;
	bool is_read = weft__file_open(&file, O_RDONLY) == 0 && weft__file_read(&file, out, sizeof *out, 0) == 0;

	weft__file_close(&file);
	return is_read && weft__stamp_check(out, sizeof *out, APPEND_SEAL_MAGIC, sizeof *out) == 0 &&
	       out->end < INT64_MAX;
}

uint64_t weft__append_log_sealed_end(const struct append_log *log)
{
	struct append_seal seal;

	return read_seal(log, &seal) && seal.salt == log->salt ? seal.end : APPEND_UNSEALED;
}

int weft__append_log_written_end(const struct append_log *log, uint64_t position, uint64_t *out)
{
	struct append_header header;
	uint64_t end = position;
	bool is_torn = append_log_ends_with_page(log);

	while (position + sizeof header <= log->end) {
		int rc = read_header(log, position, &header);

		if (rc == 0 && header.salt == log->salt) {
			end = position;
			position += sizeof header + header.len_bytes;
			end = position <= log->end ? position : end;
			continue;
		}
		if (rc < 0 && rc != -WEFT_EPROTO)
			return rc;
		/* Another block's intact header is old data, which a file shows if it has grown without its write. */
		is_torn |= position == end &&
			   weft__stamp_check(&header, sizeof header, APPEND_BLOCK_MAGIC, sizeof header) == 0;
		if ((rc = find_header(log, &position)) < 0)
			return rc;
		/* A header and its data are two writes. */
		if (position >= log->end && log->end > end + sizeof header && !is_torn)
			end = log->end;
	}
	*out = end;
	return 0;
}

int weft__append_log_scan(struct append_log *log, uint64_t position, uint64_t sealed_end, append_block_fn *each,
			  void *user, struct append_scan *out)
{
	struct append_block block;
	int rc;

	*out = (struct append_scan){.valid_end = position};
	while ((rc = weft__append_log_read(log, out->valid_end, &block)) == 0 && block.position < log->end) {
		out->damaged_bytes += block.position - out->valid_end;
		out->valid_end = block.end;
		if ((rc = each(&block, user)) < 0)
			return rc;
	}
	if (sealed_end == APPEND_UNSEALED)
		sealed_end = log->end;
	out->is_tail_damaged = sealed_end > out->valid_end;
	out->damaged_bytes += out->is_tail_damaged ? sealed_end - out->valid_end : 0;
	out->is_torn = log->end > MAX(sealed_end, out->valid_end);
	return rc;
}

int weft__append_log_load(struct append_log *log, struct iovec signature, append_block_fn *each, void *user,
			  struct append_scan *out)
{
	char found[SIGNATURE_MAX_BYTES];
	struct append_header first;
	struct append_seal seal;
	bool is_signed;
	int rc;

	WEFT_ASSERT(signature.iov_len <= sizeof found);
	rc = weft__file_size(&log->file, &log->end) ?: weft__file_read(&log->file, found, signature.iov_len, 0);
	if (rc < 0)
		return rc;
	is_signed = memcmp(found, signature.iov_base, signature.iov_len) == 0;
	if (read_header(log, signature.iov_len, &first) == 0)
		log->salt = first.salt;
	else if (read_seal(log, &seal))
		log->salt = seal.salt;
	else if (!is_signed || (rc = weft_random_system(&log->salt)) < 0)
		return rc ?: -WEFT_EPROTO;
	log->committed = log->end;
	rc = weft__append_log_scan(log, signature.iov_len, weft__append_log_sealed_end(log), each, user, out);
	if (rc < 0 || is_signed || !log->end) /* an empty file with a seal has lost its content */
		return rc;
	out->damaged_bytes += signature.iov_len;
	return out->valid_end == signature.iov_len ? -WEFT_EPROTO : 0;
}
