/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells when the program has unmapped, moved or discarded the pages of a range. Thread: any.
 */
#ifndef WMPI_MEMORY_WATCH_H
#define WMPI_MEMORY_WATCH_H

#include <stdbool.h>
#include <stdint.h>
#include <weft/list.h>

struct wmpi_watch {
	uintptr_t begin, end; /* set by the caller */
	bool has_changed;
	struct weft_list link;
};

/* Keeps watch until wmpi_watch_end. False: such memory cannot be watched here, so only its user knows that it is unchanged. */
bool wmpi_watch_begin(struct wmpi_watch *watch);
/* For a watch that has begun: whether a change has been reported. That is so before the call that made it returns. */
bool wmpi_watch_has_changed(struct wmpi_watch *watch);
/* Waits until the changes that other threads are making have been reported. It takes a system call. */
void wmpi_watch_settle(const void *address);
/* Also after wmpi_watch_begin has failed. */
void wmpi_watch_end(struct wmpi_watch *watch);

#endif
