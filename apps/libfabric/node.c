/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The weft node behind an endpoint.
 */
#include "provider.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <weft/random.h>

#define DESCRIPTORS 65536
#define HANDSHAKE_DESCRIPTORS 4
#define LOCAL_RANKS 256
#define SECOND 1000000000ull
/* Outlasts a rank that is stopped, or a network that is out, for a minute. */
#define TIMEOUT_NS (75 * SECOND)

static void prepare_process(struct wfi_ep *ep)
{
	struct rlimit files = {0};

	/* A link on this host takes four descriptors, and the usual soft limit is 1,024. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < MIN(files.rlim_max, DESCRIPTORS)) {
		files.rlim_cur = MIN(files.rlim_max, DESCRIPTORS);
		setrlimit(RLIMIT_NOFILE, &files);
	}
	/*
	 * That limit also applies to the descriptors in flight between all processes of a user. If requests use it up, nobody can
	 * answer them, so the ranks of a large host together take only half.
	 */
	ep->handshakes.limit = (unsigned int)MAX(files.rlim_cur / 2 / LOCAL_RANKS / HANDSHAKE_DESCRIPTORS, 2);
	/* Yama lets only ancestors read a process, and ranks are siblings. The call fails where there is no Yama. */
	if (ep->use_shm && ep->use_single_copy)
		prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY, 0, 0, 0);
}

/* Open MPI does not speak PMI-1. Under such a launcher it silently makes each rank a job of its own, a "singleton". */
static int check_launcher(void)
{
	const char *mode = getenv("OMPI_MCA_ess"), *size = getenv("PMI_SIZE");

	if (!mode || strcmp(mode, "singleton") != 0 || !size || strtol(size, NULL, 10) < 2)
		return 0;
	return weft_set_error(WEFT_EINVAL,
			      "each of the %.10s ranks would run alone, because Open MPI cannot use this launcher: "
			      "use Open MPI's mpirun or srun --mpi=pmix, or unset PMI_SIZE for independent processes",
			      size);
}

static int open_node(struct wfi_ep *ep)
{
	char name[WEFT_NAME_MAX], listen[WFI_ADDRESS_TEXT];
	struct weft_node_opts opts;
	int rc = ep->address.id ? 0 : weft_random_system(&ep->address.id);

	prepare_process(ep);
	weft_node_opts_init(&opts, sizeof opts);
	wfi_name_of_id(ep->address.id, name);
	opts.name = name;
	opts.worker_count = 0;
	opts.link_idle_ns = 0;
	opts.links_max = 1 << 16;
	opts.peers_elsewhere = true;
	opts.peer_timeout_ns = wfi_is_set("WEFT_PEER_TIMEOUT") ? 0 : TIMEOUT_NS;
	opts.connect_timeout_ns = wfi_is_set("WEFT_CONNECT_TIMEOUT") ? 0 : TIMEOUT_NS;
	if (rc == 0 && !wfi_is_set("WEFT_LISTEN")) {
		rc = wfi_address_listen(&ep->address, listen);
		opts.listen = listen;
	}
	ep->shares_nic = rc == 0 && strstr(opts.listen ?: getenv("WEFT_LISTEN") ?: "", "member:");
	return rc < 0 ? rc : weft_node_open(&opts, &ep->node);
}

int wfi_node_open(struct wfi_ep *ep)
{
	struct weft_channel_opts opts;
	const char *degraded;
	int rc = check_launcher() ?: open_node(ep);

	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = WFI_LENT_CHUNK;
	if (rc == 0)
		rc = wfi_address_publish(&ep->address, ep->node);
	if (rc == 0)
		rc = weft_channel_open(ep->node, WFI_CHANNEL, &opts, &ep->channel);
	if (rc == 0) {
		ep->worker = weft_node_worker(ep->node, 0);
		ep->has_verbs = wfi_node_listens_on(ep->node, "verbs:");
		ep->has_ud = wfi_node_listens_on(ep->node, "ud:");
		if (epoll_ctl(ep->domain->epoll_fd, EPOLL_CTL_ADD, weft_worker_fd(ep->worker),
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
	struct weft_node_stats stats;
	unsigned int peers[2] = {ep->freed_peers[0], ep->freed_peers[1]};

	for (size_t i = 0; i < WFI_BUCKETS; i++)
		for (const struct wfi_peer *peer = ep->by_id[i]; peer; peer = peer->next)
			peers[peer->remote] += peer->connected || peer->incarnation;
	weft_node_describe(ep->node, &stats);
	wfi_address_networks(&ep->address, networks);
	/* Newer glibc writes to stderr in pieces of 128 bytes, between which other ranks print. */
	dprintf(STDERR_FILENO,
		"weft-fi: node %s listen %s shm_peers %u network_peers %u sent_messages %" PRIu64 " sent_bytes %" PRIu64
		" received_messages %" PRIu64 " received_bytes %" PRIu64 " single_copy_bytes %" PRIu64
		" copied_bytes %" PRIu64 "\n",
		weft_node_name(ep->node), *networks ? networks : "none", peers[0], peers[1], stats.sent_messages,
		stats.sent_bytes, stats.received_messages, stats.received_bytes, ep->single_copy_bytes,
		stats.copied_bytes);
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

void wfi_node_close(struct wfi_ep *ep)
{
	uint64_t deadline_ns = weft_worker_renew_now(ep->worker) + TIMEOUT_NS;

	ep->closing = true;
	if (ep->deferred_loss.peer_id)
		weft_timer_cancel(ep->worker, &ep->deferred_loss.timer);
	weft_list_remove(&ep->in_domain);
	/* The peer may be, or be waiting for, another endpoint of the domain, which nobody else can poll during this call. */
	while ((owes_something(ep) || weft_flush(ep->worker, 0, NULL, 0) == -WEFT_ETIMEDOUT) &&
	       weft_worker_renew_now(ep->worker) < deadline_ns) {
		weft_worker_turn(ep->worker, weft_worker_now(ep->worker) + SECOND / 10000);
		wfi_transmit_backlog(ep);
		wfi_progress(ep->domain);
	}
	if (owes_something(ep))
		WFI_WARN("closing with injected data or acknowledgements unsent: a peer has stopped receiving");
	if (ep->enabled && wfi_param_bool("stats", false))
		print_stats(ep);
	epoll_ctl(ep->domain->epoll_fd, EPOLL_CTL_DEL, weft_worker_fd(ep->worker), NULL);
	ep->node_closing = true;
	weft_node_close(&ep->node);
	ep->closing = ep->node_closing = false;
}
