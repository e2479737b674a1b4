/* SPDX-License-Identifier: Apache-2.0 */
/* Parses requests. */
#include "bridge.h"

#include <stdlib.h>
#include <time.h>

#define HEADER_STRINGS 3

size_t read_length(const char *bytes)
{
	const unsigned char *b = (const unsigned char *)bytes;

	return (size_t)b[0] << 24 | (size_t)b[1] << 16 | (size_t)b[2] << 8 | b[3];
}

/* The deadline is absolute so that the time spent behind other requests counts. */
static uint64_t to_deadline(uint64_t wall_ms)
{
	struct timespec now;
	uint64_t now_ms;

	if (!wall_ms)
		return WEFT_NEVER;
	clock_gettime(CLOCK_REALTIME, &now);
	now_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
	return weft_clock_now(weft_clock_real()) + (wall_ms > now_ms ? wall_ms - now_ms : 0) * 1000000;
}

int request_parse(const char *frame, size_t len_bytes, struct port_request *request)
{
	const char *header[HEADER_STRINGS];
	size_t count = 0;

	for (size_t at = 0, len; at < len_bytes; at += len + 5, count++) {
		len = len_bytes - at < 5 ? SIZE_MAX : read_length(frame + at);
		if (len == SIZE_MAX || len > len_bytes - at - 5 || frame[at + 4 + len] ||
		    count == HEADER_STRINGS + ARGS_MAX)
			return weft_set_error(WEFT_EPROTO, "a request to the port program is malformed");
		if (count < HEADER_STRINGS) {
			header[count] = frame + at + 4;
		} else {
			request->arg[count - HEADER_STRINGS] = frame + at + 4;
			request->len_bytes[count - HEADER_STRINGS] = len;
		}
	}
	if (count < HEADER_STRINGS)
		return weft_set_error(WEFT_EPROTO, "a request to the port program has no header");
	request->id = (void *)(uintptr_t)strtoull(header[0], NULL, 10); /* NOLINT(performance-no-int-to-ptr) */
	request->deadline_ns = to_deadline(strtoull(header[2], NULL, 10));
	request->operation = header[1];
	request->arg_count = count - HEADER_STRINGS;
	return 0;
}
