/* SPDX-License-Identifier: Apache-2.0 */
#ifndef WEFT_LOCAL_SHARED_DIR_H
#define WEFT_LOCAL_SHARED_DIR_H

#include <weft_internal/local_socket.h>

bool weft__local_has_user(const uint32_t *uids, unsigned int count, uint32_t uid);
/* Makes a bound socket's file writable for those who may connect. As a system call, -1 with errno. */
int weft__local_set_access(const struct weft__local_name *name);

#endif
