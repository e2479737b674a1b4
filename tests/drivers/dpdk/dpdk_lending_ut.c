/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a NIC sends from a leaf's memory and from sealed memory without a copy, and that such memory stays in place while the
 * NIC holds it. Over the model of an i40e; with REAL_NICS, over those of WEFT_DPDK_DEVICE.
 */
#include "context/context.h"
#include "member/leaf.h"
#include "member/switch_private.h"
#include "nic_model.h"
#include "path/device.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/region.h>
#include <weft/weft.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(poll_all(), condition))
#define MESSAGE_BYTES (512u << 10)
#define SHORT_BYTES 900u   /* fills most of a frame, but is too short to be sent in place */
#define SHORT_COUNT 20000u /* earns all the filler frames that a worker can save */

static struct host {
	char directory[32];
	const char *address, *name;
	struct weft_node *member, *node; /* member is NULL where the node owns the NIC */
	struct weft_channel *channel;
} hosts[2] = {{.directory = "/tmp/weft-lending-XXXXXX", .address = "dpdk:10.9.0.1:7000", .name = "sender"},
	      {.directory = "/tmp/weft-lending-XXXXXX", .address = "dpdk:10.9.0.2:7000", .name = "receiver"}};

static struct weft_worker *attached;
static struct weft_sender *sender;
static unsigned char pattern[MESSAGE_BYTES];
static unsigned int received, completions;
static size_t expected_bytes = MESSAGE_BYTES;
static const uint8_t *key; /* NULL: unencrypted */
/* The members' key file, from which the nodes get their credentials; NULL: each has its own. */
static const char *key_file;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	CU_ASSERT_TRUE(rx->len_bytes == expected_bytes && memcmp(rx->data, pattern, expected_bytes) == 0);
	received++;
}

static void poll_all(void)
{
	for (const struct host *host = hosts; host < hosts + 2; host++) {
		if (host->node)
			weft_worker_poll(weft_node_worker(host->node, 0));
		if (host->member)
			weft_worker_poll(weft_node_worker(host->member, 0));
	}
	if (attached)
		weft_worker_poll(attached);
}

static struct weft_node_opts options(const struct host *host, const char *name)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.runtime_dir = host->directory;
	opts.worker_count = 0;
	opts.key = key;
	opts.key_file = key_file;
	opts.security = key || key_file ? "key" : "none";
	opts.linger_ns = 1; /* nobody polls the peer while this node closes */
	opts.peer_timeout_ns = opts.connect_timeout_ns = PATIENCE_NS;
	return opts;
}

static void join(struct host *host)
{
	static unsigned char credentials[WEFT_CREDENTIALS_MAX_BYTES];
	size_t len_bytes;

	OK(weft_node_export_credentials(host->member, credentials, sizeof credentials, &len_bytes));
	OK(weft_node_import_credentials(host->node, credentials, len_bytes));
	UNTIL(weft_node_join_network(host->node, WEFT_SWITCH_NAME) == 0);
}

static void open_node(struct host *host)
{
	struct weft_node_opts opts = options(host, host->name);

	opts.listen = host->member ? "member:" : host->address;
	if (key_file)
		opts.listen = opts.security = opts.key_file = NULL;
	UNTIL(weft_node_open(&opts, &host->node) == 0);
	if (key_file)
		join(host);
	OK(weft_channel_open(host->node, "test", NULL, &host->channel));
	weft_channel_handle(host->channel, on_message, NULL);
}

static void open_sender(struct weft_worker *worker)
{
	OK(weft_node_set_peer(hosts->node, "receiver", hosts->member ? "member:10.9.0.2:7000" : hosts[1].address));
	OK(weft_sender_open(worker, hosts->channel, "receiver", NULL, &sender));
}

static void open_hosts(bool is_shared)
{
	for (struct host *host = hosts; host < hosts + 2; host++) {
		struct weft_node_opts opts = options(host, WEFT_SWITCH_NAME);

		opts.role = WEFT_NODE_MEMBER;
		opts.share = host->address;
		opts.members_only = key_file;
		if (is_shared)
			OK(weft_node_open(&opts, &host->member));
		open_node(host);
	}
	open_sender(weft_node_worker(hosts->node, 0));
}

