/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The commands of `weft overlay`.
 */
#ifndef OVERLAY_COMMANDS_H
#define OVERLAY_COMMANDS_H

#include "overlay/query.h"

int overlay_graph(int argc, char **argv);
int overlay_switch(int argc, char **argv);

/* Asks all live members for reports. *survey begins as NULL, and is replaced by each call with what has arrived since the first:
 * "reports" by name, and the names that are "missing". Returns 0 or an error. */
int overlay_survey(const struct cluster *cluster, bool with_links, json_t **survey);
/* The first few of an array of names, with commas. Gives text back. */
const char *list_names(const json_t *names, char *text, size_t size_bytes);

#endif
