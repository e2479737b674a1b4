/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes and the tap of the encryption tests. */
#include "encrypted_nodes.h"

struct encryption_test test;
void (*adjust_opts)(struct weft_node_opts *opts);

static int (*sim_port_open)(struct weft_net *, const struct weft_net_port_opts *, struct weft_net_port **);
static unsigned int (*sim_tx)(struct weft_net_port *, const struct weft_net_tx *, unsigned int);

/* ---- the tap ---- */

void inject(const struct packet *packet)
{
	struct weft_net_tx tx = {.route = packet->route,
				 .pieces = {{.data = packet->bytes, .len_bytes = packet->len_bytes}},
				 .piece_count = 1};

	CU_ASSERT_EQUAL(sim_tx(packet->port, &tx, 1), 1);
}

static unsigned int tap_tx(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		struct packet packet = {.port = port, .route = packets[i].route};
		enum fate fate;

		for (unsigned int j = 0; j < packets[i].piece_count; j++) {
			memcpy(packet.bytes + packet.len_bytes, packets[i].pieces[j].data,
			       packets[i].pieces[j].len_bytes);
			packet.len_bytes += packets[i].pieces[j].len_bytes;
		}
		CU_ASSERT_TRUE(weft__any_header_read(packet.bytes, packet.len_bytes, &packet.header));
		fate = test.tap ? test.tap(&packet) : PASS;
		if (fate == REFUSE)
			return i;
		if (fate == PASS)
			inject(&packet);
	}
	return count;
}

static int tap_port_open(struct weft_net *net, const struct weft_net_port_opts *opts, struct weft_net_port **out)
{
	int rc = sim_port_open(net, opts, out);

	if (rc == 0) {
		sim_tx = (*out)->tx;
		(*out)->tx = tap_tx;
	}
	return rc;
}

bool is_to(const struct packet *packet, const char *host)
{
	return strcmp((const char *)packet->route->to.bytes, host) == 0;
}

/* ---- nodes ---- */

void write_keys(const struct end *end, const char *digits)
{
	FILE *file = fopen(end->key_file, "w");

	CU_ASSERT_PTR_NOT_NULL_FATAL(file);
	for (; *digits; digits++)
		(void)fprintf(file, "0123456789abcdeffedcba987654321002468ace13579bdfeca86420fdb9753%c\n", *digits);
	OK(fclose(file));
}

static void on_message(struct weft_rx *rx, void *user)
{
	const unsigned char *bytes = rx->data;

	(void)user;
	test.wrong += memcmp(bytes, &test.got, sizeof test.got) != 0 || bytes[rx->len_bytes - 1] != FILLER;
	test.got++;
	OK(weft_rx_auth(rx, &test.auth, sizeof test.auth));
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	(void)cause;
	(void)user;
	test.lost += event == WEFT_SENDER_LOST;
}

void end_close(struct end *end)
{
	if (end->node)
		OK(unlink(end->key_file));
	weft_node_close(&end->node);
}

void end_open(struct end *end, const char *name, const char *keys, const char *listen)
{
	struct weft_node_opts opts;

	strcpy(end->key_file, "/tmp/weft-key-XXXXXX");
	OK(close(mkstemp(end->key_file)));
	write_keys(end, keys);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.key_file = end->key_file;
	opts.listen = listen;
	opts.links_max = 1024;
	if (adjust_opts)
		adjust_opts(&opts);
	OK(weft_simulation_node_open(test.simulation, &opts, &end->node));
	OK(weft_channel_open(end->node, "test", NULL, &end->channel));
	weft_channel_handle(end->channel, on_message, NULL);
}

struct weft_sender *sender_open(const struct end *from, const char *to, const char *addresses)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_event, .addresses = addresses};
	struct weft_sender *sender = NULL;

	OK(weft_sender_open(weft_node_worker(from->node, 0), from->channel, to, &opts, &sender));
	return sender;
}

void pass(uint64_t span_ns)
{
	weft_simulation_run(test.simulation, weft_clock_now(test.clock) + span_ns, NULL, NULL);
}

void begin(uint32_t payload_max, double faults, enum fate (*tap)(struct packet *))
{
	struct weft_net_driver *driver;
	struct weft_sim_opts opts;

	memset(&test, 0, sizeof test);
	test.tap = tap;
	weft_sim_opts_init(&opts, sizeof opts);
	OK(weft_clock_virtual_open(0, &test.clock));
	opts.clock = test.clock;
	opts.seed = suite_seed();
	opts.link.payload_max = payload_max;
	opts.link.loss = opts.link.duplicate = opts.link.corrupt = opts.link.reorder = faults;
	opts.link.reorder_ns = 50000;
	OK(weft_simulation_open(&opts, &test.simulation));
	driver = (struct weft_net_driver *)(uintptr_t)weft_sim_driver(weft_simulation_network(test.simulation));
	sim_port_open = driver->port_open;
	driver->port_open = tap_port_open;
	end_open(&test.a, "a", "1", NULL);
	end_open(&test.b, "b", "1", "sim:b2");
	test.sender = sender_open(&test.a, "b", NULL);
	OK(weft_sender_wait(test.sender, WEFT_NEVER));
}

void finish(void)
{
	test.tap = NULL;
	end_close(&test.a);
	end_close(&test.b);
	end_close(&test.c);
	weft_simulation_close(&test.simulation);
	weft_clock_virtual_close(&test.clock);
}

static bool has_all(void *user)
{
	(void)user;
	return test.got == test.sent;
}

void carry(size_t len_bytes, unsigned int count)
{
	static unsigned char data[300000];

	memset(data, FILLER, len_bytes);
	for (uint64_t end = test.sent + count; test.sent < end && !test.lost;) {
		memcpy(data, &test.sent, sizeof test.sent);
		if (weft_send(test.sender, data, len_bytes) == 0)
			test.sent++;
		else
			pass(MS);
	}
	CU_ASSERT_TRUE(weft_simulation_run(test.simulation, weft_clock_now(test.clock) + 9000 * MS, has_all, NULL));
	CU_ASSERT_EQUAL(test.wrong + test.lost, 0);
}

struct weft__path_port *port_of(const struct end *end)
{
	return weft__port_of(weft__core_of(end->node)->contexts[0]->ports[0]);
}

struct weft__path *path_of(const struct end *end)
{
	CU_ASSERT_FALSE_FATAL(weft_list_empty(&port_of(end)->paths));
	return WEFT_CONTAINER_OF(port_of(end)->paths.next, struct weft__path, in_port);
}
