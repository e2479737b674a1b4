/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data of the event weft.config.changed. It is JSON, written by hand because there is one for every put, and building it
 * with jansson takes longer than replicating the put.
 */
#ifndef WEFTD_CONFIG_EVENT_H
#define WEFTD_CONFIG_EVENT_H

#include <weft/member.h>

#define CONFIG_EVENT_TEXT_MAX 1199 /* bytes of a key or a program's name; the rest is cut */
#define CONFIG_EVENT_MAX_BYTES (2 * 6 * CONFIG_EVENT_TEXT_MAX + 256) /* if every byte is escaped */

/* Each writes at `at`, and returns the end. change is the first of its transaction. The second adds a zero byte. */
char *config_event_begin(char *at, const struct weft_member_change *change);
char *config_event_end(char *at, uint64_t key_count);

#endif
