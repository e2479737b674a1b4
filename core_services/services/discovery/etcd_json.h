/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the JSON gateway of etcd's version 3 writes things: bytes in base64, numbers of 64 bits as strings, and what is empty or
 * zero not at all.
 */
#ifndef DISCOVERY_ETCD_JSON_H
#define DISCOVERY_ETCD_JSON_H

#include "discovery/source.h"

#include <jansson.h>

#define WEFT__ETCD_KEY_BYTES 600 /* prefix, cluster and name, with the end */

/* Of a text that fits a key. Gives; NULL without memory. */
json_t *weft__etcd_bytes(const char *text);
/* 0: there is none. */
int64_t weft__etcd_number(const json_t *object, const char *field);
/* Whether the answer to a range of one key has this value, under this lease. */
bool weft__etcd_holds(const json_t *answer, const char *value, int64_t lease);
/* The seeds in the answer to a range, whose keys are FOLDER + NAME and whose values are addresses; all but own_seed. Another
 * address under our own name is passed on, since it may be a second member with that name. */
void weft__etcd_seeds(const json_t *answer, const char *folder, const char *own_seed, struct weft__seeds *seeds);

#endif
