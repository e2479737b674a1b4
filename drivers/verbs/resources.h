/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How both RDMA drivers register memory and create queue pairs. On failure these return NULL and set errno.
 */
#ifndef VERBS_RESOURCES_H
#define VERBS_RESOURCES_H

#include "verbs/wanted.h"

#include <infiniband/verbs.h>
#include <weft/segment.h>

static inline struct ibv_mr *weft__verbs_register(struct ibv_pd *domain, const struct weft_segment *segment,
						  unsigned int access)
{
	return ibv_reg_mr(domain, segment->base, segment->len_bytes,
			  access | IBV_ACCESS_LOCAL_WRITE | weft__verbs_ordering());
}

/* Inline data saves the NIC a DMA read. Its limit cannot be queried, so this tries smaller sizes. opts->cap has the result. */
static inline struct ibv_qp *weft__verbs_create_qp(struct ibv_pd *domain, struct ibv_qp_init_attr *opts,
						   uint32_t inline_min_bytes)
{
	static const uint32_t sizes[] = {220, 128, 96, 64, 32, 16, 0};
	struct ibv_qp *qp = NULL;

	for (size_t i = 0; !qp && i < sizeof sizes / sizeof *sizes && sizes[i] >= inline_min_bytes; i++) {
		opts->cap.max_inline_data = sizes[i];
		qp = ibv_create_qp(domain, opts);
	}
	return qp;
}

#endif
