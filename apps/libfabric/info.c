/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fi_getinfo: what the provider offers, narrowed to the application's hints.
 */
#include "provider.h"

#define PRIMARY (FI_MSG | FI_TAGGED | FI_RMA | FI_ATOMIC)
#define MSG_MODIFIERS (FI_SEND | FI_RECV)
#define RMA_MODIFIERS (FI_READ | FI_WRITE | FI_REMOTE_READ | FI_REMOTE_WRITE)
#define DOMAIN_CAPS (FI_LOCAL_COMM | FI_REMOTE_COMM)
#define TX_CAPS (PRIMARY | FI_SEND | FI_READ | FI_WRITE | FI_FENCE)
#define RX_CAPS                                                                                                \
	(PRIMARY | FI_RECV | FI_REMOTE_READ | FI_REMOTE_WRITE | FI_DIRECTED_RECV | FI_MULTI_RECV | FI_SOURCE | \
	 FI_RMA_EVENT)
#define CAPS (TX_CAPS | RX_CAPS | DOMAIN_CAPS)
/* The target answers a large read in pieces, so later writes and sends can overtake it. */
#define ORDER                                                                                                     \
	(FI_ORDER_SAS | FI_ORDER_SAW | FI_ORDER_RAR | FI_ORDER_RAW | FI_ORDER_RAS | FI_ORDER_WAW | FI_ORDER_WAS | \
	 FI_ORDER_RMA_RAR | FI_ORDER_RMA_RAW | FI_ORDER_RMA_WAW | FI_ORDER_ATOMIC_RAR | FI_ORDER_ATOMIC_RAW |     \
	 FI_ORDER_ATOMIC_WAR | FI_ORDER_ATOMIC_WAW)
#define OBJECTS_MAX 65536 /* only memory and descriptors limit them */

static const struct fi_tx_attr tx_attr = {
	.msg_order = ORDER,
	.inject_size = WFI_INJECT_MAX,
	.size = WFI_QUEUE_SIZE,
	.iov_limit = WFI_IOV_MAX,
	.rma_iov_limit = WFI_IOV_MAX,
};
static const struct fi_rx_attr rx_attr = {.msg_order = ORDER, .size = WFI_QUEUE_SIZE, .iov_limit = WFI_IOV_MAX};
static const struct fi_ep_attr ep_attr = {
	.type = FI_EP_RDM,
	.protocol = WFI_PROV_SPECIFIC | 0x776566,
	.protocol_version = 1,
	.max_msg_size = WFI_MESSAGE_MAX,
	.max_order_raw_size = WFI_MESSAGE_MAX,
	.max_order_war_size = WFI_ATOMIC_MAX,
	.max_order_waw_size = WFI_MESSAGE_MAX,
	.mem_tag_format = 0xaaaaaaaaaaaaaaaa, /* 64 fields of one bit */
	.tx_ctx_cnt = 1,
	.rx_ctx_cnt = 1,
};
static const struct fi_domain_attr domain_attr = {
	.threading = FI_THREAD_SAFE,
	.control_progress = FI_PROGRESS_AUTO,
	.data_progress = FI_PROGRESS_MANUAL,
	.resource_mgmt = FI_RM_ENABLED,
	.mr_key_size = 8,
	.cq_data_size = 8,
	.cq_cnt = 1024,
	.ep_cnt = 128,
	.tx_ctx_cnt = 128,
	.rx_ctx_cnt = 128,
	.max_ep_tx_ctx = 1,
	.max_ep_rx_ctx = 1,
	.cntr_cnt = 1024,
	.mr_iov_limit = 1,
	.caps = DOMAIN_CAPS,
	.mr_cnt = OBJECTS_MAX,
};

static bool name_fits(const char *name)
{
	return !name || !strcmp(name, "weft");
}

static bool tx_fits(const struct fi_tx_attr *want)
{
	return !want || (!(want->caps & ~CAPS) && !(want->op_flags & ~WFI_TX_FLAGS) && !(want->msg_order & ~ORDER) &&
			 !want->comp_order && want->inject_size <= WFI_INJECT_MAX && want->size <= OBJECTS_MAX &&
			 want->iov_limit <= WFI_IOV_MAX && want->rma_iov_limit <= WFI_IOV_MAX);
}

static bool rx_fits(const struct fi_rx_attr *want)
{
	return !want || (!(want->caps & ~CAPS) && !(want->op_flags & ~WFI_RX_FLAGS) && !(want->msg_order & ~ORDER) &&
			 !want->comp_order && want->size <= OBJECTS_MAX && want->iov_limit <= WFI_IOV_MAX);
}

static bool ep_fits(const struct fi_ep_attr *want)
{
	return !want ||
	       ((!want->type || want->type == FI_EP_RDM) && (!want->protocol || want->protocol == ep_attr.protocol) &&
		want->protocol_version <= ep_attr.protocol_version && want->max_msg_size <= WFI_MESSAGE_MAX &&
		want->max_order_raw_size <= ep_attr.max_order_raw_size &&
		want->max_order_war_size <= ep_attr.max_order_war_size &&
		want->max_order_waw_size <= ep_attr.max_order_waw_size && want->tx_ctx_cnt <= 1 &&
		want->rx_ctx_cnt <= 1 && !want->auth_key_size);
}

