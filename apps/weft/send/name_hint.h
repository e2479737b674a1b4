/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who else on this machine has a name that was not found: a node of another user, or one in another runtime directory.
 */
#ifndef SEND_NAME_HINT_H
#define SEND_NAME_HINT_H

#include <stdbool.h>
#include <stddef.h>

/* Writes what was seen, and what to do about it, as the end of a sentence: "but user 1000 has a node of that name here: ...".
 * False: nobody is seen. */
bool name_hint_find(const char *name, char *text, size_t size_bytes);

#endif
