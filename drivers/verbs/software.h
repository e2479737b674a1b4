/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Linux's RDMA device of software (rxe), which needs care that NICs do not.
 */
#ifndef VERBS_SOFTWARE_H
#define VERBS_SOFTWARE_H

#include <infiniband/verbs.h>
#include <stdbool.h>

static inline bool weft__verbs_is_software(const struct ibv_device_attr *attr)
{
	return attr->vendor_id == 0xffffff;
}

#endif
