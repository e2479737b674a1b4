/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration has a key for each mirror, which holds the address that has a right to the name. Not installed. */
#ifndef WEFT_INTERNAL_ROSTER_KEYS_H
#define WEFT_INTERNAL_ROSTER_KEYS_H

#include <weft/member.h>

#define ROSTER_NAMESPACE "weft"
#define ROSTER_MIRRORS_FOLDER "mirrors/"
#define ROSTER_NAME_IS_TAKEN "another mirror has this name: give this one another"

/* The role that an operator has assigned to a member of Raft, else WEFT_MEMBER_AUTO. Case is ignored. -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft__member_assigned_role(const struct weft_member *member, const char *name);

#endif
