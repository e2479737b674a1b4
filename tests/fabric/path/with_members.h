/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver "member" for sides of a test: each net that is opened gets a member of its own, over UDP on loopback.
 */
#ifndef WITH_MEMBERS_H
#define WITH_MEMBERS_H

#include "hub.h"

const struct weft_net_driver *with_members(void);
/* In the order in which their nets were opened. */
#define WITH_MEMBERS_MAX 4u
extern struct hub with_members_hubs[WITH_MEMBERS_MAX];

#endif
