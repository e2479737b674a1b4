/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For recording.py: preloaded into a recorder, it stands in for a disk whose syncs take 50 ms.
 */
#include <unistd.h>

int fsync(int fd)
{
	(void)fd;
	return usleep(50000);
}
