/* SPDX-License-Identifier: Apache-2.0 */
#include "perf/sample.h"

#include "host/system.h"
#include "perf/protocol.h"
#include "perf/traffic.h"

#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <weft_internal/ciphers.h>
#include <weft_internal/nic.h>

#define QUEUE_MIN_PACKETS 8 /* with fewer in flight, a longer round trip is jitter */

void perf_counters_update(struct perf_counters *counters, const struct weft_sender *sender)
{
	const char *driver = sender ? weft__sender_path(sender, &counters->path) : NULL;
	const struct weft__path_metrics *path = &counters->path;

	counters->driver = driver ?: counters->driver;
	if (!driver || !path->in_flight_bytes)
		return;
	counters->readings++;
	counters->congested_readings += (path->rtt_ns > path->min_rtt_ns * 5 / 4 &&
					 path->in_flight_bytes >= QUEUE_MIN_PACKETS * path->mtu_bytes) ||
					path->in_flight_bytes > path->window_bytes * 3 / 4;
}

static void add(json_t *object, const char *name, double value)
{
	json_object_set_new(object, name, json_real(real_field(object, name) + value));
}

static const char *network_of(const struct perf_counters *counters)
{
	if (counters->path.direct)
		return counters->path.rdma ? "ud" : "udp";
	return !counters->driver || strcmp(counters->driver, "member") == 0 ? "weftd" : counters->driver;
}

void perf_sample_add_stream(json_t *sample, unsigned int to_rank, const struct perf_counters *counters,
			    bool shares_link)
{
	json_t *flow = json_array_get(json_object_get(sample, "flows"), to_rank);
	const struct weft__path_metrics *path = &counters->path;

	add(flow, "messages", (double)counters->messages);
	add(flow, "per_second", counters->per_second);
	json_object_set_new(flow, "network", json_string(network_of(counters)));
	if (counters->started_ns)
		json_object_set_new(flow, "started", json_string(TIME_TEXT(counters->started_ns, 3)));
	if (shares_link || !path->mtu_bytes)
		return;
	add(flow, "sent_packets", (double)path->sent_packets);
	add(flow, "lost_packets", (double)path->lost_packets - (double)path->spurious);
	add(flow, "retransmits", (double)path->retransmits);
	add(flow, "readings", (double)counters->readings);
	add(flow, "congested_readings", (double)counters->congested_readings);
	json_object_update_new(flow, json_pack("{sI ss sb}", "datagram_bytes", (json_int_t)path->mtu_bytes, "cipher",
					       weft__aead_name((unsigned int)path->cipher) ?: "none", "data_nic",
					       path->data_nic || path->rdma));
}

void perf_sample_add_worker(json_t *sample, int core, pid_t thread, uint64_t busy_ns)
{
	char path[64], line[80];
	const char *queued; /* how long the thread has waited for a CPU */

	snprintf(path, sizeof path, "/proc/self/task/%d/schedstat", (int)thread);
	queued = strchr(system_line("", path, line, sizeof line), ' ');
	json_array_append_new(json_object_get(sample, "workers"), json_pack("{sf sf}", "busy_ns", (double)busy_ns,
									    "queued_ns", strtod(queued ?: "0", NULL)));
	if (core >= 0)
		json_array_append_new(json_object_get(sample, "cores"), json_integer(core));
}

/* The kernel's route chooses the NIC of a node without an address. Connecting a UDP socket sends nothing. */
static bool find_nic_towards(const char *address, struct weft__nic *nic)
{
	char host[256], own[sizeof host + 8];
	struct sockaddr_storage source;
	socklen_t len = sizeof source;
	struct addrinfo *peer;
	bool is_found;
	int fd;

	if ((sscanf(address, "%*[^:]:[%255[^]]", host) != 1 && sscanf(address, "%*[^:]:%255[^:]", host) != 1) ||
	    getaddrinfo(host, "9", &(struct addrinfo){.ai_socktype = SOCK_DGRAM}, &peer) != 0)
		return false;
	fd = socket(peer->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	is_found = fd >= 0 && connect(fd, peer->ai_addr, peer->ai_addrlen) == 0 &&
		   getsockname(fd, (struct sockaddr *)&source, &len) == 0 &&
		   getnameinfo((struct sockaddr *)&source, len, host, sizeof host, NULL, 0, NI_NUMERICHOST) == 0;
	if (fd >= 0)
		close(fd);
	freeaddrinfo(peer);
	snprintf(own, sizeof own, "udp:[%s]", host);
	return is_found && weft__nic_of_address(own, nic);
}

/* sysfs may show an interface of the same name in another network namespace. */
static void read_interface(struct weft__nic *nic)
{
	struct ethtool_cmd settings = {.cmd = ETHTOOL_GSET};
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	struct ifreq request = {0};

	if (fd < 0)
		return;
	memcpy(request.ifr_name, nic->name, sizeof nic->name);
	if (ioctl(fd, SIOCGIFMTU, &request) == 0)
		nic->mtu_bytes = (unsigned int)request.ifr_mtu;
	request.ifr_data = (void *)&settings;
	if (ioctl(fd, SIOCETHTOOL, &request) == 0 && settings.speed_hi != UINT16_MAX)
		nic->speed_mbps = ethtool_cmd_speed(&settings);
	close(fd);
}

static void add_nic(const struct perf_side *side, unsigned int to_rank, json_t *flow)
{
	const struct perf_opts *opts = side->opts;
	const char *network = text_field(flow, "network");
	char own[STREAM_PEERS_MAX];
	struct weft__nic nic;
	bool is_found;

	if (!*network || strcmp(network, "shm") == 0)
		return;
	if (flag_field(flow, "data_nic") || (opts->by_name && strcmp(network, "verbs") == 0))
		is_found = weft__nic_for_data(&nic);
	else if (opts->to_count && !opts->by_name && strcmp(network, "udp") == 0)
		is_found = find_nic_towards(opts->to[to_rank - 1], &nic);
	else
		is_found = weft_node_address(side->node, 0, own, sizeof own) == 0 && weft__nic_of_address(own, &nic);
	if (is_found && *nic.name)
		read_interface(&nic);
	if (is_found)
		json_object_set_new(flow, "nic",
				    json_pack("{ss so* so*}", "name", *nic.name ? nic.name : nic.pci, "mtu_bytes",
					      nic.mtu_bytes ? json_integer(nic.mtu_bytes) : NULL, "bits_per_second",
					      nic.speed_mbps ? json_real(nic.speed_mbps * 1e6) : NULL));
}

json_t *perf_sample(struct perf_side *side, bool with_nics)
{
	const struct perf_opts *opts = side->opts;
	json_t *flows = json_array(), *flow;
	json_t *sample = json_pack("{sf sf so s[] s[]}", "time_ns", (double)perf_now(), "cpu_ns",
				   (double)perf_cpu_ns(0), "flows", flows, "workers", "cores");
	size_t rank;

	for (rank = 0; rank < (opts->processes ?: 2); rank++)
		json_array_append_new(flows, json_object());
	if (side->traffic)
		perf_traffic_sample(side->traffic, sample);
	else
		perf_sample_add_worker(sample, opts->to_count ? opts->core_client : opts->core_server, gettid(),
				       weft_worker_busy_ns(side->worker));
	if (!side->traffic && opts->to_count) {
		perf_counters_update(&side->counters, side->peer);
		perf_sample_add_stream(sample, 1, &side->counters, false);
	}
	json_array_foreach(flows, rank, flow)
		if (with_nics)
			add_nic(side, (unsigned int)rank, flow);
	return sample;
}
