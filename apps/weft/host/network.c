/* SPDX-License-Identifier: Apache-2.0 */
#include "host/network.h"

#include "nic/setup.h"

#include <errno.h>
#include <glob.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <poll.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

#define PORT_DEFAULT 7000
#define PROBE_MS 200
#define PROBE_ROUNDS 30 /* a weftd that has just started sends no resets for some seconds */
#define RESET_BYTES 24

static int parse_host(const char *text, union ip_address *out)
{
	char with_port[ADDRESS_TEXT_BYTES + 8];

	snprintf(with_port, sizeof with_port, strchr(text, ':') && *text != '[' ? "[%.50s]:1" : "%.50s:1", text);
	return ip_address_parse(with_port, out) < 0
		       ? weft_set_error(WEFT_EINVAL, "\"%.60s\" is not an IP address", text)
		       : 0;
}

/* Connecting a UDP socket only looks up the route, and sends nothing. */
static bool find_source(const union ip_address *peer, union ip_address *out)
{
	int fd = socket(peer->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool is_found = fd >= 0 && connect(fd, &peer->any, ip_address_len(peer)) == 0 &&
			getsockname(fd, &out->any, &(socklen_t){sizeof *out}) == 0;

	if (fd >= 0)
		close(fd);
	return is_found;
}

static struct in6_addr mapped(const union ip_address *address)
{
	return address->any.sa_family == AF_INET6
		       ? address->v6.sin6_addr
		       : (struct in6_addr){.s6_addr32 = {0, 0, htonl(0xffff), address->v4.sin_addr.s_addr}};
}

/* The kernel prefers a temporary IPv6 address as a source, but a member needs one that lasts. */
static void prefer_stable(struct weft__nic *nic)
{
	const struct weft__nic source = *nic;

	if (!source.is_stable)
		(void)weft__nic_choose(&(struct weft__nic_query){.name = source.name, .needs_ipv6 = true}, nic);
}

static void choose_data(struct host_network *out)
{
	struct weft__nic data;

	if (weft__nic_for_data(&data) && strcmp(data.name, out->nic.name) != 0 &&
	    (data.speed_mbps > out->nic.speed_mbps || (data.has_rdma && !out->nic.has_rdma)))
		out->data = data;
}

static int choose_kernel(const char *nic, const char *address, const union ip_address *peer, struct host_network *out)
{
	struct weft__nic_query query = {.goal = WEFT__NIC_REACHABLE, .name = nic};
	union ip_address wanted = {.v6 = {0}};
	struct in6_addr ip;

	if (address && parse_host(address, &wanted) < 0)
		return -WEFT_EINVAL;
	if (address || (!nic && peer && find_source(peer, &wanted))) {
		ip = mapped(&wanted);
		query.ip = &ip;
	}
	if (weft__nic_choose(&query, &out->nic)) {
		if (!address)
			prefer_stable(&out->nic);
		return parse_host(out->nic.host, &out->kernel);
	}
	if (nic && !if_nametoindex(nic))
		return weft_set_error(WEFT_ENODEV, "there is no NIC %.40s: `ip address` lists them", nic);
	if (address)
		return weft_set_error(WEFT_ENODEV, "%s does not have the address %.60s, or is down", nic ?: "this host",
				      address);
	return weft_set_error(WEFT_ENODEV, "%s has no IP address, or is down", nic ?: "this host");
}

json_t *network_find_bypass(const char *nic, const char *user)
{
	json_t *found = NULL;
	glob_t files;

	if (glob(NIC_RECORDS "/*.json", 0, NULL, &files) != 0)
		return NULL;
	for (size_t i = 0; !found && i < files.gl_pathc; i++) {
		json_t *record = json_load_file(files.gl_pathv[i], 0, NULL);

		if (nic ? strcmp(nic, text_field(record, "pci")) == 0 ||
				    strcmp(nic, text_field(record, "interface")) == 0
			: !user || strcmp(user, text_field(record, "user")) == 0)
			found = json_incref(record);
		json_decref(record);
	}
	globfree(&files);
	return found;
}

static int choose_bypass(const struct install *install, const json_t *record, const char *user,
			 struct host_network *out)
{
	const char *device = text_field(record, "pci");

	if (strcmp(user, text_field(record, "user")) != 0)
		return weft_set_error(WEFT_EACCES, "%s is set up for the user %s, but weftd runs as %s", device,
				      text_field(record, "user"), user);
	snprintf(out->device, sizeof out->device, "%s", device);
	if (install->address)
		return parse_host(install->address, &out->bypass);
	if (ip_address_parse(text_field(record, "address"), &out->bypass) < 0)
		return weft_set_error(WEFT_EINVAL,
				      "%s is set up for kernel bypass, but has no address: give --nic and --address",
				      device);
	return 0;
}

static int write_bypass_settings(const json_t *record, struct host_network *out)
{
	char address[ADDRESS_TEXT_BYTES];
	json_t *settings = nic_settings(record, ip_address_format(&out->bypass, address)), *value;
	size_t len = 0, size_bytes = sizeof out->bypass_settings;
	const char *key;

	json_object_foreach(settings, key, value)
		if (len < size_bytes)
			len += (size_t)snprintf(out->bypass_settings + len, size_bytes - len, "%s: \"%s\"\n", key,
						json_string_value(value));
	json_decref(settings);
	return len < size_bytes
		       ? 0
		       : weft_set_error(WEFT_ERANGE, "%s has too many routes: set it up with fewer", out->device);
}

int network_choose(const struct install *install, const union ip_address *peer, struct host_network *out)
{
	const struct passwd *entry = getpwuid(install->uid);
	const char *user = entry ? entry->pw_name : "?";
	json_t *record = install->nic || !install->address ? network_find_bypass(install->nic, user) : NULL;
	int rc;

	*out = (struct host_network){.device = ""};
	if (record)
		rc = choose_bypass(install, record, user, out) ?: choose_kernel(NULL, NULL, peer, out);
	else
		rc = choose_kernel(install->nic, install->address, peer, out);
	ip_address_set_port(&out->kernel, install->port ?: PORT_DEFAULT);
	if (install->port || install->address)
		ip_address_set_port(&out->bypass, install->port ?: PORT_DEFAULT);
	/* Several members on one host need a name for each shared network. */
	if (install->dir && install->port && install->port != PORT_DEFAULT)
		snprintf(out->share_name, sizeof out->share_name, "member-%u=", install->port);
	if (rc == 0 && record)
		rc = write_bypass_settings(record, out);
	else if (rc == 0 && !install->nic && !install->address)
		choose_data(out);
	json_decref(record);
	return rc;
}

int network_choose_cores(const struct host_network *network, struct polling_cores *cores)
{
	struct weft__nic nic = *network->data.name ? network->data : network->nic;

	if (*network->device) {
		json_t *record = network_find_bypass(network->device, NULL);

		(void)weft__nic_of_pci(network->device, &nic);
		nic.speed_mbps = (unsigned int)integer_field(record, "speed_mbps");
		json_decref(record);
	}
	return polling_cores_choose(cores, &nic, *network->device);
}

static bool is_in_subnet(const struct ifaddrs *own, const union ip_address *address)
{
	union ip_address base = *address, netmask = *address;
	struct in6_addr a, b = mapped(address), mask;

	if (!own->ifa_addr || !own->ifa_netmask || own->ifa_addr->sa_family != address->any.sa_family)
		return false;
	memcpy(&base, own->ifa_addr, ip_address_len(address));
	memcpy(&netmask, own->ifa_netmask, ip_address_len(address));
	a = mapped(&base);
	mask = mapped(&netmask);
	for (size_t i = 0; i < sizeof mask; i++)
		if ((a.s6_addr[i] ^ b.s6_addr[i]) & mask.s6_addr[i])
			return false;
	return true;
}

bool network_is_same_nic(const struct host_network *network, const union ip_address *old)
{
	bool has_subnet = false, has_other = false;
	struct ifaddrs *all;

	if (getifaddrs(&all) < 0)
		return false;
	for (const struct ifaddrs *each = all; each; each = each->ifa_next) {
		if (strcmp(each->ifa_name, network->nic.name) == 0)
			has_subnet |= is_in_subnet(each, old);
		else
			has_other |= !(each->ifa_flags & (IFF_LOOPBACK | IFF_NOARP));
	}
	freeifaddrs(all);
	return has_subnet || !has_other;
}

static int bind_to(const union ip_address *address, int type)
{
	int fd = socket(address->any.sa_family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), rc;
	char text[ADDRESS_TEXT_BYTES];

	if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){type == SOCK_STREAM}, sizeof(int)) == 0 &&
	    bind(fd, &address->any, ip_address_len(address)) == 0)
		return fd;
	rc = weft_error_from_errno(errno);
	rc = weft_set_error(rc, "cannot use the %s port of %s: %s; choose another with --port",
			    type == SOCK_STREAM ? "TCP" : "UDP", ip_address_format(address, text), strerror(errno));
	if (fd >= 0)
		close(fd);
	return rc;
}

