/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens an endpoint with the same hints as Open MPI's btl/ofi, and prints "opened" or "refused".
 */
#include <rdma/fi_endpoint.h>
#include <stdio.h>
#include <string.h>

int main(void)
{
	struct fi_info *hints = fi_allocinfo(), *info;
	struct fid_fabric *fabric;
	struct fid_domain *domain;
	struct fid_ep *ep;
	struct fid_av *av;
	struct fid_cq *cq;
	int rc;

	hints->caps = FI_MSG | FI_RMA | FI_ATOMIC;
	hints->tx_attr->op_flags = FI_DELIVERY_COMPLETE;
	hints->fabric_attr->prov_name = strdup("weft");
	if (fi_getinfo(FI_VERSION(1, 17), NULL, NULL, 0, hints, &info) || fi_fabric(info->fabric_attr, &fabric, NULL) ||
	    fi_domain(fabric, info, &domain, NULL) || fi_av_open(domain, &(struct fi_av_attr){0}, &av, NULL) ||
	    fi_cq_open(domain, &(struct fi_cq_attr){0}, &cq, NULL))
		return 2;
	rc = fi_endpoint(domain, info, &ep, NULL) || fi_ep_bind(ep, &av->fid, 0) ||
	     fi_ep_bind(ep, &cq->fid, FI_TRANSMIT | FI_RECV) || fi_enable(ep);
	puts(rc ? "refused" : "opened");
	return 0;
}
