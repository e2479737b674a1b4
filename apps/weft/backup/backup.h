/* SPDX-License-Identifier: Apache-2.0 */
/* What `weft backup` and `weft restore` share. */
#ifndef BACKUP_H
#define BACKUP_H

#include "common/cluster.h"

#include <weft/storage.h>

/* One line, which begins with verb unless it is JSON. */
void print_backup(const char *verb, const struct weft_backup_info *info, bool json);

#endif
