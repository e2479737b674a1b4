/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In a cluster from `weft init`, a vote brings the CA's key, and a record in weft.enrollment admits hosts. So the leader takes
 * such changes only from hosts that have the key or may fetch it. Other clusters are not limited.
 */
#ifndef WEFT_RUNNER_CA_GUARD_H
#define WEFT_RUNNER_CA_GUARD_H

#include "runner/replica.h"

#define ENROLLMENT_NAMESPACE "weft.enrollment" /* services/enrollment/records.h describes its keys */

/* Whether weft.enrollment has that key. The folder ends with a slash, or is "". */
bool weft__ca_guard_has_record(const struct replica *replica, const char *folder, const char *name);
/* Whether the cluster is from `weft init`. */
bool weft__ca_guard_is_on(const struct replica *replica);
/* Whether that member may change the members; "" is the leader itself. -WEFT_EACCES. */
int weft__ca_guard_check_member(const struct replica *replica, const char *name);
/* Whether the leader may accept a forwarded payload. -WEFT_EACCES. */
int weft__ca_guard_check_command(struct replica *replica, const void *data, size_t len_bytes);

#endif
