/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Endpoints: opening, binding, options and closing.
 */
#include "mpich.h"
#include "provider.h"

#include <rdma/fi_collective.h>

static struct wfi_ep *ep_of(struct fid *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_ep, fid.fid);
}

static int bind_cq(struct wfi_ep *ep, struct wfi_cq *cq, uint64_t flags)
{
	struct wfi_direction *directions[] = {flags & FI_TRANSMIT ? &ep->tx : NULL, flags & FI_RECV ? &ep->rx : NULL};

	if (flags & ~(FI_TRANSMIT | FI_RECV | FI_SELECTIVE_COMPLETION) || !(flags & (FI_TRANSMIT | FI_RECV)))
		return -FI_EBADFLAGS;
	if (cq->wait.domain != ep->domain)
		return -FI_EDOMAIN;
	if ((directions[0] && ep->tx.cq) || (directions[1] && ep->rx.cq))
		return -FI_EINVAL;
	for (unsigned int i = 0; i < 2; i++)
		if (directions[i]) {
			directions[i]->cq = cq;
			directions[i]->always = flags & FI_SELECTIVE_COMPLETION ? 0 : FI_COMPLETION;
			cq->wait.users++;
		}
	return 0;
}

static int bind_cntr(struct wfi_ep *ep, struct wfi_cntr *cntr, uint64_t flags)
{
	static const uint64_t events[WFI_COUNTERS] = {FI_SEND,  FI_RECV,        FI_READ,
						      FI_WRITE, FI_REMOTE_READ, FI_REMOTE_WRITE};
	uint64_t known = 0;

	if (cntr->wait.domain != ep->domain)
		return -FI_EDOMAIN;
	for (unsigned int i = 0; i < WFI_COUNTERS; i++) {
		if (flags & events[i] && ep->counters[i])
			return -FI_EINVAL;
		known |= events[i];
	}
	if (flags & ~known)
		return -FI_EBADFLAGS;
	for (unsigned int i = 0; i < WFI_COUNTERS; i++)
		if (flags & events[i]) {
			ep->counters[i] = cntr;
			cntr->wait.users++;
		}
	return 0;
}

static int bind_av(struct wfi_ep *ep, struct wfi_av *av)
{
	if (ep->av || av->domain != ep->domain)
		return ep->av ? -FI_EINVAL : -FI_EDOMAIN;
	ep->av = av;
	av->users++;
	return 0;
}

static int bind_ep(struct fid *fid, struct fid *other, uint64_t flags)
{
	struct wfi_ep *ep = ep_of(fid);
	int rc;

	wfi_enter(ep->domain);
	if (ep->enabled)
		rc = -FI_EOPBADSTATE;
	else if (other->fclass == FI_CLASS_CQ)
		rc = bind_cq(ep, WEFT_CONTAINER_OF(other, struct wfi_cq, fid.fid), flags);
	else if (other->fclass == FI_CLASS_CNTR)
		rc = bind_cntr(ep, WEFT_CONTAINER_OF(other, struct wfi_cntr, fid.fid), flags);
	else if (other->fclass == FI_CLASS_AV)
		rc = bind_av(ep, WEFT_CONTAINER_OF(other, struct wfi_av, fid.fid));
	else
		rc = other->fclass == FI_CLASS_EQ ? 0 : -FI_EINVAL;
	wfi_leave(ep->domain);
	return rc;
}

static int enable(struct wfi_ep *ep)
{
	bool reports = ep->tx.cq || ep->rx.cq;

	for (unsigned int i = 0; i < WFI_COUNTERS; i++)
		reports |= ep->counters[i] != NULL;
	if (!ep->av || !ep->node)
		return ep->node ? -FI_ENOAV : -FI_EOPBADSTATE;
	if (!reports && ep->caps & (FI_SEND | FI_RECV | FI_READ | FI_WRITE))
		return -FI_ENOCQ;
	if (!ep->enabled) {
		weft_channel_on_peer(ep->channel, wfi_on_peer, ep);
		weft_channel_handle(ep->channel, wfi_on_message, ep);
	}
	ep->enabled = true;
	return 0;
}

static int op_flags(struct wfi_ep *ep, bool sets, uint64_t *flags)
{
	uint64_t side = *flags & (FI_TRANSMIT | FI_RECV);
	struct wfi_direction *direction = side == FI_RECV ? &ep->rx : &ep->tx;

	if (side != FI_TRANSMIT && side != FI_RECV)
		return -FI_EINVAL;
	if (!sets)
		*flags = direction->op_flags;
	else if (*flags & ~side & ~(side == FI_RECV ? WFI_RX_FLAGS : WFI_TX_FLAGS))
		return -FI_EBADFLAGS;
	else
		direction->op_flags = *flags & ~side;
	return 0;
}

static int control(struct fid *fid, int command, void *argument)
{
	struct wfi_ep *ep = ep_of(fid);
	int rc = -FI_ENOSYS;

	wfi_enter(ep->domain);
	if (command == FI_ENABLE)
		rc = enable(ep);
	else if (command == FI_GETOPSFLAG || command == FI_SETOPSFLAG)
		rc = op_flags(ep, command == FI_SETOPSFLAG, argument);
	wfi_leave(ep->domain);
	return rc;
}

static int close_ep(struct fid *fid)
{
	struct wfi_ep *ep = ep_of(fid);

	wfi_enter(ep->domain);
	if (ep->node)
		wfi_node_close(ep);
	for (unsigned int i = 0; i < WFI_COUNTERS; i++)
		if (ep->counters[i])
			ep->counters[i]->wait.users--;
	if (ep->tx.cq)
		ep->tx.cq->wait.users--;
	if (ep->rx.cq)
		ep->rx.cq->wait.users--;
	if (ep->av)
		ep->av->users--;
	ep->domain->users--;
	wfi_leave(ep->domain);
	wfi_ops_free(ep);
	wfi_peers_free(ep);
	free(ep);
	return 0;
}