int network_reserve(const struct host_network *network, int *udp_fd)
{
	int fd = bind_to(&network->kernel, SOCK_STREAM);

	if (fd < 0)
		return fd;
	close(fd);
	fd = network->bypass.any.sa_family ? -1 : bind_to(&network->kernel, SOCK_DGRAM);
	if (fd < 0 && !network->bypass.any.sa_family)
		return fd;
	*udp_fd = fd;
	return 0;
}

int network_check_udp(const struct host_network *network, int udp_fd, const char *seed, bool is_probed)
{
	/* An encrypted packet for a port that no process has, which a shared NIC answers with a reset (docs/internals/wire.md). */
	static const uint8_t probe[64] = {[1] = 127, [2] = 0x20, [3] = 1, [15] = 1};
	char own[ADDRESS_TEXT_BYTES], other[ADDRESS_TEXT_BYTES], reply[RESET_BYTES + 1];
	bool is_reachable = !is_probed, has_answered;
	union ip_address member = {.v6 = {0}};

	has_answered = !strchr(seed, ':') ||
		       ip_address_parse(strchr(seed, ':') + 1, &member) < 0; /* nothing to probe */
	for (int i = 0; i < PROBE_ROUNDS && !(is_reachable && has_answered); i++) {
		ssize_t got;

		if (!has_answered)
			(void)sendto(udp_fd, probe, sizeof probe, 0, &member.any, ip_address_len(&member));
		poll(&(struct pollfd){udp_fd, POLLIN, 0}, 1, PROBE_MS);
		while ((got = recv(udp_fd, reply, sizeof reply, 0)) >= 0) {
			is_reachable |= got == 0;
			has_answered |= got == RESET_BYTES;
		}
	}
	ip_address_format(&network->kernel, own);
	if (!is_reachable)
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"the cluster cannot reach %s: a firewall blocks UDP port %s on the way to this host", own,
			strrchr(own, ':') + 1);
	if (!has_answered) {
		ip_address_format(&member, other);
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"the member at %s does not answer: a firewall blocks UDP port %s on the way there", other,
			strrchr(other, ':') + 1);
	}
	return 0;
}

