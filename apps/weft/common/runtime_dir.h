/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the runtime directory of this host's weftd. In all of these, a cluster that is NULL is the default one.
 */
#ifndef COMMON_RUNTIME_DIR_H
#define COMMON_RUNTIME_DIR_H

#include <stdbool.h>

/*
 * Sets WEFT_RUNTIME_DIR if it is unset and the cluster's only members on this host use one directory directly in /run, which only
 * root can create. Returns whether it did. Call it before the first thread starts.
 */
bool runtime_dir_adopt(const char *cluster);
/* If the cluster's members on this host all listen elsewhere than this process looks, sets a last error that says where. */
bool runtime_dir_explain(const char *cluster);
/* The same as a warning, for topics. They work without weftd, so another directory would part them from local programs. */
bool runtime_dir_warn(const char *cluster);
/* The name in a line of /proc/net/unix, if that is a listening SOCK_SEQPACKET socket; else NULL. Cuts the newline off. */
const char *listener_in_line(char *line);

#endif
