/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tries what a node does when it opens.
 */
#include "host/probe.h"

#include "common/command.h"
#include "common/stream.h"
#include "host/system.h"

#include <errno.h>
#include <linux/membarrier.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/net.h>
#include <weft/switch.h>
#include <weft/weft.h>

#define ROOM_BYTES ((uint64_t)512 << 20)
#define ASKED WEFT_SWITCH_ANY_LEAF
#define TO_MAX 480
#define ASK_NS UINT64_C(4000000000)

bool probe_has_room(const struct machine *machine)
{
	struct machine_memory memory;

	system_memory(machine->root, &memory);
	return memory.available_bytes >= ROOM_BYTES && machine->limits.cgroup.memory_left_bytes >= ROOM_BYTES;
}

int probe_pages(int numa_node, size_t len_bytes, enum weft_pages *out)
{
	struct weft_segment_opts opts;
	struct weft_segment segment;
	int rc;

	weft_segment_opts_init(&opts, sizeof opts);
	opts.len_bytes = len_bytes;
	opts.numa_node = numa_node;
	rc = weft_segment_open(&opts, &segment);
	if (rc < 0)
		return rc;
	*out = segment.pages;
	weft_segment_close(&segment);
	return 0;
}

int probe_node(const struct machine *machine, struct weft_node **out)
{
	struct weft_node_opts opts;
	char listen[96];

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = machine->plan_opts.workers;
	opts.cores = machine->cores;
	opts.security = machine->security;
	if (machine->driver && weft_net_addresses(machine->driver)) {
		stream_listen_here(machine->driver, listen);
		opts.listen = listen;
	} else {
		opts.driver = machine->driver;
	}
	return weft_node_open(&opts, out);
}

/* Nobody has the name that is asked for, and so whoever answers is named. */
static int ask(struct weft_node *node, char name[WEFT_NAME_MAX + 1])
{
	struct weft_channel *channel;
	struct weft_sender *sender;
	int rc = weft_channel_open(node, ASKED, NULL, &channel);

	if (rc == 0)
		rc = weft_sender_open(weft_node_worker(node, 0), channel, ASKED, NULL, &sender);
	if (rc < 0)
		return rc;
	rc = weft_sender_wait(sender, weft_clock_now(weft_clock_real()) + ASK_NS);
	if (rc == 0 || weft_sender_stranger(sender)) {
		snprintf(name, WEFT_NAME_MAX + 1, "%s", rc == 0 ? ASKED : weft_sender_stranger(sender));
		return 0;
	}
	if (rc == -WEFT_EACCES) /* to the callers, that code means an address that cannot be used */
		return weft_set_error(WEFT_EPERM, "a node answers, but the handshake fails");
	return weft_set_error(
		rc, "no node answers: nobody listens there, directly or through a shared NIC, or a firewall blocks it");
}

static int reach_one(const struct machine *machine, const char *address, char name[WEFT_NAME_MAX + 1])
{
	struct weft_node_opts opts;
	struct weft_node *node;
	char peers[sizeof ASKED + TO_MAX];
	bool is_only = strcmp(address, machine->to) == 0;
	int rc;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.security = machine->security;
	opts.peers = peers;
	snprintf(peers, sizeof peers, ASKED "=%s", address);
	rc = weft_node_open(&opts, &node);
	if (rc == -WEFT_EINVAL || (is_only && (rc == -WEFT_ENODEV || rc == -WEFT_EACCES)))
		usage_error("--to: %s", weft_last_error());
	if (rc < 0)
		return rc;
	rc = ask(node, name);
	weft_node_close(&node);
	return rc;
}

/* The first of some with '+' between them, of which "fault+udp:HOST:PORT" is one; returns what follows it, or NULL. */
static const char *take_address(const char *text, char address[TO_MAX])
{
	const char *colon = strchrnul(text, ':'), *end = colon + strcspn(colon, "+,");

	snprintf(address, TO_MAX, "%.*s", (int)(end - text), text);
	return *end ? end + 1 : NULL;
}

/* One of several; name is who has answered at those before it, or empty. */
static int reach_next(const struct machine *machine, const char *address, unsigned int number,
		      char name[WEFT_NAME_MAX + 1])
{
	char there[WEFT_NAME_MAX + 1], why[256];
	int rc;

	if (!*address)
		usage_error("--to '%.80s': an address between the + is missing", machine->to);
	rc = reach_one(machine, address, there);
	snprintf(why, sizeof why, "%s", weft_last_error());
	if (rc == -WEFT_ENODEV || rc == -WEFT_EACCES) { /* as a node does */
		fprintf(stderr, "weft: address %u of --to is left out: %s\n", number, why);
		return 0;
	}
	if (rc < 0)
		return weft_set_error(rc, "address %u: %s", number, why);
	if (*name && strcmp(name, there) != 0)
		return weft_set_error(WEFT_EUNREACHABLE, "address %u: \"%s\" answers, not \"%s\"", number, there, name);
	strcpy(name, there);
	return 0;
}

int probe_reach(const struct machine *machine, char name[WEFT_NAME_MAX + 1])
{
	const char *rest = machine->to;
	char address[TO_MAX];
	int rc = 0;

	if (strlen(rest) >= TO_MAX)
		usage_error("--to '%.80s' is longer than any address", rest);
	if (!take_address(rest, address))
		return reach_one(machine, address, name);
	*name = 0;
	for (unsigned int number = 1; rc == 0 && rest; number++) {
		rest = take_address(rest, address);
		rc = reach_next(machine, address, number, name);
	}
	if (rc == 0 && !*name)
		usage_error("--to: none of its addresses can be used here");
	return rc;
}

static int close_or_errno(int fd)
{
	if (fd < 0)
		return errno;
	close(fd);
	return 0;
}

int probe_memfd(void)
{
	return close_or_errno(memfd_create("weft-trial", MFD_CLOEXEC | MFD_ALLOW_SEALING));
}

int probe_pidfd(void)
{
	return close_or_errno((int)syscall(SYS_pidfd_open, getpid(), 0));
}

int probe_membarrier(void)
{
	long commands = syscall(SYS_membarrier, MEMBARRIER_CMD_QUERY, 0, 0);

	if (commands < 0)
		return errno;
	return commands & MEMBARRIER_CMD_GLOBAL_EXPEDITED ? 0 : ENOSYS;
}
