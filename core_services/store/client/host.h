/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which machine this is, and whether a registered process on it lives.
 */
#ifndef WEFT_CLIENT_HOST_H
#define WEFT_CLIENT_HOST_H

#include <weft/instance.h>

/* As in struct weft_instance; 0 without /proc. Only the first call asks the system. Any thread. */
uint64_t weft__host_machine(void);
uint64_t weft__host_pid_space(void);
/* False if in doubt. */
bool weft__host_knows_dead(const struct weft_instance *instance);

#endif
