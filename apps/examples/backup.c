/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Backs up the cluster to standard output, or founds a new cluster from standard input.
 *
 *   backup | gzip >weft.backup.gz
 *   zcat weft.backup.gz | backup DIR NAME
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/raft.h>

#define TIMEOUT_NS UINT64_C(30000000000)

static int save(struct weft_backup_info *info)
{
	struct weft_control *control;
	int rc = weft_control_open(NULL, WEFT_NEVER, &control);

	if (rc < 0)
		return rc;
	rc = weft_control_sync(control, WEFT_NEVER);
	if (rc == 0)
		rc = weft_raft_backup(control, STDOUT_FILENO, TIMEOUT_NS, info);
	weft_control_close(&control);
	return rc;
}

int main(int argc, char **argv)
{
	struct weft_backup_info info;

	if (argc != 1 && argc != 3) {
		fprintf(stderr, "usage: backup >FILE | backup DIR NAME <FILE\n");
		return 2;
	}
	if ((argc == 1 ? save(&info) : weft_storage_restore(STDIN_FILENO, argv[1], argv[2], NULL, &info)) < 0)
		return weft_fail("backup");
	fprintf(stderr, "cluster %s at revision %" PRIu64 "\n", info.cluster, info.revision);
	return 0;
}
