/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a disk may hold after a loss of power, by no more than POSIX promises. Of what has not been synced, any sectors and any
 * changes of the directory have landed. A failed sync leaves its sectors so for ever.
 */
#ifndef POWER_LOSS_H
#define POWER_LOSS_H

#include <stdint.h>

/*
 * After each event of a trace of faulty_disk: makes such directories at `path`, the worst first, and has each checked against
 * the last promise. Also makes sure that no file is written or synced after a failure. Returns how many it has made.
 */
unsigned int power_loss_everywhere(const char *trace, const char *path, unsigned int images_each,
				   void (*check)(const char *path, uint64_t promised));

#endif
