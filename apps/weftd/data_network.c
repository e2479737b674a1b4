/* SPDX-License-Identifier: Apache-2.0 */
#include "data_network.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <weft/log.h>

#define ALLOW_VERBS ",allow-unencrypted-verbs"
#define WAIT_S 30u
#define BOOT_S 300 /* later, a NIC that is down is not about to come up */

enum data_driver { DRIVER_AUTO, DRIVER_UDP, DRIVER_UD, DRIVER_VERBS }; /* the setting's choices */

static bool shares_udp(const struct setup *setup)
{
	return setup->share_count && strcmp(setup->shares[0].net->name, "udp") == 0;
}

static bool has_direct_ports(const struct setup *setup)
{
	return strcmp(setup->node.direct_ports, "none") != 0;
}

/* The host of data_address, or else of the first shared network, with brackets for IPv6. Returns host. */
static const char *data_host(const struct setup *setup, char host[WEFT__NIC_HOST_BYTES])
{
	const char *given = setup->settings->of[SETTING_DATA_ADDRESS].text,
		   *shared = setup->shares[0].address + strlen("udp:");

	if (given)
		snprintf(host, WEFT__NIC_HOST_BYTES, strchr(given, ':') && *given != '[' ? "[%s]" : "%s", given);
	else
		snprintf(host, WEFT__NIC_HOST_BYTES, "%.*s", (int)((strrchr(shared, ':') ?: shared) - shared), shared);
	return host;
}

static int check(const struct setup *setup)
{
	const struct weft_net_driver *udp = setup->shares[0].net;
	char host[WEFT__NIC_HOST_BYTES], text[WEFT_NET_TEXT_MAX];
	struct weft_net_address address;

	if (!shares_udp(setup))
		return weft_set_error(WEFT_EINVAL,
				      "it needs a first shared network over udp: set share, or leave it out");
	snprintf(text, sizeof text, "%s:1", data_host(setup, host));
	if (udp->address_read(text, &address) < 0 || !weft_net_is_host(udp, &address) || strchr(host, '%'))
		return weft_set_error(WEFT_EINVAL,
				      "\"%s\" is not the IP address of a NIC: set data_address to one such as 10.1.0.1",
				      host);
	if (!has_direct_ports(setup) && setup->settings->of[SETTING_DATA_DRIVER].number != DRIVER_VERBS)
		return weft_set_error(WEFT_EINVAL,
				      "it needs a port for each worker: set direct_ports, or leave it out");
	return 0;
}

/* Data workers prefer a verbs address. The RDMA connection manager has its own port numbers, so the shared one is free there. */
static int listen_on_verbs(struct setup *setup)
{
	size_t len = strlen(setup->shared_listen);
	char host[WEFT__NIC_HOST_BYTES];

	if (setup->node.listen != setup->shared_listen || setup->share_count >= WEFT_PEER_ADDRESSES_MAX ||
	    *setup->advertise)
		return weft_set_error(
			WEFT_EINVAL,
			"with listen, advertise or four shared networks, name the verbs address in listen instead");
	snprintf(setup->shared_listen + len, sizeof setup->shared_listen - len, ",verbs:%s%s", data_host(setup, host),
		 strrchr(setup->shares[0].address, ':'));
	len = strlen(setup->security);
	if (setup->node.members_only && !strstr(setup->security, ALLOW_VERBS))
		snprintf(setup->security + len, sizeof setup->security - len, ALLOW_VERBS);
	return 0;
}

int data_network_fill(struct setup *setup)
{
	const struct setting *of = setup->settings->of;
	bool has_address = of[SETTING_DATA_ADDRESS].text;

	if ((has_address || of[SETTING_DATA_DRIVER].number >= DRIVER_UD) && check(setup) < 0)
		return settings_blame(setup->settings, has_address ? SETTING_DATA_ADDRESS : SETTING_DATA_DRIVER,
				      -WEFT_EINVAL);
	if (of[SETTING_DATA_DRIVER].number == DRIVER_VERBS && listen_on_verbs(setup) < 0)
		return settings_blame(setup->settings, SETTING_DATA_DRIVER, -WEFT_EINVAL);
	return 0;
}

/* The kernel no longer knows the speed of a NIC that is bound to vfio-pci. */
static unsigned int recorded_speed_mbps(const char *pci)
{
	unsigned int speed_mbps;
	char path[64];
	json_t *record;

	snprintf(path, sizeof path, WEFT__NIC_RECORDS "/%s.json", pci);
	record = json_load_file(path, 0, NULL);
	speed_mbps = (unsigned int)json_integer_value(json_object_get(record, "speed_mbps"));
	json_decref(record);
	return speed_mbps;
}