static void close_hosts(void)
{
	for (struct host *host = hosts; host < hosts + 2; host++) {
		weft_node_close(&host->node);
		weft_node_close(&host->member);
	}
}

static struct weft__path_port *port_of(const struct host *host)
{
	return weft__port_of(weft__core_of(host->node)->contexts[0]->ports[1]);
}

/* By the network drivers and the switches of both hosts, and by the receiver beyond putting each message together. */
static uint64_t copied_bytes(void)
{
	uint64_t sum = port_of(&hosts[1])->stats.copied_bytes - port_of(&hosts[1])->stats.rx_loans * MESSAGE_BYTES;

	for (const struct host *host = hosts; host < hosts + 2; host++) {
		struct weft_net_port *port = port_of(host)->net;
		struct weft_switch_stats shared = {0};
		struct weft_net_stats own;

		port->driver->describe(port, &own);
		if (host->member)
			weft_switch_describe(weft_node_switch(host->member), &shared);
		sum += own.copied_bytes + shared.net.copied_bytes;
	}
	return sum;
}

static void on_completion(void *user)
{
	(void)user;
	completions++;
}

/* Sends the pattern at data, or else from the pool. Returns how often it was copied, with its headers. */
static double copies_of(struct weft_worker *worker, struct weft_region *region, const void *data,
			weft_loan_done_fn *done)
{
	uint64_t before = copied_bytes();
	unsigned int expected = received + 1;
	struct weft_loan *loan;

	if (data) {
		OK(weft_loan_wrap(worker, region, data, MESSAGE_BYTES, done, NULL, &loan));
		UNTIL(weft_send_loan(sender, loan, NULL) == 0);
	} else {
		UNTIL(weft_send(sender, pattern, MESSAGE_BYTES) == 0);
	}
	UNTIL(received == expected);
	return (double)(copied_bytes() - before) / MESSAGE_BYTES;
}

/* On a slow CPU each large message needs more than its share of filler frames, and is copied unless other traffic has paid for them. */
static void send_short_messages(void)
{
	unsigned int expected = received + SHORT_COUNT;

	expected_bytes = SHORT_BYTES;
	for (unsigned int i = 0; i < SHORT_COUNT; i++)
		UNTIL(weft_send(sender, pattern, SHORT_BYTES) == 0);
	UNTIL(received == expected);
	expected_bytes = MESSAGE_BYTES;
}

/* The first messages are copied while their memory is registered. */
static void await_copies(struct weft_region *region, const void *data, double most)
{
	UNTIL(copies_of(weft_node_worker(hosts->node, 0), region, data, on_completion) < most ||
	      (send_short_messages(), false));
}

static void sharing_both_nics_adds_one_copy(void)
{
	open_hosts(true);
	await_copies(NULL, NULL, 1.25);
	await_copies(NULL, pattern, 2.25); /* the member cannot map this, so the leaf copies it */
	close_hosts();
}

/* As if the receiver's member ran as another user. Returns the copies of the parser, for one message. */
static uint64_t await_copies_without_trust(double most)
{
	struct weft__path_port *port;
	uint64_t before;

	open_hosts(true);
	await_copies(NULL, NULL, 1.25);
	port = port_of(&hosts[1]);
	leaf_port_of(port->net)->trusts_member = false;
	await_copies(NULL, NULL, most);
	/* The credits that the receiver sends count as copies too. */
	before = port->stats.copied_bytes - port->stats.tx_inline_bytes;
	copies_of(NULL, NULL, NULL, NULL);
	return port->stats.copied_bytes - port->stats.tx_inline_bytes - before - MESSAGE_BYTES;
}

static void another_users_member_adds_copies_of_what_is_parsed_only(void)
{
	CU_ASSERT_TRUE(await_copies_without_trust(1.25) > 0);
	close_hosts();
}

