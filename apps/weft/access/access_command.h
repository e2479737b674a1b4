/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the verbs of `weft access` share.
 */
#ifndef ACCESS_COMMAND_H
#define ACCESS_COMMAND_H

#include "access/rules.h"
#include "common/cluster.h"

#include <weft/config_yaml.h>

int command_access_apply(int argc, char **argv);
int command_access_remove(int argc, char **argv);
int command_access_check(int argc, char **argv);

/* Reads and parses a file; "-" is standard input. Gives text->text for free, and *rules for weft_value_free. */
int access_read_file(const char *file, struct weft_yaml *text, struct weft_value **rules);
/* Fills in the stored rules, and gives their entry for free, or NULL if there are none. */
int access_fetch(const struct cluster *cluster, struct rule_sets *sets, struct weft_config_entry **entry);

#endif