const char *network_settings(const struct host_network *network, char out[NETWORK_SETTINGS_BYTES])
{
	char kernel[ADDRESS_TEXT_BYTES], data[2 * WEFT__NIC_HOST_BYTES] = "";

	ip_address_format(&network->kernel, kernel);
	if (*network->data.name)
		snprintf(data, sizeof data, "data_address: \"%s\"\n", network->data.host);
	if (network->bypass.any.sa_family)
		snprintf(out, NETWORK_SETTINGS_BYTES, "%senrollment: \"%s\"\n", network->bypass_settings, kernel);
	else
		snprintf(out, NETWORK_SETTINGS_BYTES, "share: \"%sudp:%s\"\n%senrollment: \"%s\"\n",
			 network->share_name, kernel, data, kernel);
	return out;
}

const char *network_describe(const struct host_network *network, char out[NETWORK_SETTINGS_BYTES])
{
	const struct weft__nic *data = *network->data.name ? &network->data : &network->nic;
	char kernel[ADDRESS_TEXT_BYTES], bypass[ADDRESS_TEXT_BYTES];

	ip_address_format(&network->kernel, kernel);
	if (network->bypass.any.sa_family)
		snprintf(out, NETWORK_SETTINGS_BYTES, "dpdk:%s on %s, with enrollment at %s on %s",
			 ip_address_format(&network->bypass, bypass), network->device, kernel, network->nic.name);
	else if (*network->data.name || data->has_rdma)
		snprintf(out, NETWORK_SETTINGS_BYTES, "udp:%s on %s, with data over %s at %s on %s", kernel,
			 network->nic.name, data->has_rdma ? "RDMA" : "UDP", data->host, data->name);
	else
		snprintf(out, NETWORK_SETTINGS_BYTES, "udp:%s on %s", kernel, network->nic.name);
	return out;
}