#ifdef HAS_SECURITY
static void ciphertext_is_read_in_place_only_from_the_member_that_gave_the_key(void)
{
	char path[] = "/tmp/weft-lending-XXXXXX";
	int fd = mkstemp(path);

	CU_ASSERT_EQUAL_FATAL(dprintf(fd, "%s%s\n", "8f3a61c09d5e47b2a1f60c7d39e8b524",
				      "6b09e2d7c4185fa3907e1bc6d2a84f35"),
			      65);
	close(fd);
	key_file = path;
	CU_ASSERT_EQUAL(await_copies_without_trust(1.25), 0);
	close_hosts();
	unlink(path);
	key_file = NULL;
	key = pattern;
	await_copies_without_trust(2.25);
	CU_ASSERT_TRUE(copies_of(NULL, NULL, NULL, NULL) > 2);
	close_hosts();
	key = NULL;
}

/* Encryption reads the message where it is, so the application's own memory costs no copy either. */
static void with_encryption_sharing_adds_one_copy_too(void)
{
	key = pattern;
	open_hosts(true);
	await_copies(NULL, NULL, 1.25);
	await_copies(NULL, pattern, 1.25);
	close_hosts();
	key = NULL;
}
#endif

#ifdef REAL_NICS
/* An unbind waits until its NIC is released, so the nodes are polled meanwhile. */
static void run_for_each_nic(char *file)
{
	char *const command[] = {"/bin/sh", "-ec", "for i in 0 1; do echo 0000:00:1$i.0 >/sys/bus/pci/$0; done", file,
				 NULL};
	int status = -1;
	pid_t child;

	OK(posix_spawn(&child, *command, NULL, NULL, command, environ));
	UNTIL(status >= 0 || waitpid(child, &status, WNOHANG) == child);
	OK(status);
}

/* Without a NIC, the kernel drops all mappings. One region is closed and unmapped meanwhile, and must not be mapped again. */
static void check_rebinding(struct weft_region *sealed, const void *data)
{
	void *other = mmap(NULL, MESSAGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	struct weft_region *region;

	OK(weft_region_open(hosts->node, other, MESSAGE_BYTES, WEFT_REGION_SEND, &region));
	run_for_each_nic("drivers/vfio-pci/unbind");
	UNTIL(weft_region_close(&region) == 0);
	munmap(other, MESSAGE_BYTES);
	run_for_each_nic("drivers_probe");
	await_copies(sealed, data, 0.25);
	await_copies(NULL, NULL, 0.25);
}
#endif

static void sealed_memory_is_not_copied(void)
{
	int fd = memfd_create("sealed", MFD_CLOEXEC | MFD_ALLOW_SEALING), read_only_fd;
	struct weft_region *region;
	char path[32];
	void *data;

	CU_ASSERT_EQUAL_FATAL(write(fd, pattern, MESSAGE_BYTES), MESSAGE_BYTES);
	OK(fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_SHRINK | F_SEAL_GROW));
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	read_only_fd = open(path, O_RDONLY | O_CLOEXEC); /* before Linux 6.7, only this one can be mapped shared */
	data = mmap(NULL, MESSAGE_BYTES, PROT_READ, MAP_SHARED, read_only_fd, 0);
	CU_ASSERT_TRUE_FATAL(data != MAP_FAILED);
	open_hosts(false);
	for (unsigned int i = 0; i < 2; i++) { /* vfio refuses a second mapping unless the first is gone */
		OK(weft_region_open(hosts->node, data, MESSAGE_BYTES, WEFT_REGION_SEND_READ_ONLY, &region));
		await_copies(region, data, 0.25);
#ifdef REAL_NICS
		if (i == 0)
			check_rebinding(region, data);
#endif
		UNTIL(weft_region_close(&region) == 0);
	}
	close_hosts();
	munmap(data, MESSAGE_BYTES);
	close(read_only_fd);
	close(fd);
}

#ifndef REAL_NICS
/* ---- a NIC that hangs ---- */

static void hang(bool is_hung)
{
	pthread_mutex_lock(&nic_lock);
	nics->is_hung = is_hung;
	pthread_mutex_unlock(&nic_lock);
}

