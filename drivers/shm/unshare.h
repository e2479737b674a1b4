/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For users of weft_driver.mapping_of, whose result must last as long as the path.
 */
#ifndef SHM_UNSHARE_H
#define SHM_UNSHARE_H

#include <weft/driver.h>

/* Forbids the peers of a new shm device to unshare their segments. Thread: runner, or init. */
void weft__shm_keep_mappings(struct weft_device *device);

#endif
