/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The problem of a path that stays relayed, or off the data network.
 *
 * Both the leaf and the member raise it: `weft doctor` reads the metrics of the caller's
 * own programs, whereas weftd, and so `weft top`, may be unable to read those of another user or a container.
 */
#include "ip/address.h"
#include "member/leaf.h"
#include "member/switch_private.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>

#define SLOWER "goes through weftd, which is slower: "
#define RULE "nft insert rule inet filter input"
#define OWN_HOST "from this host"
#define RAISE(subject, ...) \
	weft_problem_raise(WEFT_PROBLEM_WARNING, WEFT__RELAY_PROBLEM, subject, MEMBER_PROBLEM_NS, __VA_ARGS__)

static void raise_problem(const struct member_report *report, struct weft__port_range range)
{
	char subject[sizeof "to " + INET6_ADDRSTRLEN] = "to ", *host = subject + strlen(subject);
	uint8_t bytes[16], version = weft__ip_address_split(&report->peer, bytes);
	const char *ip = version == 6 ? "ip6" : "ip";

	if (!version || !inet_ntop(version == 6 ? AF_INET6 : AF_INET, bytes, host, INET6_ADDRSTRLEN))
		return;
	if (report->cause == WEFT__RELAY_BLOCKED)
		RAISE(subject,
		      SLOWER "direct packets are dropped. Allow them in any NAT, and here: " RULE
			     " %s saddr %s udp dport %u-%u accept",
		      ip, host, range.first, range.last);
	else if (report->cause == WEFT__RELAY_OLD_PEER)
		RAISE(subject,
		      SLOWER "a program there runs weft before 0.3.0. Upgrade it. A firewall then needs: " RULE
			     " %s saddr %s udp dport %u-%u accept",
		      ip, host, range.first, range.last);
	else if (report->cause == WEFT__RELAY_NO_PORT)
		RAISE(OWN_HOST,
		      SLOWER "all ports of direct_ports (%u-%u) are in use. Set a larger range, and allow it: " RULE
			     " udp dport FIRST-LAST accept",
		      range.first, range.last);
	else if (report->cause == WEFT__RELAY_NO_DESCRIPTOR)
		RAISE(OWN_HOST, SLOWER "weftd or a program cannot open a socket. Raise ulimit -n");
	else if (report->cause == WEFT__RELAY_OLD_MEMBER)
		RAISE(OWN_HOST, SLOWER "weftd is older than 0.3.0. Upgrade it");
}

static bool write_host(const struct weft_net_address *address, char host[INET6_ADDRSTRLEN])
{
	uint8_t bytes[16], version = weft__ip_address_split(address, bytes);

	return version && inet_ntop(version == 6 ? AF_INET6 : AF_INET, bytes, host, INET6_ADDRSTRLEN);
}

/* All hosts use the same words for one fault, so that the cluster shows it once. error is NULL if another process has it. */
static void raise_data_problem(const struct member_report *report, const struct weft_net_address *shared,
			       enum weft__direct_kind kind, const char *error)
{
	char own[INET6_ADDRSTRLEN], peer[INET6_ADDRSTRLEN], subject[128];
	const char *cause, *advice;

	if (!kind || !write_host(shared, own) || !write_host(&report->peer, peer))
		return;
	if (report->cause == WEFT__DATA_BLOCKED) {
		snprintf(subject, sizeof subject, "between %s and %s", strcmp(own, peer) < 0 ? own : peer,
			 strcmp(own, peer) < 0 ? peer : own);
		cause = "no packets pass";
		advice =
			"Check the link and its routes, and that firewalls allow direct_ports and, for RoCE, UDP port 4791";
	} else if (report->cause == WEFT__DATA_PEER_LACKS) {
		snprintf(subject, sizeof subject, "to %s", peer);
		cause = "that host or a program on it has none, or is older than 0.4.0";
		advice = "Run `weft doctor` there, and check its data_address";
	} else {
		snprintf(subject, sizeof subject, "from %s%s", error ? "" : "a program on ", own);
		cause = error ?: "the program cannot open it";
		advice = error ? "The process keeps trying"
			       : "It needs the host's network, and for RDMA /dev/infiniband and a higher ulimit -l";
	}
	weft_problem_raise(WEFT_PROBLEM_WARNING, WEFT__DATA_PROBLEM, subject, MEMBER_PROBLEM_NS,
			   "uses a slower network than %s: %s. %s", kind == WEFT__DIRECT_RDMA ? "RDMA" : "the data NIC",
			   cause, advice);
}

