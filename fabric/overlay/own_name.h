/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a member may defend its name against another process.
 */
#ifndef WEFT_OVERLAY_OWN_NAME_H
#define WEFT_OVERLAY_OWN_NAME_H

#include "overlay/membership.h"

/* While its name is unconfirmed, a member takes it from another process only once that is dead or has left. */
void weft__membership_set_unconfirmed(struct weft__membership *membership, bool is_unconfirmed);

#endif
