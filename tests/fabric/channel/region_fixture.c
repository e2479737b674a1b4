/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fixture of the tests of regions.
 */
#include "fabric/channel/region_fixture.h"

#include "link/link.h"
#include "path/path_private.h"
#include "seed.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

struct pair pair;
char pattern[LARGE];
static char dirs[2][32];

bool fixture_is_rdma(void)
{
	const char *far = getenv("REGION_FAR");

	return far && strncmp(far, "verbs:", 6) == 0;
}

static struct weft_node *open_node(bool is_far, unsigned int options, const char *peers)
{
	const char *listen = getenv(is_far ? "REGION_FAR" : "REGION_NEAR");
	struct weft_node *node = NULL;
	struct weft_node_opts opts;
	char faults[64];

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = is_far ? "far" : "near";
	opts.runtime_dir = dirs[is_far || options & FIXTURE_LOCAL];
	opts.worker_count = 0;
	opts.linger_ns = 1; /* nobody turns the peer while this node closes */
	opts.peers = peers;
	opts.trust = options & FIXTURE_TRUSTING ? "job" : NULL;
	if (getenv("PAIR_KEY"))
		opts.key = (const uint8_t *)"thirty-two bytes, for tests only";
	if (options & FIXTURE_LOSSY && !listen) {
		snprintf(faults, sizeof faults, "seed=%llu,drop=0.05,reorder=0.05", (unsigned long long)seed_of_run());
		opts.faults = faults;
		listen = "fault+udp:127.0.0.1:0";
	}
	if (!(options & FIXTURE_LOCAL))
		opts.listen = listen ? listen : "udp:127.0.0.1:0";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	return node;
}

void fixture_open(unsigned int options)
{
	bool twice = options & FIXTURE_TWO_PATHS;
	struct weft_channel_opts opts;
	char address[96], peers[256];

	memset(&pair, 0, sizeof pair);
	for (size_t i = pattern[0] ? LARGE : 0; i < LARGE; i++)
		pattern[i] = (char)(1 + (i * 7 + i / 4096) % 251);
	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(strcpy(dirs[i], "/tmp/weft-test-XXXXXX")));
	pair.far = open_node(true, options, NULL);
	if (!(options & FIXTURE_LOCAL)) {
		CU_ASSERT_EQUAL_FATAL(weft_node_address(pair.far, 0, address, sizeof address), 0);
		snprintf(peers, sizeof peers, "far=%s%s%s", address, twice ? "+" : "", twice ? address : "");
	}
	pair.near = open_node(false, options, options & FIXTURE_LOCAL ? NULL : peers);
	pair.near_worker = weft_node_worker(pair.near, 0);
	pair.far_worker = weft_node_worker(pair.far, 0);
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = LARGE;
	opts.window_bytes = 8 * LARGE;
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair.near, "test", &opts, &pair.near_channel), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(pair.far, "test", &opts, &pair.far_channel), 0);
}

static void close_at_once(struct weft_node **node, struct weft_worker *worker)
{
	const struct weft__context *context = *node ? weft__context_of(worker) : NULL;

	/* Otherwise the node waits for acknowledgements from a peer that nobody polls. */
	for (unsigned int i = 1; context && i < context->port_count; i++)
		if (context->node->rails[i].datagrams)
			WEFT_LIST_FOR_EACH(at, &weft__port_of(context->ports[i])->paths)
				weft__path_end(WEFT_CONTAINER_OF(at, struct weft__path, in_port), WEFT_DOWN_VIOLATION);
	weft_node_close(node);
}

void fixture_close(void)
{
	close_at_once(&pair.near, pair.near_worker);
	close_at_once(&pair.far, pair.far_worker);
	(void)rmdir(dirs[0]);
	(void)rmdir(dirs[1]);
}

void source_open(struct source *source, unsigned int flags)
{
	bool is_sealed = flags != WEFT_REGION_SEND;
	int fd = memfd_create("source", MFD_CLOEXEC | MFD_ALLOW_SEALING);

	CU_ASSERT_EQUAL_FATAL(write(fd, pattern, LARGE), (ssize_t)LARGE);
	if (is_sealed)
		CU_ASSERT_EQUAL(fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_SHRINK | F_SEAL_GROW), 0);
	/* Before Linux 6.7, a sealed memfd can be mapped shared only through a read-only descriptor. */
	*source = (struct source){.data = is_sealed ? mmap(NULL, LARGE, PROT_READ, MAP_PRIVATE, fd, 0)
						    : mmap(NULL, LARGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)};
	close(fd);
	CU_ASSERT_TRUE_FATAL(source->data != MAP_FAILED);
	if (flags)
		CU_ASSERT_EQUAL_FATAL(weft_region_open(pair.near, source->data, LARGE, flags, &source->region), 0);
}

static void on_completion(void *user)
{
	struct source *source = user;

	source->completions++;
	CU_ASSERT_EQUAL(mprotect(source->data, LARGE, PROT_NONE), 0);
}

struct weft_loan *source_wrap(struct source *source)
{
	struct weft_loan *loan = NULL;
	int rc = weft_loan_wrap(pair.near_worker, source->region, source->data, LARGE, on_completion, source, &loan);

	CU_ASSERT_EQUAL_FATAL(rc, 0);
	return loan;
}

void source_close(struct source *source)
{
	CU_ASSERT_EQUAL(source->completions, 1);
	CU_ASSERT_EQUAL(weft_region_close(&source->region), 0);
	munmap(source->data, LARGE);
}

void send_loan(struct weft_sender *sender, struct weft_loan *loan, unsigned int flags)
{
	struct weft_send_opts how = {.size = sizeof how, .flags = flags};
	int rc = 0;

	CU_ASSERT_TRUE_FATAL(PAIR_UNTIL(&pair, (rc = weft_send_loan(sender, loan, &how)) != -WEFT_EAGAIN));
	CU_ASSERT_EQUAL_FATAL(rc, 0);
}

void break_path(struct weft_path *path)
{
	weft__link_path_down(path->port->user, path, WEFT_DOWN_BROKEN);
}

struct weft_node_stats stats_of(struct weft_node *node)
{
	struct weft_node_stats stats;

	weft_node_describe(node, &stats);
	return stats;
}

uint64_t driver_copied_bytes(struct weft_worker *worker)
{
	const struct weft__context *context = weft__context_of(worker);
	struct weft_driver_stats stats;
	struct weft_net_stats net_stats;
	struct weft_net_port *net;
	uint64_t bytes = 0;

	for (unsigned int i = 1; i < context->port_count; i++) {
		context->ports[i]->driver->describe(context->ports[i], &stats);
		bytes += stats.copied_bytes;
		net = context->node->rails[i].datagrams ? weft__port_of(context->ports[i])->net : NULL;
		if (net && net->driver->caps & WEFT_NET_REFERS) { /* udp counts the kernel's copy */
			net->driver->describe(net, &net_stats);
			bytes += net_stats.copied_bytes;
		}
	}
	return bytes;
}