/* Reads the attached payloads that the sender's NIC holds, as it would when it resumes. */
static unsigned int count_held(void)
{
	unsigned int count = 0;

	pthread_mutex_lock(&nic_lock);
	for (unsigned int i = 0; i < NIC_QUEUES * NIC_SLOTS; i++) {
		const struct rte_mbuf *frame = nics->queues[i / NIC_SLOTS].tx[i % NIC_SLOTS];

		count += frame && frame->next && *rte_pktmbuf_mtod(frame->next, const unsigned char *);
	}
	pthread_mutex_unlock(&nic_lock);
	return count;
}

static void hang_with_payloads(struct weft_worker *worker, struct weft_region *region, const void *data,
			       weft_loan_done_fn *done)
{
	UNTIL(copies_of(worker, region, data, done) < 1.25 && count_held());
	hang(true);
}

static void a_leafs_memory_stays_mapped_while_the_nic_holds_it(void)
{
	const struct weft_switch_queue *queue;

	open_hosts(true);
	queue = weft_switch_queue_at(weft_node_switch(hosts->member), 0);
	hang_with_payloads(NULL, NULL, NULL, NULL);
	weft_node_close(&hosts->node);
	UNTIL(!weft_list_empty(&queue->draining));
	open_node(hosts); /* its name is free all the same */
	CU_ASSERT_TRUE(count_held() > 0 && !weft_list_empty(&queue->draining));
	hang(false);
	open_sender(weft_node_worker(hosts->node, 0));
	UNTIL(weft_list_empty(&queue->draining) || (copies_of(NULL, NULL, NULL, NULL), false));
	hang_with_payloads(NULL, NULL, NULL, NULL);
	weft_node_close(&hosts->member);
	CU_ASSERT_EQUAL(count_held(), 0);
	close_hosts();
}

static void check_nic_is_empty(void *user)
{
	if (!attached)
		CU_ASSERT_EQUAL(count_held(), 0);
	on_completion(user);
}

static void a_hung_nic_is_stopped_before_a_completion_and_works_again(void)
{
	struct weft_worker *worker;
	struct weft_region *region;
	unsigned int before;

	open_hosts(false);
	OK(weft_region_open(hosts->node, pattern, MESSAGE_BYTES, WEFT_REGION_SEND, &region));
	OK(weft_attach(hosts->node, "attached", &attached));
	open_sender(attached);
	hang_with_payloads(attached, region, pattern, check_nic_is_empty);
	before = completions;
	worker = attached;
	attached = NULL;
	weft_detach(hosts->node, &worker);
	CU_ASSERT_TRUE(completions > before);
	open_sender(weft_node_worker(hosts->node, 0));
	await_copies(region, pattern, 0.25);
	CU_ASSERT_EQUAL(nics->resets, 1);
	close_hosts();
}
#endif

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(sharing_both_nics_adds_one_copy),
		SUITE_CASE(another_users_member_adds_copies_of_what_is_parsed_only),
#ifdef HAS_SECURITY
		SUITE_CASE(ciphertext_is_read_in_place_only_from_the_member_that_gave_the_key),
		SUITE_CASE(with_encryption_sharing_adds_one_copy_too),
#endif
		SUITE_CASE(sealed_memory_is_not_copied),
#ifndef REAL_NICS
		SUITE_CASE(a_leafs_memory_stays_mapped_while_the_nic_holds_it),
		SUITE_CASE(a_hung_nic_is_stopped_before_a_completion_and_works_again),
#endif
	};
	int status;

	for (size_t i = 0; i < MESSAGE_BYTES; i++)
		pattern[i] = (unsigned char)(1 + i % 251);
#ifndef REAL_NICS
	if (!nic_model_use("i40e"))
		return 2;
#endif
	if (!mkdtemp(hosts[0].directory) || !mkdtemp(hosts[1].directory))
		return 2;
	status = suite_main("lending to a NIC", cases, SUITE_COUNT(cases), argc, argv);
	rmdir(hosts[0].directory);
	rmdir(hosts[1].directory);
	return status;
}
