/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory regions. Registering pins nothing: a region is the permission for peers' RMA and atomic requests, which are checked here.
 */
#include "provider.h"

#include <weft/random.h>

#define REMOTE (FI_REMOTE_READ | FI_REMOTE_WRITE)

/* Where the region with this key is linked, or would be. Keys are often addresses, so all bits count. */
static struct wfi_mr **find(struct wfi_domain *domain, uint64_t key)
{
	struct wfi_mr **at = &domain->regions[(key * 0x9e3779b97f4a7c15 >> 32) % WFI_BUCKETS];

	while (*at && (*at)->fid.key != key)
		at = &(*at)->next;
	return at;
}

int wfi_mr_resolve(struct wfi_domain *domain, const struct wfi_header *header, uint64_t access, struct iovec *iov,
		   struct wfi_mr **regions)
{
	for (unsigned int i = 0; i < header->range_count; i++) {
		const struct fi_rma_iov *range = &header->ranges[i];
		struct wfi_mr *mr = *find(domain, range->key);

		if (!mr || access & ~mr->access || range->addr < mr->start || range->len > mr->len_bytes ||
		    range->addr - mr->start > mr->len_bytes - range->len)
			return FI_EACCES;
		iov[i] = (struct iovec){range->len ? mr->base + (range->addr - mr->start) : NULL, range->len};
		regions[i] = mr;
	}
	return 0;
}

static int close_mr(struct fid *fid)
{
	struct wfi_mr *mr = WEFT_CONTAINER_OF(fid, struct wfi_mr, fid.fid);

	wfi_enter(mr->domain);
	if (mr->access & REMOTE)
		*find(mr->domain, mr->fid.key) = mr->next;
	if (mr->cntr)
		mr->cntr->wait.users--;
	explicit_bzero(&mr->serial, sizeof mr->serial);
	wfi_region_revoke(mr);
	mr->domain->users--;
	wfi_leave(mr->domain);
	free(mr);
	return 0;
}

static int bind_mr(struct fid *fid, struct fid *other, uint64_t flags)
{
	struct wfi_mr *mr = WEFT_CONTAINER_OF(fid, struct wfi_mr, fid.fid);
	struct wfi_cntr *cntr = WEFT_CONTAINER_OF(other, struct wfi_cntr, fid.fid);

	if (other->fclass == FI_CLASS_EP) /* regions belong to all endpoints of the domain anyway */
		return 0;
	if (other->fclass != FI_CLASS_CNTR || cntr->wait.domain != mr->domain || mr->cntr)
		return -FI_EINVAL;
	if (flags != FI_REMOTE_WRITE)
		return -FI_EBADFLAGS;
	wfi_enter(mr->domain);
	mr->cntr = cntr;
	cntr->wait.users++;
	wfi_leave(mr->domain);
	return 0;
}

static int control(struct fid *fid, int command, void *argument)
{
	(void)fid, (void)argument;
	return command == FI_ENABLE || command == FI_REFRESH ? 0 : -FI_ENOSYS;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_mr, bind_mr, control);

static int reg(struct fid *fid, const void *buf, size_t len, uint64_t access, uint64_t offset, uint64_t key,
	       uint64_t flags, struct fid_mr **out, void *context)
{
	struct wfi_domain *domain = WEFT_CONTAINER_OF(fid, struct wfi_domain, fid.fid);
	struct wfi_mr *mr, **slot;
	bool is_taken;

	if (flags & ~FI_RMA_EVENT)
		return -FI_EBADFLAGS;
	if (offset)
		return -FI_EINVAL;
	if (domain->mr_mode & FI_MR_PROV_KEY && weft_random_system(&key) < 0)
		return -FI_EIO;
	mr = malloc(sizeof *mr);
	if (!mr)
		return -FI_ENOMEM;
	*mr = (struct wfi_mr){
		.fid = {{FI_CLASS_MR, context, &fid_ops}, mr, key},
		.domain = domain,
		.base = (char *)buf,
		.len_bytes = len,
		.start = domain->mr_mode & FI_MR_VIRT_ADDR ? (uintptr_t)buf : 0,
		.access = access,
	};
	wfi_enter(domain);
	mr->serial = ++domain->last_serial;
	slot = find(domain, key);
	is_taken = access & REMOTE && *slot;
	if (access & REMOTE && !is_taken)
		*slot = mr;
	domain->users += !is_taken;
	wfi_leave(domain);
	if (is_taken) {
		free(mr);
		return -FI_ENOKEY;
	}
	*out = &mr->fid;
	return 0;
}

static int regv(struct fid *fid, const struct iovec *iov, size_t count, uint64_t access, uint64_t offset, uint64_t key,
		uint64_t flags, struct fid_mr **out, void *context)
{
	return count == 1 ? reg(fid, iov->iov_base, iov->iov_len, access, offset, key, flags, out, context)
			  : -FI_EINVAL;
}

static int regattr(struct fid *fid, const struct fi_mr_attr *attr, uint64_t flags, struct fid_mr **out)
{
	return regv(fid, attr->mr_iov, attr->iov_count, attr->access, attr->offset, attr->requested_key, flags, out,
		    attr->context);
}

struct fi_ops_mr wfi_mr_ops = {sizeof wfi_mr_ops, reg, regv, regattr};
