/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Address vectors. Maps and tables are the same: an fi_addr_t is an index. Inserting connects to nobody.
 */
#include "provider.h"

#include <stdio.h>

static struct wfi_av *av_of(void *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_av, fid);
}

static bool holds(const struct wfi_av *av, fi_addr_t addr)
{
	return addr < av->count && av->table[addr].id;
}

/* Takes the lowest free index, as fi_av(3) asks of a table. */
static int insert_one(struct wfi_av *av, const struct wfi_address *address, fi_addr_t *out)
{
	if (!wfi_address_is_valid(address) || !address->id)
		return FI_EINVAL;
	while (holds(av, av->first_free))
		av->first_free++;
	if (av->first_free == av->capacity) {
		size_t capacity = MAX(2 * av->capacity, 64);
		struct wfi_address *table = reallocarray(av->table, capacity, sizeof *table);

		if (!table)
			return FI_ENOMEM;
		av->table = table;
		av->capacity = capacity;
	}
	av->table[av->first_free] = *address;
	av->count = MAX(av->count, av->first_free + 1);
	av->version++;
	*out = av->first_free;
	return 0;
}

static int insert(struct fid_av *fid, const void *addresses, size_t count, fi_addr_t *out, uint64_t flags,
		  void *context)
{
	struct wfi_av *av = av_of(fid);
	int inserted = 0;

	if (flags & ~(FI_MORE | FI_SYNC_ERR))
		return -FI_EBADFLAGS;
	if ((count && !addresses) || (flags & FI_SYNC_ERR && !context))
		return -FI_EINVAL;
	wfi_ompi_fix_buffered_sends();
	wfi_enter(av->domain);
	for (size_t i = 0; i < count; i++) {
		struct wfi_address address;
		fi_addr_t addr = FI_ADDR_NOTAVAIL;
		int error;

		memcpy(&address, (const char *)addresses + i * sizeof address, sizeof address);
		error = insert_one(av, &address, &addr);
		inserted += !error;
		if (out)
			out[i] = addr;
		if (flags & FI_SYNC_ERR)
			((int *)context)[i] = error;
	}
	wfi_leave(av->domain);
	return inserted;
}

static int insertsvc(struct fid_av *fid, const char *node, const char *service, fi_addr_t *out, uint64_t flags,
		     void *context)
{
	struct wfi_address address = {0}; /* stays invalid if the name does not resolve */

	wfi_address_resolve(node, service, 0, &address);
	return insert(fid, &address, 1, out, flags, context);
}

static int remove_addresses(struct fid_av *fid, fi_addr_t *addrs, size_t count, uint64_t flags)
{
	struct wfi_av *av = av_of(fid);
	int rc = 0;

	if (flags)
		return -FI_EBADFLAGS;
	wfi_enter(av->domain);
	for (size_t i = 0; i < count; i++) {
		if (!holds(av, addrs[i])) {
			rc = -FI_EINVAL;
			continue;
		}
		WEFT_LIST_FOR_EACH(link, &av->domain->endpoints) {
			struct wfi_ep *ep = WEFT_CONTAINER_OF(link, struct wfi_ep, in_domain);

			if (ep->av == av)
				wfi_peer_forget(ep, addrs[i]);
		}
		av->table[addrs[i]].id = 0;
		av->first_free = MIN(av->first_free, addrs[i]);
		av->version++;
	}
	wfi_leave(av->domain);
	return rc;
}

static int lookup(struct fid_av *fid, fi_addr_t addr, void *out, size_t *len)
{
	struct wfi_av *av = av_of(fid);
	int rc = -FI_EINVAL;

	wfi_enter(av->domain);
	if (holds(av, addr)) {
		if (*len)
			memcpy(out, &av->table[addr], MIN(*len, sizeof *av->table));
		*len = sizeof *av->table;
		rc = 0;
	}
	wfi_leave(av->domain);
	return rc;
}

static const char *straddr(struct fid_av *fid, const void *bytes, char *buf, size_t *len)
{
	char name[WEFT_NAME_MAX] = "invalid", networks[WFI_ADDRESS_TEXT] = "";
	struct wfi_address address;

	(void)fid;
	if (wfi_address_is_valid(memcpy(&address, bytes, sizeof address))) {
		wfi_name_of_id(address.id, name);
		wfi_address_networks(&address, networks);
	}
	*len = (size_t)snprintf(buf, *len, "weft://%s%s%s", name, *networks ? "/" : "", networks) + 1;
	return buf;
}

static int close_av(struct fid *fid)
{
	struct wfi_av *av = av_of(fid);

	if (av->users)
		return -FI_EBUSY;
	wfi_domain_count(av->domain, -1);
	free(av->table);
	free(av);
	return 0;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_av, WFI_ENOSYS, WFI_ENOSYS);
static struct fi_ops_av ops = {sizeof ops,       insert, insertsvc, WFI_ENOSYS,
			       remove_addresses, lookup, straddr,   WFI_ENOSYS};

int wfi_av_open(struct fid_domain *domain, struct fi_av_attr *attr, struct fid_av **out, void *context)
{
	struct wfi_av *av;

	if (!attr || (unsigned int)attr->type > FI_AV_TABLE)
		return -FI_EINVAL;
	if (attr->name || attr->flags & ~FI_SYMMETRIC)
		return -FI_ENOSYS;
	av = calloc(1, sizeof *av);
	if (!av)
		return -FI_ENOMEM;
	if (attr->type == FI_AV_UNSPEC)
		attr->type = FI_AV_TABLE;
	av->fid = (struct fid_av){{FI_CLASS_AV, context, &fid_ops}, &ops};
	av->domain = WEFT_CONTAINER_OF(domain, struct wfi_domain, fid);
	wfi_domain_count(av->domain, 1);
	*out = &av->fid;
	return 0;
}
