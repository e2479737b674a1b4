/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the store has the configuration: a value under "cNAMESPACE/PATH", a schema under "sNAMESPACE/".
 *
 * A namespace is of [A-Za-z0-9._-]. A path is names with '/' between them, in UTF-8 without control characters, none of them
 * empty. A '/' in front may be given, and is not kept.
 */
#ifndef WEFT_CONFIG_KEY_H
#define WEFT_CONFIG_KEY_H

#include "view/key.h"

#define CONFIG_NAMESPACE_MAX 64u
#define CONFIG_PATH_MAX 1024u

/* Each makes a key in `room`, which has KEY_MAX_BYTES. -WEFT_EINVAL. */
int weft__config_key(const char *ns, const char *path, char *room, struct key *out);
/* What the keys begin with whose paths begin with prefix, which may be empty or end in '/'. */
int weft__config_prefix(const char *ns, const char *prefix, char *room, struct key *out);
int weft__config_schema_key(const char *ns, char *room, struct key *out);

/* The path within one of these. */
struct key weft__config_path(struct key key);

#endif