static ssize_t cancel(struct fid *fid, void *context)
{
	struct wfi_ep *ep = ep_of(fid);
	int rc;

	wfi_enter(ep->domain);
	rc = wfi_receive_cancel(ep, context);
	wfi_leave(ep->domain);
	return rc;
}

/* Copies out as much as fits, and says how much there is. */
static int copy_out(void *to, size_t *room, const void *from, size_t len_bytes)
{
	size_t copied = MIN(*room, len_bytes);

	if (copied)
		memcpy(to, from, copied);
	*room = len_bytes;
	return copied < len_bytes ? -FI_ETOOSMALL : 0;
}

static int get_option(struct fid *fid, int level, int name, void *value, size_t *len)
{
	if (level != FI_OPT_ENDPOINT || name != FI_OPT_MIN_MULTI_RECV)
		return -FI_ENOPROTOOPT;
	return copy_out(value, len, &ep_of(fid)->min_multi_recv, sizeof(size_t));
}

static int set_option(struct fid *fid, int level, int name, const void *value, size_t len)
{
	struct wfi_ep *ep = ep_of(fid);

	if (level != FI_OPT_ENDPOINT || name != FI_OPT_MIN_MULTI_RECV)
		return -FI_ENOPROTOOPT;
	if (len != sizeof(size_t))
		return -FI_EINVAL;
	wfi_enter(ep->domain);
	memcpy(&ep->min_multi_recv, value, len);
	wfi_leave(ep->domain);
	return 0;
}

static int getname(struct fid *fid, void *address, size_t *len)
{
	return copy_out(address, len, &ep_of(fid)->address, sizeof(struct wfi_address));
}

static int setname(struct fid *fid, void *bytes, size_t len)
{
	struct wfi_ep *ep = ep_of(fid);
	struct wfi_address address;
	int rc = -FI_EOPBADSTATE;

	if (len != sizeof address || !wfi_address_is_valid(memcpy(&address, bytes, len)))
		return -FI_EINVAL;
	wfi_enter(ep->domain);
	if (!ep->enabled) {
		if (ep->node)
			wfi_node_close(ep);
		ep->address = address;
		rc = wfi_node_open(ep);
	}
	wfi_leave(ep->domain);
	return rc;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_ep, bind_ep, control);
static struct fi_ops_ep ops = {sizeof ops, cancel,     get_option, set_option,
			       WFI_ENOSYS, WFI_ENOSYS, WFI_ENOSYS, WFI_ENOSYS};
static struct fi_ops_cm cm_ops = {sizeof cm_ops, setname,    getname,    WFI_ENOSYS, WFI_ENOSYS,
				  WFI_ENOSYS,    WFI_ENOSYS, WFI_ENOSYS, WFI_ENOSYS, WFI_ENOSYS};
static struct fi_ops_collective collective_ops = {sizeof collective_ops,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS,
						  WFI_ENOSYS};

int wfi_ep_open(struct fid_domain *domain, struct fi_info *info, struct fid_ep **out, void *context)
{
	struct wfi_address any = {0};
	struct wfi_ep *ep;
	int rc;

	if (!info || (info->ep_attr && info->ep_attr->type != FI_EP_RDM && info->ep_attr->type != FI_EP_UNSPEC))
		return -FI_EINVAL;
	ep = calloc(1, sizeof *ep);
	if (!ep)
		return -FI_ENOMEM;
	ep->fid = (struct fid_ep){{FI_CLASS_EP, context, &fid_ops},
				  &ops,
				  &cm_ops,
				  &wfi_msg_ops,
				  &wfi_rma_ops,
				  &wfi_tagged_ops,
				  &wfi_atomic_ops,
				  &collective_ops};
	ep->domain = WEFT_CONTAINER_OF(domain, struct wfi_domain, fid);
	ep->caps = wfi_implied_caps(info->caps);
	ep->tx.op_flags = info->tx_attr ? info->tx_attr->op_flags & WFI_TX_FLAGS : 0;
	ep->rx.op_flags = info->rx_attr ? info->rx_attr->op_flags & WFI_RX_FLAGS : 0;
	ep->min_multi_recv = 64;
	ep->use_shm = wfi_param_bool("shm", true);
	ep->use_single_copy = wfi_param_bool("single_copy", true);
	for (unsigned int tagged = 0; tagged < 2; tagged++) {
		weft_list_init(&ep->posted[tagged]);
		weft_list_init(&ep->unexpected[tagged]);
	}
	weft_list_init(&ep->backlog);
	weft_list_init(&ep->copies);
	weft_list_init(&ep->paused);
	ep->is_mpi = wfi_is_mpi_library(__builtin_return_address(0)); /* fi_endpoint is inline */
	atomic_store_explicit(&ep->domain->is_unused, ep->is_mpi && !ep->domain->has_had_peers, memory_order_relaxed);
	wfi_ompi_configure(ep);
	wfi_mpich_configure();
	wfi_domain_count(ep->domain, 1);
	wfi_address_resolve(NULL, NULL, FI_SOURCE, &any);
	rc = info->src_addr ? setname(&ep->fid.fid, info->src_addr, info->src_addrlen)
			    : setname(&ep->fid.fid, &any, sizeof any);
	if (rc < 0) {
		close_ep(&ep->fid.fid);
		return rc;
	}
	*out = &ep->fid;
	return 0;
}
