/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the longest election timeout that a lease may be based on across a restart, which may lower the setting. There is no file
 * unless that timeout exceeds the default, for which every leader allows.
 */
#include "runner/runner.h"
#include "storage/directory.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define FILE_NAME "lease"
#define PREFIX "weft lease 1 " /* milliseconds and a newline follow */

static uint64_t read_ms(const struct directory *dir)
{
	struct file file = {dir, -1, FILE_NAME};
	char text[64] = "", *end = text;
	uint64_t election_ms = 0;
	int rc = weft__file_open(&file, O_RDONLY) ?: weft__file_read(&file, text, sizeof text - 1, 0);

	weft__file_close(&file);
	if (rc == -WEFT_ENOENT)
		return RAFT_DEFAULT_ELECTION_MS;
	if (rc == 0 && strncmp(text, PREFIX, strlen(PREFIX)) == 0)
		election_ms = strtoull(text + strlen(PREFIX), &end, 10);
	if (election_ms && election_ms <= RAFT_ELECTION_MAX_MS && *end == '\n')
		return election_ms;
	weft_log(WEFT_LOG_WARN, "member", "%s/" FILE_NAME " cannot be read: locks may pass on up to 3 minutes late",
		 dir->path);
	return RAFT_ELECTION_MAX_MS;
}

static int write_ms(const struct directory *dir, uint64_t election_ms)
{
	struct file file = {dir, -1, FILE_NAME ".new"};
	char text[64];
	int len = snprintf(text, sizeof text, PREFIX "%" PRIu64 "\n", election_ms), rc;

	if (election_ms <= RAFT_DEFAULT_ELECTION_MS) {
		weft__file_remove(&(struct file){dir, -1, FILE_NAME});
		return 0;
	}
	rc = weft__file_open(&file, O_WRONLY | O_CREAT | O_TRUNC);
	rc = rc ?: weft__file_write(&file, text, (size_t)len, 0);
	rc = rc ?: weft__file_publish(&file, FILE_NAME);
	weft__file_close(&file);
	return rc;
}

void weft__lease_file_update(struct replica *replica, uint64_t election_ns)
{
	struct directory dir;

	if (!replica->lease.saved_election_ns || election_ns == replica->lease.saved_election_ns)
		return;
	replica->lease.saved_election_ns = election_ns;
	if (weft__directory_open(&dir, replica->opts.data_dir) < 0 || write_ms(&dir, election_ns / RUNNER_MS) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s; do not lower election_timeout while a member is unreachable",
			 weft_last_error());
	weft__directory_close(&dir);
}

void weft__lease_file_load(struct replica *replica)
{
	struct raft_opts *raft = &replica->raft_opts;
	struct directory dir;

	if (!replica->opts.data_dir)
		return;
	if (weft__directory_open(&dir, replica->opts.data_dir) == 0)
		replica->lease.saved_election_ns = raft->past_election_ns = read_ms(&dir) * RUNNER_MS;
	weft__directory_close(&dir);
	weft__lease_file_update(replica, MAX(raft->past_election_ns, raft->election_ns));
}