static bool domain_fits(const struct fi_domain_attr *want)
{
	return !want ||
	       (name_fits(want->name) && !(want->caps & ~DOMAIN_CAPS) && want->mr_key_size <= 8 &&
		want->cq_data_size <= 8 && want->cq_cnt <= domain_attr.cq_cnt && want->ep_cnt <= domain_attr.ep_cnt &&
		want->tx_ctx_cnt <= domain_attr.tx_ctx_cnt && want->rx_ctx_cnt <= domain_attr.rx_ctx_cnt &&
		want->max_ep_tx_ctx <= 1 && want->max_ep_rx_ctx <= 1 && !want->max_ep_stx_ctx &&
		!want->max_ep_srx_ctx && want->cntr_cnt <= domain_attr.cntr_cnt && want->mr_iov_limit <= 1 &&
		want->mr_cnt <= domain_attr.mr_cnt && !want->auth_key_size);
}

static bool address_fits(const void *address, size_t len)
{
	struct wfi_address copy;

	return !address || (len == sizeof copy && wfi_address_is_valid(memcpy(&copy, address, len)));
}

static bool fits(const struct fi_info *hints)
{
	return !(hints->caps & ~CAPS) && hints->addr_format == FI_FORMAT_UNSPEC && tx_fits(hints->tx_attr) &&
	       rx_fits(hints->rx_attr) && ep_fits(hints->ep_attr) && domain_fits(hints->domain_attr) &&
	       (!hints->fabric_attr || name_fits(hints->fabric_attr->name)) &&
	       address_fits(hints->src_addr, hints->src_addrlen) && address_fits(hints->dest_addr, hints->dest_addrlen);
}

/* Primary capabilities are granted only on request, and without a modifier they imply all of theirs. */
uint64_t wfi_implied_caps(uint64_t caps)
{
	if (!(caps & PRIMARY))
		caps |= PRIMARY;
	if (caps & (FI_MSG | FI_TAGGED) && !(caps & MSG_MODIFIERS))
		caps |= MSG_MODIFIERS;
	if (caps & (FI_RMA | FI_ATOMIC) && !(caps & RMA_MODIFIERS))
		caps |= RMA_MODIFIERS;
	return caps | DOMAIN_CAPS;
}

static void narrow_domain(struct fi_domain_attr *attr, const struct fi_domain_attr *want)
{
	attr->threading = want->threading ?: attr->threading;
	attr->control_progress = want->control_progress ?: attr->control_progress;
	attr->data_progress = want->data_progress ?: attr->data_progress;
	attr->resource_mgmt = want->resource_mgmt ?: attr->resource_mgmt;
	attr->av_type = want->av_type;
	if (want->mr_mode == WFI_MR_BASIC || want->mr_mode == WFI_MR_SCALABLE)
		attr->mr_mode = want->mr_mode;
}

static void narrow(struct fi_info *info, const struct fi_info *hints)
{
	info->caps = wfi_implied_caps(hints->caps | (hints->tx_attr ? hints->tx_attr->caps : 0) |
				      (hints->rx_attr ? hints->rx_attr->caps : 0));
	if (hints->tx_attr) {
		info->tx_attr->op_flags = hints->tx_attr->op_flags;
		info->tx_attr->size = MAX(info->tx_attr->size, hints->tx_attr->size);
	}
	if (hints->rx_attr) {
		info->rx_attr->op_flags = hints->rx_attr->op_flags;
		info->rx_attr->size = MAX(info->rx_attr->size, hints->rx_attr->size);
		info->rx_attr->total_buffered_recv = hints->rx_attr->total_buffered_recv;
	}
	if (hints->ep_attr && hints->ep_attr->mem_tag_format)
		info->ep_attr->mem_tag_format = hints->ep_attr->mem_tag_format;
	if (hints->domain_attr)
		narrow_domain(info->domain_attr, hints->domain_attr);
}

int wfi_getinfo(uint32_t version, const char *node, const char *service, uint64_t flags, const struct fi_info *hints,
		struct fi_info **out)
{
	struct fi_tx_attr tx = tx_attr;
	struct fi_rx_attr rx = rx_attr;
	struct fi_ep_attr ep = ep_attr;
	struct fi_domain_attr domain = domain_attr;
	struct fi_fabric_attr fabric = {.name = "weft", .prov_version = wfi_provider.version};
	struct fi_info info = {.caps = CAPS,
			       .tx_attr = &tx,
			       .rx_attr = &rx,
			       .ep_attr = &ep,
			       .domain_attr = &domain,
			       .fabric_attr = &fabric};
	struct wfi_address any, named;

	if (hints && !fits(hints))
		return -FI_ENODATA;
	domain.name = "weft";
	if (FI_VERSION_LT(version, FI_VERSION(1, 5)))
		domain.mr_mode = WFI_MR_SCALABLE;
	if (hints) {
		narrow(&info, hints);
		info.src_addr = hints->src_addr;
		info.dest_addr = hints->dest_addr;
	}
	/* Not a reason to refuse the hints: MPI asks for this capability even on one host. */
	if (!wfi_has_network()) {
		info.caps &= ~FI_REMOTE_COMM;
		domain.caps &= ~FI_REMOTE_COMM;
	}
	tx.caps = info.caps & TX_CAPS;
	rx.caps = info.caps & RX_CAPS;
	if (node || service) {
		if (wfi_address_resolve(node, service, flags, &named) < 0)
			return -FI_ENODATA;
		*(flags & FI_SOURCE ? &info.src_addr : &info.dest_addr) = &named;
	}
	if (!info.src_addr && wfi_address_resolve(NULL, NULL, FI_SOURCE, &any) == 0)
		info.src_addr = &any;
	info.src_addrlen = sizeof any;
	info.dest_addrlen = info.dest_addr ? sizeof named : 0;
	*out = fi_dupinfo(&info);
	return *out ? 0 : -FI_ENOMEM;
}
