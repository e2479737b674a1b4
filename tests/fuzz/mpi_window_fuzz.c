/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The decoder of the Open MPI components' one-sided messages. A target relies on these bounds for its fixed buffers.
 */
#include "fuzz.h"
#include "open_mpi/wire.h"

#include <weft/assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static struct wompi_window_message message;
	uint64_t total_bytes = 0;

	if (!wompi_window_decode(data, len_bytes, &message))
		return 0;
	WEFT_ASSERT(message.header.type <= WOMPI_REPLY && message.header.run_count <= WOMPI_RUNS_MAX);
	WEFT_ASSERT(message.data >= data && message.data + message.data_bytes == data + len_bytes);
	for (uint32_t i = 0; i < message.header.run_count; i++)
		total_bytes += (uint64_t)message.runs[i].block_bytes * message.runs[i].count;
	WEFT_ASSERT(total_bytes == message.access_bytes && total_bytes <= WOMPI_ACCESS_BYTES);
	WEFT_ASSERT(!message.data_bytes || message.data_bytes >= total_bytes);
	return 0;
}
