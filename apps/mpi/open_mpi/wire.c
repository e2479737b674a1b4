/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See wire.h.
 */
#include "wire.h"

#include <string.h>

static bool has_right_length(const struct wompi_window_message *message)
{
	switch (message->header.type) {
	case WOMPI_PUT:
	case WOMPI_ACCUMULATE:
		return message->data_bytes == message->access_bytes;
	case WOMPI_GET_ACCUMULATE: /* MPI_NO_OP has no operands */
		return message->data_bytes == message->access_bytes || !message->data_bytes;
	case WOMPI_COMPARE_AND_SWAP:
		return message->data_bytes == 2 * message->access_bytes;
	case WOMPI_REPLY:
		return message->data_bytes <= WOMPI_ACCESS_BYTES;
	default:
		return message->header.type < WOMPI_REPLY && !message->data_bytes;
	}
}

bool wompi_window_decode(const void *bytes, size_t len_bytes, struct wompi_window_message *out)
{
	size_t runs_bytes;

	if (len_bytes < sizeof out->header)
		return false;
	memcpy(&out->header, bytes, sizeof out->header);
	runs_bytes = out->header.run_count * sizeof *out->runs;
	if (out->header.run_count > (out->header.type < WOMPI_FLUSH ? WOMPI_RUNS_MAX : 0) ||
	    runs_bytes > len_bytes - sizeof out->header)
		return false;
	memcpy(out->runs, (const char *)bytes + sizeof out->header, runs_bytes);
	out->data = (const unsigned char *)bytes + sizeof out->header + runs_bytes;
	out->data_bytes = len_bytes - sizeof out->header - runs_bytes;
	out->access_bytes = 0;
	for (uint32_t i = 0; i < out->header.run_count; i++) {
		uint64_t run_bytes = (uint64_t)out->runs[i].block_bytes * out->runs[i].count;

		if (!run_bytes || run_bytes > WOMPI_ACCESS_BYTES - out->access_bytes)
			return false;
		out->access_bytes += run_bytes;
	}
	return has_right_length(out);
}

uint32_t wompi_runs_add(struct wompi_run *runs, uint32_t count, uint64_t offset_bytes, uint32_t block_bytes)
{
	struct wompi_run *last = count ? runs + count - 1 : NULL;

	if (last && last->block_bytes == block_bytes) {
		if (last->count == 1)
			last->stride_bytes = (int64_t)(offset_bytes - last->offset_bytes);
		if (offset_bytes == last->offset_bytes + (uint64_t)last->stride_bytes * last->count) {
			last->count++;
			return count;
		}
	}
	runs[count] = (struct wompi_run){offset_bytes, 0, block_bytes, 1};
	return count + 1;
}
