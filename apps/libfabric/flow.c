/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flow control for unexpected messages. A receiver that stores too many tells their senders to pause. The link stays open for
 * everything else, and traffic below the limit needs no credit messages.
 *
 * The message that the application wants may be among those held back. So the limit yields, step by step, while the
 * application polls or sleeps without receiving any of the stored ones.
 */
#include "provider.h"

#define LIMIT_BYTES (16u << 20) /* for an endpoint */
#define SHARE_BYTES (64u << 10) /* what a peer may always have stored, so that another's flood does not stop it */
#define STEP_BYTES (1u << 20)
#define POLLS_PER_STEP 256

/* A rendezvous is not counted: its sender waits for it anyway. */
static size_t cost_bytes(const struct wfi_header *header)
{
	return header->type == WFI_SEND ? sizeof(struct wfi_op) + header->len : 0;
}

static bool application_sleeps(const struct wfi_domain *domain)
{
	return domain->sleepers || domain->armed_waits;
}

void wfi_flow_store(struct wfi_peer *peer, const struct wfi_header *header)
{
	struct wfi_ep *ep = peer->ep;

	peer->unexpected_bytes += cost_bytes(header);
	ep->unexpected_bytes += cost_bytes(header);
	if (WEFT_LIKELY(ep->unexpected_bytes <= LIMIT_BYTES) ||
	    peer->unexpected_bytes <= SHARE_BYTES + peer->allowance_bytes || !(header->flags & WFI_EXTENDED) ||
	    !weft_list_empty(&peer->in_paused) || application_sleeps(ep->domain))
		return;
	peer->idle_polls = 0;
	weft_list_push_back(&ep->paused, &peer->in_paused);
	wfi_notify(peer, &(struct wfi_header){.type = WFI_PAUSE});
}

void wfi_flow_release(struct wfi_peer *peer, const struct wfi_header *header)
{
	peer->unexpected_bytes -= cost_bytes(header);
	peer->ep->unexpected_bytes -= cost_bytes(header);
	peer->allowance_bytes = 0;
	peer->idle_polls = 0;
}

void wfi_flow_poll(struct wfi_ep *ep, bool by_application)
{
	WEFT_LIST_FOR_EACH(link, &ep->paused) {
		struct wfi_peer *peer = WEFT_CONTAINER_OF(link, struct wfi_peer, in_paused);

		peer->idle_polls += by_application;
		if (peer->idle_polls >= POLLS_PER_STEP || application_sleeps(ep->domain))
			peer->allowance_bytes = peer->unexpected_bytes + STEP_BYTES;
		else if (ep->unexpected_bytes > LIMIT_BYTES / 2 && peer->unexpected_bytes > SHARE_BYTES / 2)
			continue;
		weft_list_remove(link);
		wfi_notify(peer, &(struct wfi_header){.type = WFI_RESUME});
	}
}
