/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What costs the driver udp speed or packets on this host: socket buffers, packets that were lost here, the length of packets,
 * busy polling, and a firewall that remembers whom packets belong to and has no more room. What lies beyond the host
 * only `--to` can tell.
 */
#include "doctor/checks.h"
#include "host/system.h"

#include <dirent.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define BUFFER_BYTES (4 << 20) /* what the driver asks for */
#define BUFFER_LEAST_BYTES (1 << 20)
#define LOST_SHARE 100000u /* one datagram in so many */
#define MTU_USUAL 1500u
#define BUSY_POLL_US 50
#define ETHERNET 1u

/* What a socket gets that asks as the driver does; of another machine: what all may have. */
static uint64_t buffer_bytes(const struct machine *machine, int forced, int asked, const char *limit)
{
	int fd = machine->live ? socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;
	int wanted = BUFFER_BYTES, got = 0;
	socklen_t len = sizeof got;

	if (fd < 0)
		return system_number(machine->root, limit);
	if (setsockopt(fd, SOL_SOCKET, forced, &wanted, sizeof wanted) < 0)
		setsockopt(fd, SOL_SOCKET, asked, &wanted, sizeof wanted);
	getsockopt(fd, SOL_SOCKET, asked, &got, &len);
	close(fd);
	return (uint64_t)got / 2; /* the kernel reports twice as much */
}

static void buffers(const struct machine *machine, struct finding *out)
{
	uint64_t rx_bytes = buffer_bytes(machine, SO_RCVBUFFORCE, SO_RCVBUF, "/proc/sys/net/core/rmem_max");
	uint64_t tx_bytes = buffer_bytes(machine, SO_SNDBUFFORCE, SO_SNDBUF, "/proc/sys/net/core/wmem_max");
	char rx[32], tx[32];

	needed(out, "4096 KiB each, so that bursts are not lost: %d KiB at the least", BUFFER_LEAST_BYTES >> 10);
	fix(out, "sysctl net.core.rmem_max=%d net.core.wmem_max=%d, or CAP_NET_ADMIN", BUFFER_BYTES, BUFFER_BYTES);
	if (rx_bytes == SYSTEM_UNKNOWN || tx_bytes == SYSTEM_UNKNOWN) {
		measured(out, "not reported by the system");
		return;
	}
	snprintf(rx, sizeof rx, "%llu", (unsigned long long)rx_bytes >> 10);
	snprintf(tx, sizeof tx, "%llu", (unsigned long long)tx_bytes >> 10);
	measured(out, "%s KiB to receive, %s KiB to send", rx, tx);
	if (rx_bytes < BUFFER_LEAST_BYTES || tx_bytes < BUFFER_LEAST_BYTES)
		worsen(out, SEVERITY_WARN);
}

/* The value under a name in the lines "Udp: NAME..." and "Udp: VALUE..." of /proc/net/snmp. */
static uint64_t udp_count(const char *root, const char *name)
{
	char path[PATH_MAX], names[512] = "", line[512], *name_at, *value_at, *names_left, *values_left;
	uint64_t found = SYSTEM_UNKNOWN;
	FILE *file;

	if (snprintf(path, sizeof path, "%s/proc/net/snmp", root) >= (int)sizeof path || !(file = fopen(path, "re")))
		return found;
	while (found == SYSTEM_UNKNOWN && fgets(line, sizeof line, file)) {
		if (strncmp(line, "Udp:", 4) != 0)
			continue;
		if (!*names) {
			memcpy(names, line, sizeof names);
			continue;
		}
		name_at = strtok_r(names, " \n", &names_left);
		value_at = strtok_r(line, " \n", &values_left);
		while (name_at && value_at && strcmp(name_at, name) != 0) {
			name_at = strtok_r(NULL, " \n", &names_left);
			value_at = strtok_r(NULL, " \n", &values_left);
		}
		if (!name_at || !value_at)
			break;
		found = strtoull(value_at, NULL, 10);
	}
	fclose(file);
	return found;
}

