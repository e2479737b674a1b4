/* SPDX-License-Identifier: Apache-2.0 */
/* The files in a host's directories. Volumes that are mounted below them are left alone. Functions return 0 or a negative code. */
#ifndef HOST_DATA_FILES_H
#define HOST_DATA_FILES_H

#include <limits.h>
#include <stdbool.h>

/* Patterns for fnmatch(3) with FNM_EXTMATCH. */
#define RAFT_PATTERN \
	"@(identity?(.draft)|+([0-9]).@(wal|snapshot|draft|mark)|admitted|recovered|superseded-*|revoked-*|forked-*|alone-*)"
#define DATA_PATTERN "@(" RAFT_PATTERN "|lock|lease|access-rules|replicated-data*|had-*|cache|set-aside-*)"
#define TLS_PATTERN "@(ca.@(key|crt|crl)|tls.@(key|crt)|servers|cluster|first-token|auto-renew|lock)"
#define STORE_IDENTITY_FILE "identity" /* `weft restore` writes it last */
#define STORE_SUBDIRECTORY "store"

/* Whether files_remove would delete more than empty directories. */
bool files_exist(const char *directory, const char *pattern);
/* Deletes the entries that match, with their contents. */
int files_remove(const char *directory, const char *pattern);
/* Moves Raft's files into a new subdirectory, and gives its path. */
int files_set_log_aside(const char *data_dir, char out[PATH_MAX]);

#endif
