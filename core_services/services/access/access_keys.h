/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys through which the leader tells all hosts whom to limit (docs/operate/access.md). adaptive/access.c writes them.
 */
#ifndef WEFTD_ACCESS_KEYS_H
#define WEFTD_ACCESS_KEYS_H

#include "access/access.h"

#include <jansson.h>
#include <weft/member.h>

#define ACCESS_ALIASES_PATH "access/aliases" /* a JSON object: the names that problems hide, by alias */
#define ACCESS_VALUE_MAX_BYTES (1u << 20)

/* Gives an object whose keys are the removed hosts, or NULL. Thread: the runner. */
json_t *access_keys_removed(const struct weft_member *member);

#endif
