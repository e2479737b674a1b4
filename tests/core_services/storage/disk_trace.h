/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What faulty_disk writes down of all that is done to it, so that a test can work out what a loss of power might have left.
 */
#ifndef DISK_TRACE_H
#define DISK_TRACE_H

#include <stdint.h>

enum trace_type {
	TRACE_CREATE,
	TRACE_RENAME, /* data: the new name */
	TRACE_UNLINK,
	TRACE_SYNC_DIRECTORY,
	TRACE_WRITE,  /* number: the offset */
	TRACE_RESIZE, /* number: the size */
	TRACE_SYNC,
	TRACE_FAILED,  /* a write or a sync of the file */
	TRACE_PROMISE, /* added by the test. number: the writes up to it are said to be durable */
};

/* Its data follow. */
struct trace_event {
	uint32_t type, len_bytes;
	uint64_t number;
	char name[48];
};

#endif
