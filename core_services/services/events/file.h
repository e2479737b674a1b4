/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of one class of events: CLASS.log, which becomes CLASS.old when it is as large as the class's ring.
 */
#ifndef WEFT_EVENTS_FILE_H
#define WEFT_EVENTS_FILE_H

#include "events/file_format.h"
#include "storage/append_log.h"

/* What has changed since the last sync. The descriptors are duplicates, so another thread can sync them during appends. */
struct dirty_files {
	struct file current, rotated; /* not open: clean */
	bool is_name_dirty;
};

#define NO_DIRTY_FILES ((struct dirty_files){.current.fd = -1, .rotated.fd = -1})

struct event_file {
	enum event_class class;
	size_t max_bytes;
	struct append_log log; /* not open: the next frame starts a new file */
	bool is_version_1;     /* the next frame migrates the file first */
	struct dirty_files dirty;
};

/* Keeps dir. Close its log and its dirty files in the end. */
struct event_file weft__event_file(const struct directory *dir, enum event_class class, const struct event_ring *ring);
/* Loads both files into the store. out->is_damaged: the latest events are lost. -WEFT_EVERSION, file system errors. */
int weft__event_file_open(struct event_file *file, struct event_store *store, struct event_file_scan *out);
int weft__event_file_append(struct event_file *file, const struct event_frame *frame);
int weft__dirty_files_sync(const struct dirty_files *dirty, const struct directory *dir);
void weft__dirty_files_close(struct dirty_files *dirty);

#endif
