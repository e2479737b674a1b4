/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What RDMA devices refuse, in words.
 */
#ifndef VERBS_ERROR_H
#define VERBS_ERROR_H

#include <stdbool.h>

/* The last error, with errno in words, and what to do about it. Cold. */
int weft__verbs_error(const char *what);
/* The same for a region that was refused. */
int weft__verbs_region_error(bool needs_writing);

#endif
