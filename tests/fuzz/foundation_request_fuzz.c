/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to weft-foundation-port. The arguments of one that parses are terminated, and fill the rest of its frame. */
#include "bridge.h"
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const char *frame = (const char *)data, *end = frame + len_bytes;
	struct port_request request = {0};

	if (request_parse(frame, len_bytes, &request) < 0)
		return 0;
	if (request.arg_count > ARGS_MAX)
		abort();
	for (size_t i = request.arg_count; i-- > 0; end = request.arg[i] - 4)
		if (request.arg[i] + request.len_bytes[i] + 1 != end || end[-1])
			abort();
	if (request.operation < frame || request.operation + strlen(request.operation) >= end)
		abort();
	return 0;
}
