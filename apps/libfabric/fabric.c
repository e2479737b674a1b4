/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The provider's entry point and settings, and its fabric and domain objects.
 */
#include "provider.h"

#include <stdio.h>
#include <weft/random.h>

ssize_t wfi_enosys(void)
{
	return -FI_ENOSYS;
}

const char *wfi_param(const char *name)
{
	char *value = NULL;

	return fi_param_get(&wfi_provider, name, &value) == 0 && value && *value ? value : NULL;
}

bool wfi_param_bool(const char *name, bool otherwise)
{
	int value;

	return fi_param_get(&wfi_provider, name, &value) == 0 ? value : otherwise;
}

bool wfi_is_set(const char *variable)
{
	const char *value = getenv(variable);

	return value && *value;
}

int wfi_error_of(int weft_error)
{
	switch (-weft_error) {
	case WEFT_EPEERRESET:
		return FI_ECONNRESET;
	case WEFT_ECLOSED:
		return FI_ESHUTDOWN;
	case WEFT_EUNREACHABLE:
		return FI_EHOSTUNREACH;
	case WEFT_EPROTO:
		return FI_EIO;
	default:
		return -weft_error < FI_ERRNO_OFFSET ? -weft_error : FI_EOTHER; /* both use errno's numbers */
	}
}

const char *wfi_strerror(int error, char *buf, size_t len)
{
	if (!buf || !len)
		return fi_strerror(error);
	snprintf(buf, len, "%s", fi_strerror(error));
	return buf;
}

/* ---- domain ---- */

void wfi_domain_count(struct wfi_domain *domain, int change)
{
	wfi_enter(domain);
	domain->users += (unsigned int)change;
	wfi_leave(domain);
}

static int domain_close(struct fid *fid)
{
	struct wfi_domain *domain = WEFT_CONTAINER_OF(fid, struct wfi_domain, fid.fid);

	if (domain->users)
		return -FI_EBUSY;
	weft__progress_stop(&domain->progress);
	atomic_fetch_sub_explicit(&domain->fabric->users, 1, memory_order_relaxed);
	free(domain);
	return 0;
}

/* A domain has no events to report, unless registration is to be asynchronous. */
static int domain_bind(struct fid *fid, struct fid *other, uint64_t flags)
{
	(void)fid;
	return other->fclass != FI_CLASS_EQ ? -FI_EINVAL : flags & WFI_REG_MR ? -FI_ENOSYS : 0;
}

static struct fi_ops domain_fid_ops = WFI_FID_OPS(domain_close, domain_bind, WFI_ENOSYS);
static struct fi_ops_domain domain_ops = {
	.size = sizeof domain_ops,
	.av_open = wfi_av_open,
	.cq_open = wfi_cq_open,
	.endpoint = wfi_ep_open,
	.scalable_ep = WFI_ENOSYS,
	.cntr_open = wfi_cntr_open,
	.poll_open = WFI_ENOSYS,
	.stx_ctx = WFI_ENOSYS,
	.srx_ctx = WFI_ENOSYS,
	.query_atomic = wfi_query_atomic,
	.query_collective = WFI_ENOSYS,
	.endpoint2 = WFI_ENOSYS,
};

static int domain_open(struct fid_fabric *fabric, struct fi_info *info, struct fid_domain **out, void *context)
{
	struct wfi_domain *domain;
	int rc;

	if (!info || !info->domain_attr || (info->domain_attr->name && strcmp(info->domain_attr->name, "weft") != 0))
		return -FI_EINVAL;
	domain = calloc(1, sizeof *domain);
	if (!domain)
		return -FI_ENOMEM;
	domain->fid = (struct fid_domain){{FI_CLASS_DOMAIN, context, &domain_fid_ops}, &domain_ops, &wfi_mr_ops};
	domain->fabric = WEFT_CONTAINER_OF(fabric, struct wfi_fabric, fid);
	domain->mr_mode = info->domain_attr->mr_mode;
	if (domain->mr_mode == WFI_MR_BASIC)
		domain->mr_mode = FI_MR_VIRT_ADDR | FI_MR_PROV_KEY;
	weft_list_init(&domain->endpoints);
	rc = weft_random_system(&domain->last_serial) < 0
		     ? -FI_EIO
		     : wfi_progress_start(domain, info->domain_attr,
					  wfi_ompi_is_serialized(__builtin_return_address(0)));
	if (rc < 0) {
		free(domain);
		return rc;
	}
	atomic_fetch_add_explicit(&domain->fabric->users, 1, memory_order_relaxed);
	*out = &domain->fid;
	return 0;
}

