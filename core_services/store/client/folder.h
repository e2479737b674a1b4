/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What import and export share: a folder of the configuration as a tree in memory.
 */
#ifndef WEFT_CLIENT_FOLDER_H
#define WEFT_CLIENT_FOLDER_H

#include "value/tree.h"

#include <weft/config_yaml.h>

#define FOLDER_PREFIX_BYTES (SCHEMA_PATH_MAX + 1)

/* What the paths in a folder begin with. -WEFT_EINVAL. */
int weft__folder_prefix(const char *folder, char prefix[FOLDER_PREFIX_BYTES]);
/* Copies an entry to the end of a tree. -WEFT_ENOMEM. */
int weft__folder_add(struct items *tree, const struct weft_config_entry *entry);

#endif