void data_network_nic(const struct setup *setup, unsigned int share, struct weft__nic *out)
{
	char host[WEFT__NIC_HOST_BYTES], data[WEFT_NET_TEXT_MAX] = "";

	if (!share && setup->settings->of[SETTING_DATA_ADDRESS].text)
		snprintf(data, sizeof data, "udp:%s:0", data_host(setup, host));
	if (!weft__nic_of_address(*data                ? data
				  : setup->share_count ? setup->shares[share].address
						       : setup->node.listen,
				  out)) {
		if (!*data || !weft__nic_unconfigured_rdma(out))
			*out = (struct weft__nic){.numa_node = -1};
	} else if (!*out->name) {
		out->speed_mbps = recorded_speed_mbps(out->pci);
	}
	if (out->numa_node < 0)
		weft_cpuset_zero(&out->cpus);
}

void data_network_wait(const struct setup *setup)
{
	const char *address = setup->settings->of[SETTING_DATA_ADDRESS].text;
	struct timespec uptime = {0};
	struct weft__nic nic;

	clock_gettime(CLOCK_BOOTTIME, &uptime);
	for (unsigned int i = 0; address && uptime.tv_sec < BOOT_S && i < WAIT_S; i++) {
		data_network_nic(setup, 0, &nic);
		if (nic.is_running)
			return;
		if (!i) /* the log has no sink yet */
			fprintf(stderr, "weftd: waits for the data NIC %s for at most %u s\n", address, WAIT_S);
		sleep(1);
	}
}

void data_network_list(const struct setup *setup, const struct weft__nic *nic, char out[DATA_NETWORKS_BYTES])
{
	const struct setting *of = setup->settings->of;
	char host[WEFT__NIC_HOST_BYTES];
	size_t len = 0;

	*out = 0;
	if (!shares_udp(setup) || !has_direct_ports(setup))
		return;
	if (of[SETTING_DATA_DRIVER].number == DRIVER_AUTO ? nic->has_rdma : of[SETTING_DATA_DRIVER].number >= DRIVER_UD)
		len = (size_t)snprintf(out, DATA_NETWORKS_BYTES, "%s:%s",
				       of[SETTING_DATA_DRIVER].number == DRIVER_VERBS ? "verbs" : "ud",
				       data_host(setup, host));
	if (of[SETTING_DATA_ADDRESS].text)
		snprintf(out + len, DATA_NETWORKS_BYTES - len, "%sudp:%s", len ? "," : "", data_host(setup, host));
}

bool data_network_opens_rdma(const struct setup *setup, bool is_dry_run)
{
	const struct weft_net_driver *driver = weft_net_driver_find("ud");
	char host[WEFT__NIC_HOST_BYTES], address[WEFT_NET_TEXT_MAX];
	struct weft_net_port_opts port_opts;
	struct weft_net_port *port;
	struct weft_net_opts opts;
	struct weft_net *net;
	bool opens = false;

	if (!driver || is_dry_run)
		return driver;
	snprintf(address, sizeof address, "%s:0", data_host(setup, host));
	weft_net_opts_init(&opts, sizeof opts);
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	opts.address = address;
	opts.takes_all = true;
	if (weft_worker_open(NULL, &opts.runner) < 0)
		return false;
	port_opts.worker = opts.runner;
	if (weft_net_open(driver, &opts, &net) == 0) {
		opens = weft_net_port_open(driver, net, &port_opts, &port) == 0;
		if (opens)
			driver->port_close(&port);
		driver->close(&net);
	}
	weft_worker_close(&opts.runner);
	return opens;
}

void data_network_check_verbs(struct setup *setup)
{
	char *verbs = strstr(setup->shared_listen, ",verbs:");

	if (!verbs || data_network_opens_rdma(setup, false))
		return;
	fprintf(stderr, "weftd: does without verbs until its next start: %s\n", weft_last_error());
	*verbs = 0;
}

void data_network_serve_settings(const struct setup *setup, struct weft__host_settings_server *server)
{
	const struct setting *of = setup->settings->of;
	const struct weft__host_settings settings = {.has_traffic_class = of[SETTING_RDMA_TRAFFIC_CLASS].text != NULL,
						     .traffic_class = (uint8_t)of[SETTING_RDMA_TRAFFIC_CLASS].number,
						     .has_strict_ordering = strcmp(getenv("WEFT_RDMA_RELAXED_ORDERING")
											   ?: "",
										   "no") == 0,
						     .avoids_rdma = of[SETTING_DATA_DRIVER].number == DRIVER_UDP};

	if (weft__host_settings_serve(server, settings) < 0)
		weft_log(WEFT_LOG_WARN, "weftd", "degraded programs and jobs do not inherit the network settings: %s",
			 weft_last_error());
}