/* ---- fabric ---- */

static int fabric_close(struct fid *fid)
{
	struct wfi_fabric *fabric = WEFT_CONTAINER_OF(fid, struct wfi_fabric, fid.fid);

	if (atomic_load_explicit(&fabric->users, memory_order_relaxed))
		return -FI_EBUSY;
	free(fabric);
	return 0;
}

static int trywait(struct fid_fabric *fabric, struct fid **fids, int count)
{
	int rc = 0;

	(void)fabric;
	for (int i = 0; rc == 0 && i < count; i++) {
		if (fids[i]->fclass == FI_CLASS_CQ)
			rc = wfi_cq_trywait(fids[i]);
		else if (fids[i]->fclass == FI_CLASS_CNTR)
			rc = wfi_cntr_trywait(fids[i]);
		else
			rc = fids[i]->fclass == FI_CLASS_EQ ? wfi_eq_trywait(fids[i]) : -FI_EINVAL;
	}
	return rc;
}

static struct fi_ops fabric_fid_ops = WFI_FID_OPS(fabric_close, WFI_ENOSYS, WFI_ENOSYS);
static struct fi_ops_fabric fabric_ops = {
	.size = sizeof fabric_ops,
	.domain = domain_open,
	.passive_ep = WFI_ENOSYS,
	.eq_open = wfi_eq_open,
	.wait_open = WFI_ENOSYS,
	.trywait = trywait,
	.domain2 = WFI_ENOSYS,
};

static int fabric_open(struct fi_fabric_attr *attr, struct fid_fabric **out, void *context)
{
	struct wfi_fabric *fabric;

	if (attr->name && strcmp(attr->name, "weft") != 0)
		return -FI_ENODATA;
	fabric = calloc(1, sizeof *fabric);
	if (!fabric)
		return -FI_ENOMEM;
	fabric->fid = (struct fid_fabric){{FI_CLASS_FABRIC, context, &fabric_fid_ops}, &fabric_ops, attr->api_version};
	*out = &fabric->fid;
	return 0;
}

struct fi_provider wfi_provider = {
	.version = FI_VERSION(WFI_MAJOR, WFI_MINOR),
	.name = "weft",
	.getinfo = wfi_getinfo,
	.fabric = fabric_open,
};

__attribute__((visibility("default"))) struct fi_provider *fi_prov_ini(void);

struct fi_provider *fi_prov_ini(void)
{
	/* libfabric skips a provider that is older than the API asked for. All that 1.18 to 2.x add is optional. */
	wfi_provider.fi_version = MIN(fi_version(), FI_VERSION(2, UINT16_MAX));
	wmpi_start_log();
	fi_param_define(&wfi_provider, "network", FI_PARAM_STRING,
			"Networks between hosts: auto, one or two of udp, verbs, ud, dpdk and member, or shm for none "
			"(default: udp if security is configured, else shm)");
	fi_param_define(&wfi_provider, "iface", FI_PARAM_STRING,
			"The interface to listen on (default: the fastest NIC)");
	fi_param_define(&wfi_provider, "shm", FI_PARAM_BOOL, "Use shared memory within a host (default: yes)");
	fi_param_define(&wfi_provider, "single_copy", FI_PARAM_BOOL,
			"Read large messages from their sender with process_vm_readv (default: yes)");
	fi_param_define(&wfi_provider, "stats", FI_PARAM_BOOL,
			"Print an endpoint's counters to standard error when it closes (default: no)");
	fi_param_define(&wfi_provider, "ompi_btl", FI_PARAM_BOOL,
			"Adapt completions and errors to Open MPI's btl/ofi (default: no)");
	fi_param_define(&wfi_provider, "ompi_recursive_locks", FI_PARAM_BOOL,
			"Avoid the deadlock in dynamic windows of Open MPI before 4.1.5 (default: no)");
	fi_param_define(&wfi_provider, "ompi_uneven_windows", FI_PARAM_BOOL,
			"Correct windows over unevenly spread ranks in Open MPI before 4.1.5 (default: no)");
	fi_param_define(&wfi_provider, "mpich_windows", FI_PARAM_BOOL,
			"Correct MPICH's MPI_Rput and MPI_Rget (default: no)");
	fi_param_define(&wfi_provider, "mpich_graphs", FI_PARAM_BOOL,
			"Correct MPICH's MPI_Dist_graph_create (default: no)");
	return &wfi_provider;
}
