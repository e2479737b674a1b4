/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf` over networks: two sides on this machine that do not see each other here, so that they meet over loopback; or
 * one side here, and one that was started elsewhere by --listen.
 */
#include "common/command.h"
#include "common/progress.h"
#include "perf/control.h"
#include "perf/protocol.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/crc32c.h>
#include <weft/driver.h>
#include <weft/net.h>

#define LOOK_NS UINT64_C(100000000)
#define TURNS 256u /* between two looks at the clock */

/* ---- options ---- */

void perf_network_driver(struct perf_opts *opts, const char *name)
{
	const struct weft_net_driver *net = weft_net_addresses(name);

	if (net && net->caps & WEFT_NET_OWNS)
		usage_error(
			"--driver %s: a device belongs to one process: start one side by --listen %s:ADDRESS, and the "
			"other, which has another device, by --to",
			name, name);
	opts->network = net != NULL;
	if (!opts->network && !weft_driver_find(name))
		usage_error("--driver '%.40s' is not known: there are shm, udp, and modules in WEFT_MODULE_PATH", name);
	opts->driver = name;
}

bool perf_network_is_faulty(const struct perf_opts *opts)
{
	return opts->network && opts->driver && strncmp(opts->driver, "fault+", 6) == 0;
}

void perf_network_to(struct perf_opts *opts, const char *address)
{
	stream_set_peer(&opts->networks, PERF_SERVER, address);
	opts->to[0] = address;
	opts->to_count = 1;
	opts->by_name = !strchr(address, ':');
	opts->network = true;
}

void perf_network_peers(struct perf_opts *opts, char *addresses)
{
	struct stream_networks checked;

	perf_network_to(opts, strsep(&addresses, ","));
	while (addresses) {
		const char *address = strsep(&addresses, ",");

		if (opts->to_count == PERF_PROCESSES_MAX - 1)
			usage_error("--peers: at most %d servers", PERF_PROCESSES_MAX - 1);
		for (unsigned int i = 0; i < opts->to_count; i++)
			if (strcmp(opts->to[i], address) == 0)
				usage_error("--peers has '%.80s' twice, but a server takes one test at a time",
					    address);
		if (opts->by_name != !strchr(address, ':'))
			usage_error("--peers takes either names of members or addresses, not both");
		stream_set_peer(&checked, PERF_SERVER, address);
		opts->to[opts->to_count++] = address;
	}
}

const char *perf_network_security(const struct perf_opts *opts)
{
	const char *mode = opts->networks.security ?: getenv("WEFT_SECURITY");

	if (!opts->network)
		return "none";
	if (mode && *mode)
		return strncmp(mode, "tls", 3) == 0 ? "tls" : strncmp(mode, "key", 3) == 0 ? "key" : "none";
	return *(getenv("WEFT_TLS_DIR") ?: "") ? "tls" : *(getenv("WEFT_KEY_FILE") ?: "") ? "key" : "none";
}

static char certificate_name[WEFT_NAME_MAX + 1];

int perf_network_identify(const struct perf_opts *opts)
{
	struct weft_node_opts node_opts;
	struct weft_node *node;
	const char *name, *suffix;
	int rc;

	if (strcmp(perf_network_security(opts), "tls") != 0)
		return 0;
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	node_opts.listen = node_opts.peers = "none";
	node_opts.security = "tls";
	rc = weft_node_open(&node_opts, &node);
	if (rc < 0)
		return rc;
	name = weft_node_name(node); /* NAME_PID by default */
	suffix = strrchr(name, '_');
	if (suffix)
		snprintf(certificate_name, sizeof certificate_name, "%.*s", (int)(suffix - name), name);
	weft_node_close(&node);
	return 0;
}

void perf_network_name(char out[64], const char *name)
{
	if (!*certificate_name || strcmp(certificate_name, name) == 0)
		snprintf(out, 64, "%s", name);
	else if (snprintf(out, 64, "%s_%u", certificate_name, weft_crc32c(0, name, strlen(name))) >= 64)
		usage_error("the certificate's name \"%s\" leaves no room for a number after it: use a shorter one",
			    certificate_name);
}

/* Also that of one side, by its address. */
static bool takes_faults(const struct perf_opts *opts)
{
	const char *address = opts->networks.listen ? opts->networks.listen : opts->networks.peers;

	return perf_network_is_faulty(opts) || (!opts->faults && strstr(address, "fault+"));
}

/* A path counts frames. A card counts the packets that come to the client, each of which acknowledges many. */
const char *perf_network_cut(const struct perf_opts *opts)
{
	const struct weft_net_driver *net = NULL;
	char name[WEFT_NAME_MAX + 1];

	if (sscanf(opts->networks.peers, PERF_SERVER "=%64[^:]", name) == 1)
		net = weft_net_addresses(name);
	return net && strcmp(net->name, name) == 0 ? "cut=100,notice_us=10000" : "cut=3000";
}

void perf_network_node(const struct perf_opts *opts, struct weft_node_opts *node_opts)
{
	if (!opts->network) {
		node_opts->driver = opts->driver;
		node_opts->faults = opts->faults;
		if (opts->beside) {
			node_opts->listen = opts->networks.listen ? opts->networks.listen : "none";
			node_opts->peers = *opts->networks.peers ? opts->networks.peers : "none";
		}
		return;
	}
	/* Who is looked for on this machine is not found. Where faults are wanted, as WEFT_FAULT says, it is because the server
	 * has a directory of its own. */
	node_opts->runtime_dir = opts->runtime_dir;
	node_opts->driver = takes_faults(opts) ? "shm" : "fault+shm";
	node_opts->faults = takes_faults(opts) ? NULL : "fail=connect";
	if (opts->faults)
		node_opts->faults = opts->faults;
	node_opts->peers = *opts->networks.peers ? opts->networks.peers : "none";
	/* Who measures is at WEFT_LISTEN, if that is set: some networks need an address for each. */
	node_opts->listen = opts->networks.listen ? opts->networks.listen : *opts->networks.peers ? NULL : "none";
	node_opts->security = opts->networks.security;
}

/* ---- two sides on this machine: the server tells where it listens ---- */

int perf_network_offer(struct perf_opts *server, struct perf_offer *offer)
{
	*offer = (struct perf_offer){.fd = -1};
	if (!server->network && !server->beside)
		return 0;
	if (server->beside)
		snprintf(offer->listen, sizeof offer->listen, "%s:127.0.0.1:0", server->beside);
	else
		stream_listen_here(server->driver, offer->listen);
	server->networks.listen = offer->listen;
	if (perf_network_is_faulty(server)) {
		strcpy(offer->runtime_dir, "/tmp/weft-perf-XXXXXX");
		server->runtime_dir = mkdtemp(offer->runtime_dir);
		if (!server->runtime_dir)
			return weft_set_error(weft_error_from_errno(errno), "no directory in /tmp: %s",
					      strerror(errno));
	}
	if (pipe2(offer->fds, O_CLOEXEC) < 0)
		return weft_set_error(weft_error_from_errno(errno), "no pipe: %s", strerror(errno));
	server->told_fd = offer->fds[1];
	offer->fd = offer->fds[0];
	return 0;
}

int perf_network_tell(const struct perf_side *side)
{
	char address[WEFT_NET_TEXT_MAX + WEFT_NAME_MAX] = "";
	int rc;

	if (!side->opts->told_fd)
		return 0;
	rc = weft_node_address(side->node, 0, address, sizeof address);
	if (rc == 0 && write(side->opts->told_fd, address, sizeof address) != (ssize_t)sizeof address)
		rc = weft_set_error(WEFT_EIO, "the other side is gone");
	close(side->opts->told_fd);
	return rc;
}

int perf_network_take(struct perf_offer *offer, const char *server_name, struct perf_opts *client)
{
	char address[WEFT_NET_TEXT_MAX + WEFT_NAME_MAX];
	ssize_t len;

	if (offer->fd < 0)
		return 0;
	close(offer->fds[1]);
	len = read(offer->fd, address, sizeof address);
	close(offer->fd);
	if (len != (ssize_t)sizeof address)
		return weft_set_error(WEFT_EPEERRESET, "the server did not come up");
	stream_set_peer(&client->networks, server_name, address);
	return 0;
}

void perf_network_end(const struct perf_offer *offer)
{
	if (*offer->runtime_dir)
		rmdir(offer->runtime_dir);
}

/* ---- one side ---- */

static void warn_of_certificate(const char *node_name)
{
	if (*certificate_name && strcmp(certificate_name, node_name) != 0)
		fprintf(stderr,
			"weft perf: with a server for one test, the certificate of \"%s\" must also name %s; "
			"`weft perf serve` takes any\n",
			certificate_name, node_name);
}

/* Opens the client's node, and starts the test if the server is `weft perf serve`. */
static int open_client(struct perf_side *side, const struct perf_opts *opts)
{
	char name[64];
	int rc;

	perf_network_name(name, PERF_CLIENT);
	rc = perf_side_open_node(side, opts, name, opts->core_client) ?: perf_control_open(side, NULL);
	if (rc == 0)
		return perf_side_open_channel(side, perf_control_name(side->control, 1));
	if (rc != -WEFT_ENOTSUP)
		return rc;
	perf_control_close(side, 0);
	if (strcmp(name, PERF_CLIENT) == 0)
		return perf_side_open_channel(side, PERF_SERVER);
	warn_of_certificate(PERF_CLIENT);
	perf_side_close(side); /* a server for one test knows its client by name */
	return perf_side_open(side, opts, PERF_CLIENT, PERF_SERVER, opts->core_client);
}

static int add_cpu_time(struct perf_side *side, struct perf_result *result)
{
	uint64_t client_ns = perf_cpu_ns(0) - side->cpu_ns[0], server_ns = 0;
	int rc = 0;

	if (side->control)
		rc = perf_control_call(side->control, json_pack("{s:s}", "command", "collect"));
	if (side->control && rc == 0)
		server_ns = perf_json_count(perf_control_reply(side->control, 1), "cpu_ns");
	perf_figure_cpu(result, client_ns, server_ns);
	return rc;
}

int perf_network_far(const struct perf_opts *opts, int (*measure)(struct perf_side *side, struct perf_result *result),
		     struct perf_result *result)
{
	struct perf_side side;
	int rc = open_client(&side, opts);

	if (rc == 0)
		rc = perf_explain(&side, measure(&side, result)) ?: add_cpu_time(&side, result);
	perf_monitor_end(&side, rc, result);
	if (rc == 0)
		perf_result_cipher(result, side.peer);
	if (rc == 0 && side.control && opts->describe_hosts)
		rc = perf_control_describe(side.control, result);
	perf_control_close(&side, rc);
	perf_side_close(&side);
	return rc;
}

int perf_network_anew(struct perf_side *side)
{
	const struct perf_opts *opts = side->opts;

	perf_control_close(side, 0);
	perf_side_close(side);
	return open_client(side, opts);
}

static unsigned int nodes_left; /* that the other side opens, one after the other */
static int gone;                /* 0: it is there, or has not come; 1: it has left; negative: it died */

static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	(void)user;
	if (event == WEFT_PEER_LEFT)
		gone = --nodes_left == 0;
	else if (event == WEFT_PEER_LOST)
		gone = peer->cause ? peer->cause : -WEFT_EPEERRESET;
}

static void say_where(const struct perf_side *side, const char *test)
{
	char address[WEFT_NET_TEXT_MAX + WEFT_NAME_MAX], count[24] = "";
	const char *security = side->opts->networks.security;

	if (strcmp(test, perf_move.name) == 0)
		snprintf(count, sizeof count, " --count %u", nodes_left);
	if (weft_node_address(side->node, 0, address, sizeof address) == 0)
		fprintf(stderr, "weft perf: listens on %s for one `weft perf %s%s --to %s%s%s`\n", address, test, count,
			address, security ? " --security " : "", security ? security : "");
}

int perf_network_serve(const struct perf *perf)
{
	struct perf_side side;
	int rc;

	nodes_left = perf->test == &perf_move ? perf->opts.count : 1;
	stream_catch_signals();
	rc = perf_side_open(&side, &perf->opts, PERF_SERVER, PERF_CLIENT, perf->opts.core_server);
	if (rc == 0) {
		weft_channel_on_peer(side.channel, on_peer, NULL);
		say_where(&side, perf->test->name);
		warn_of_certificate(PERF_SERVER);
		rc = perf->test->serve(&side);
	}
	while (rc == 0 && !gone && !stream_interrupted) {
		uint64_t until_ns = perf_now() + LOOK_NS;

		for (unsigned int i = 0; i < TURNS && !gone; i++)
			weft_worker_turn(side.worker, until_ns);
	}
	if (rc == 0 && gone < 0)
		rc = weft_set_error(gone, "the other side died, or nothing gets through to it any more");
	perf_side_close(&side);
	if (stream_interrupted)
		return 128 + (int)stream_interrupted;
	return rc < 0 ? command_fail() : 0;
}
