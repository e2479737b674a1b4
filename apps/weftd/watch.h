/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Says in the log when the settings file is no longer the one that was read. Nothing is applied without SIGHUP, as the file
 * may be half written, or meant for the next start.
 */
#ifndef WEFTD_WATCH_H
#define WEFTD_WATCH_H

/* Call it just before the file is read. file may be NULL. */
void watch_note_read(const char *file);
/* Starts a thread that runs until the process ends. Keeps file, which may be NULL. */
int watch_start(const char *file);

#endif
