/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whatever two ranks send to `weft run`, its replies are whole lines and its barrier count stays in range. A zero byte changes
 * which rank is sending.
 */
#include "fuzz.h"
#include "run/pmi_server.h"

#include <stdlib.h>
#include <string.h>

static void check_reply(void *user, unsigned int rank, const char *line)
{
	(void)user;
	if (rank > 1 || strncmp(line, "cmd=", 4) != 0 || strchr(line, '\n') != line + strlen(line) - 1)
		abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct pmi_server server = {.size = 2, .reply = check_reply};
	bool valid = pmi_server_open(&server);

	for (size_t at = 0, rank = 0; valid && at < len_bytes; rank ^= 1) {
		size_t len = strnlen((const char *)data + at, len_bytes - at);

		valid = pmi_server_receive(&server, (unsigned int)rank, (const char *)data + at, len);
		if (server.barrier_count > 1 || pmi_server_failed_rank(&server) > 1)
			abort();
		at += len + 1;
	}
	pmi_server_close(&server);
	return 0;
}
