/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The weft node behind an endpoint.
 */
#include "job/network.h"
#include "provider.h"

#include <errno.h>
#include <sys/epoll.h>
#include <weft/random.h>

#define SECOND 1000000000ull

static int open_node(struct wfi_ep *ep)
{
	char name[WEFT_NAME_MAX], listen[WFI_ADDRESS_TEXT];
	struct weft_node_opts opts;
	int rc = ep->address.id ? 0 : weft_random_system(&ep->address.id);

	wmpi_prepare_process(&ep->handshakes, ep->use_shm && ep->use_single_copy);
	wmpi_node_opts_init(&opts);
	wfi_name_of_id(ep->address.id, name);
	opts.name = name;
	if (rc == 0 && !wfi_is_set("WEFT_LISTEN")) {
		rc = wfi_address_listen(&ep->address, listen);
		opts.listen = listen;
	}
	/* A client finds a fixed port on the first network only. */
	ep->chooses_network = opts.listen && !ep->address.networks[0].port &&
			      !strcmp(wfi_param("network") ?: "", "auto");
	if (rc == 0 && ep->chooses_network)
		return weft__job_open_fastest(&opts, wfi_param("iface"), wmpi_is_first_rank(), &ep->node);
	return rc < 0 ? rc : weft_node_open(&opts, &ep->node);
}

int wfi_node_open(struct wfi_ep *ep)
{
	struct weft_channel_opts opts;
	const char *degraded;
	int rc = wmpi_check_launcher() ?: open_node(ep);

	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = WFI_LENT_CHUNK;
	if (rc == 0)
		rc = wfi_address_publish(&ep->address, ep->node);
	if (rc == 0)
		rc = weft_channel_open(ep->node, WFI_CHANNEL, &opts, &ep->channel);
	if (rc == 0) {
		ep->worker = weft_node_worker(ep->node, 0);
		wmpi_registrations_init(&ep->registrations, ep->node);
		ep->shares_nic = wmpi_listens_on(ep->node, "member:");
		ep->has_verbs = wmpi_listens_on(ep->node, "verbs:");
		ep->has_ud = wmpi_listens_on(ep->node, "ud:");
		if (epoll_ctl(ep->domain->progress.epoll_fd, EPOLL_CTL_ADD, weft_worker_fd(ep->worker),
			      &(struct epoll_event){.events = EPOLLIN}) < 0)
			rc = weft_set_error(weft_error_from_errno(errno), "epoll_ctl: %s", fi_strerror(errno));
	}
	if (rc < 0) {
		WFI_WARN("cannot open an endpoint: %s", weft_last_error());
		weft_node_close(&ep->node);
		if (ep->is_ompi_btl) /* Open MPI would carry on without a transport */
			_exit(EXIT_FAILURE);
		return -wfi_error_of(rc);
	}
	for (unsigned int i = 0; (degraded = weft_node_degraded(ep->node, i)); i++)
		FI_INFO(&wfi_provider, FI_LOG_EP_CTRL, "degraded: %s\n", degraded);
	weft_worker_take(ep->worker);
	weft_worker_poll(ep->worker); /* the channel reaches the worker */
	weft_list_push_back(&ep->domain->endpoints, &ep->in_domain);
	return 0;
}

static void print_stats(struct wfi_ep *ep)
{
	char networks[WFI_ADDRESS_TEXT];
	unsigned int peers[2] = {ep->freed_peers[0], ep->freed_peers[1]};

	for (size_t i = 0; i < WFI_BUCKETS; i++)
		for (const struct wfi_peer *peer = ep->by_id[i]; peer; peer = peer->next)
			peers[peer->remote] += peer->was_reached;
	wfi_address_networks(&ep->address, networks);
	wmpi_print_counters(ep->node, networks,
			    &(struct wmpi_counters){peers[0], peers[1], ep->single_copy_bytes, ep->registrations.made});
}

/* Acknowledgements and injected data may still be queued, and the application takes them for sent. */
static bool owes_something(struct wfi_ep *ep)
{
	WEFT_LIST_FOR_EACH(link, &ep->backlog) {
		struct wfi_peer *peer = WEFT_CONTAINER_OF(link, struct wfi_peer, in_backlog);

		if (!weft_list_empty(&peer->queues[WFI_RESPONSES]))
			return true;
		WEFT_LIST_FOR_EACH(at, &peer->queues[WFI_REQUESTS])
			if (wfi_op_of(at)->flags & FI_INJECT)
				return true;
	}
	return false;
}

/* A loss counts once, so that the next turn reports its peer. */
static bool is_in_flight(struct wfi_ep *ep)
{
	struct weft_flush_result result;

	(void)weft_flush(ep->worker, 0, &result, sizeof result);
	return result.pending_bytes || result.lost_bytes;
}

void wfi_node_close(struct wfi_ep *ep)
{
	uint64_t deadline_ns = weft_worker_renew_now(ep->worker) + WMPI_TIMEOUT_NS;
	bool is_pending;

	ep->closing = true;
	if (ep->deferred_loss.peer_id)
		weft_timer_cancel(ep->worker, &ep->deferred_loss.timer);
	weft_list_remove(&ep->in_domain);
	/* The peer may be, or be waiting for, another endpoint of the domain, which nobody else can poll during this call. */
	while ((is_pending = owes_something(ep) || is_in_flight(ep)) &&
	       weft_worker_renew_now(ep->worker) < deadline_ns) {
		weft_worker_turn(ep->worker, weft_worker_now(ep->worker) + SECOND / 10000);
		wfi_transmit_backlog(ep);
		wfi_progress(ep->domain);
	}
	/* The last acknowledgement of a finished MPI rank may be dropped, and a rank that misses data says so itself. */
	if (owes_something(ep) || (is_pending && !ep->is_mpi))
		WFI_WARN("closing with injected data or acknowledgements unsent: a peer has stopped receiving");
	if (ep->enabled && wfi_param_bool("stats", false))
		print_stats(ep);
	epoll_ctl(ep->domain->progress.epoll_fd, EPOLL_CTL_DEL, weft_worker_fd(ep->worker), NULL);
	ep->node_closing = true;
	weft_node_close(&ep->node);
	wmpi_registrations_free(&ep->registrations);
	ep->closing = ep->node_closing = false;
}