static void losses(const struct machine *machine, struct finding *out)
{
	uint64_t came = udp_count(machine->root, "InDatagrams"), lost = udp_count(machine->root, "RcvbufErrors");
	uint64_t all = came + lost;

	needed(out, "fewer than one in %u: a lost packet is retransmitted, and arrives late", LOST_SHARE);
	fix(out, "larger buffers (udp-buffers), workers with a core of their own (core-plan); counted since the start");
	if (came == SYSTEM_UNKNOWN || lost == SYSTEM_UNKNOWN) {
		measured(out, "not reported by the system");
		return;
	}
	measured(out, "%llu of %llu datagrams found a full buffer", (unsigned long long)lost, (unsigned long long)all);
	if (lost > all / LOST_SHARE)
		worsen(out, SEVERITY_WARN);
}

/* An Ethernet that is up; 0: it is none. */
static uint64_t mtu_of(const char *root, const char *interface)
{
	char path[PATH_MAX], state[16];

	snprintf(path, sizeof path, "/sys/class/net/%.64s/type", interface);
	if (system_number(root, path) != ETHERNET)
		return 0;
	snprintf(path, sizeof path, "/sys/class/net/%.64s/operstate", interface);
	if (strcmp(system_line(root, path, state, sizeof state), "up") != 0)
		return 0;
	snprintf(path, sizeof path, "/sys/class/net/%.64s/mtu", interface);
	return system_number(root, path);
}

static void mtu(const struct machine *machine, struct finding *out)
{
	char folder[PATH_MAX];
	unsigned int shown = 0;
	struct dirent *entry;
	DIR *dir;

	needed(out, "%u or more, the same on all hosts and switches; 9000 carries large messages for less", MTU_USUAL);
	fix(out, "ip link set INTERFACE mtu %u, where the network carries it", MTU_USUAL);
	dir = snprintf(folder, sizeof folder, "%s/sys/class/net", machine->root) < (int)sizeof folder ? opendir(folder)
												      : NULL;
	while (dir && (entry = readdir(dir))) {
		uint64_t bytes = mtu_of(machine->root, entry->d_name);

		if (!bytes || bytes == SYSTEM_UNKNOWN)
			continue;
		if (bytes < MTU_USUAL)
			worsen(out, SEVERITY_WARN);
		if (shown < 4 || bytes < MTU_USUAL)
			measured(out, "%s%.16s %llu", shown++ ? ", " : "", entry->d_name, (unsigned long long)bytes);
	}
	if (dir)
		closedir(dir);
	if (!shown)
		measured(out, "no Ethernet is up");
}

static void busy_poll(const struct machine *machine, struct finding *out)
{
	int fd = machine->live ? socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1, asked_us = BUSY_POLL_US;
	uint64_t all_us = system_number(machine->root, "/proc/sys/net/core/busy_read");
	bool may = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_BUSY_POLL, &asked_us, sizeof asked_us) == 0;

	needed(out, "busy polling of the NIC by sockets: otherwise each packet waits for an interrupt");
	fix(out, "sysctl net.core.busy_read=%d, or CAP_NET_ADMIN", BUSY_POLL_US);
	if (fd >= 0)
		close(fd);
	if (all_us == SYSTEM_UNKNOWN && !may) {
		measured(out, "not reported by the system");
		return;
	}
	may |= all_us != SYSTEM_UNKNOWN && all_us > 0;
	measured(out, "%s", may ? "allowed" : "not allowed");
	if (!may)
		worsen(out, SEVERITY_WARN);
}

static void firewall(const struct machine *machine, struct finding *out)
{
	uint64_t count = system_number(machine->root, "/proc/sys/net/netfilter/nf_conntrack_count");
	uint64_t most = system_number(machine->root, "/proc/sys/net/netfilter/nf_conntrack_max");

	needed(out, "room for connections: with none left, packets of new peers are dropped");
	fix(out, "sysctl net.netfilter.nf_conntrack_max=%llu, or a rule `udp dport PORT notrack`",
	    most == SYSTEM_UNKNOWN ? 262144 : 4 * (unsigned long long)most);
	if (count == SYSTEM_UNKNOWN || most == SYSTEM_UNKNOWN) {
		measured(out, "follows no connections");
		return;
	}
	measured(out, "follows %llu of at most %llu connections", (unsigned long long)count, (unsigned long long)most);
	if (count >= most)
		worsen(out, SEVERITY_FAIL);
	else if (count > most / 10 * 8)
		worsen(out, SEVERITY_WARN);
}

const struct check network_checks[] = {
	{"udp-buffers", false, buffers}, {"udp-losses", false, losses}, {"mtu", false, mtu},
	{"busy-poll", false, busy_poll}, {"firewall", false, firewall}, {NULL, false, NULL},
};