/* weftd's own traffic is light, and nobody need open a firewall for it. So it raises no problem, and logs each cause once. */
static void log_own_fallback(enum weft__relay_cause cause, struct weft__port_range range)
{
	static _Atomic unsigned int logged_causes; /* guards no other data */

	if (atomic_fetch_or_explicit(&logged_causes, 1u << cause, memory_order_relaxed) & 1u << cause)
		return;
	weft_log(WEFT_LOG_INFO, "member", "Raft and the overlay use the shared port instead of direct_ports %u-%u: %s",
		 range.first, range.last,
		 cause == WEFT__RELAY_BLOCKED    ? "a firewall or NAT drops direct packets"
		 : cause == WEFT__RELAY_OLD_PEER ? "a peer is older than 0.3.0"
		 : cause == WEFT__RELAY_NO_PORT  ? "all ports of the range are in use"
						 : "weftd got no socket");
}

void weft__direct_socket_report(struct weft__direct_socket *socket, enum weft__relay_cause cause,
				const struct weft_net_address *peer)
{
	struct leaf_port *port = WEFT_CONTAINER_OF(socket, struct leaf_port, socket.shown);
	struct member_report report = {.peer = *peer, .cause = (uint8_t)cause};
	const struct weft_net_piece piece = {.data = &report, .len_bytes = sizeof report};

	/* The worker waits for no lock, since the report is repeated. */
	if (cause >= WEFT__DATA_NOT_OPEN && pthread_mutex_trylock(&port->net->lock) == 0) {
		bool is_away = port->data.is_rdma_away;

		if (is_away)
			report.cause = WEFT__DATA_NOT_OPEN;
		raise_data_problem(&report, &port->net->address, socket->fastest, port->data.error);
		pthread_mutex_unlock(&port->net->lock);
		if (is_away) /* the member has the same device, and knows the cause */
			return;
	}
	if (!port->line) /* without the member nothing is relayed */
		return;
	if (port->line->peer.pid == getpid()) {
		if (cause < WEFT__DATA_NOT_OPEN)
			log_own_fallback(cause, socket->range);
		return;
	}
	raise_problem(&report, socket->range);
	(void)weft__member_put(port->line, NULL, (struct member_meta){.kind = MEMBER_REPORT}, &piece, 1);
	weft__member_turn(port->shm);
}

/* ---- at the member ---- */

static void raise_reported(struct weft_work_item *item, unsigned int events)
{
	struct weft_switch *sw = WEFT_CONTAINER_OF(item, struct weft_switch, reports.work);
	struct member_report reports[SWITCH_REPORTS];
	struct weft_net_address shared;
	unsigned int count;

	(void)events;
	weft_switch_address(sw, &shared);
	pthread_mutex_lock(&sw->lock);
	count = sw->reports.count;
	memcpy(reports, sw->reports.at, count * sizeof *reports);
	sw->reports.count = 0;
	pthread_mutex_unlock(&sw->lock);
	for (unsigned int i = 0; i < count; i++)
		if (reports[i].cause >= WEFT__DATA_NOT_OPEN)
			raise_data_problem(&reports[i], &shared, member_fastest_kind(&sw->sockets.data), NULL);
		else
			raise_problem(&reports[i], sw->sockets.range);
	weft_problems_expire();
	weft_timer_set(sw->opts.runner, &sw->reports.expiry,
		       weft_worker_renew_now(sw->opts.runner) + MEMBER_PROBLEM_NS);
}

static void expire(struct weft_timer *timer, void *user)
{
	(void)timer;
	(void)user;
	weft_problems_expire();
}

void weft__switch_reports_init(struct weft_switch *sw)
{
	sw->reports.work.run = raise_reported;
	weft_timer_init(&sw->reports.expiry, expire, NULL);
}

void weft__switch_reports_fini(struct weft_switch *sw)
{
	weft_work_cancel(sw->opts.runner, &sw->reports.work);
	weft_timer_cancel(sw->opts.runner, &sw->reports.expiry);
}

void weft__switch_report(struct weft_switch *sw, const struct weft_rx_frame *frame)
{
	/* A worker waits for no lock here: the leaf repeats its report. */
	if (frame->len_bytes != sizeof(struct member_report) || !sw->sockets.range.first ||
	    pthread_mutex_trylock(&sw->lock) != 0)
		return;
	if (sw->reports.count < SWITCH_REPORTS)
		memcpy(&sw->reports.at[sw->reports.count++], frame->data, sizeof(struct member_report));
	pthread_mutex_unlock(&sw->lock);
	weft_work_post(sw->opts.runner, &sw->reports.work, 0);
}
