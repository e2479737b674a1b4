/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that packets are received into a segment and sent from the arena, and that each buffer comes home, none too early. Over
 * the cards of WEFT_TEST_CARDS; else over memif, which is made to keep what it has sent as cards do. Both nets have one arena, and
 * their time passes only where a case says so.
 */
#define ALLOW_EXPERIMENTAL_API /* rte_dev_dma_map, in 22.11 */

#include "node.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <dlfcn.h>
#include <rte_ethdev.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LONG 1401u
#define HEAD 24u
#define BURST 16u
#define KEPT 256u
#define QUEUE_MOST 1088u /* packets after which any of these devices has let go */
#define MS UINT64_C(1000000)

static struct side {
	struct node node;
	struct weft_net_route *route; /* to the other */
	struct side *other;
	struct rte_mbuf *kept[KEPT];
	unsigned int kept_count;
	const struct rte_eth_rxtx_callback *callback;
} sides[2] = {{.other = &sides[1]}, {.other = &sides[0]}};

static const char *cards;
static const struct weft_segment *segment;
static bool full, down, unmappable;
static unsigned int offered;
static uint32_t number;

/* ---- devices that do as they are told. The module finds these functions before DPDK's ---- */

#define DPDKS(function) ((__typeof__(&(function)))dlsym(RTLD_NEXT, #function))

WEFT_API int rte_eth_link_get_nowait(uint16_t port_id, struct rte_eth_link *link)
{
	return down ? -EIO : DPDKS(rte_eth_link_get_nowait)(port_id, link);
}

WEFT_API int rte_dev_dma_map(struct rte_device *dev, void *addr, uint64_t iova, size_t len)
{
	return unmappable ? -1 : DPDKS(rte_dev_dma_map)(dev, addr, iova, len);
}

static uint16_t on_tx(uint16_t id, uint16_t queue, struct rte_mbuf **mbufs, uint16_t count, void *user)
{
	struct side *side = user;

	(void)id;
	(void)queue;
	offered += count;
	if (full)
		return 0;
	for (uint16_t i = 0; !cards && i < count; i++) {
		struct rte_mbuf **place = &side->kept[side->kept_count++ % KEPT];

		rte_pktmbuf_free(*place);
		rte_pktmbuf_refcnt_update(mbufs[i], 1);
		*place = mbufs[i];
	}
	return count;
}

/* ---- the fixture ---- */

static void pass(uint64_t ns)
{
	weft_clock_virtual_set(node_clock, weft_clock_now(node_clock) + ns);
	for (struct side *side = sides; side < sides + 2; side++)
		if (side->node.net)
			(void)weft_worker_renew_now(side->node.worker);
	nodes_turn();
}

/* Time passes no faster than the real one, by which devices go. */
#define IN_TIME(condition) PATIENCE_UNTIL((usleep(1000), pass(MS)), condition)

static uint32_t out(void)
{
	return weft_pool_out_count(node_pool);
}

/* Whether a packet from a buffer was taken. The sender lets go of that at once, and scribbles on the next that he gets. */
static bool send_piece(struct side *side, uint32_t head_bytes, uint32_t len_bytes)
{
	struct weft_net_tx packet = {.route = side->route, .piece_count = 2};
	struct weft_buf *buf;
	bool taken;

	CU_ASSERT_EQUAL_FATAL(weft_pool_get(node_pool, LONG, &buf), 0);
	node_packet((unsigned char *)buf->data, len_bytes, 1, number + 1);
	packet.pieces[0] = (struct weft_net_piece){buf->data, head_bytes, buf};
	packet.pieces[1] = (struct weft_net_piece){buf->data + head_bytes, len_bytes - head_bytes, buf};
	taken = side->route->port->tx(side->route->port, &packet, 1) == 1;
	number += taken;
	memset(buf->data, 0, head_bytes);
	weft_buf_put(buf);
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(node_pool, LONG, &buf), 0);
	memset(buf->data, 0, LONG);
	weft_buf_put(buf);
	return taken;
}

/* Until so many have arrived; how many of them weft has copied. */
static uint64_t carry(struct side *side, unsigned int count, uint32_t head_bytes, uint32_t len_bytes)
{
	const struct node_port *from = &side->node.ports[0], *to = &side->other->node.ports[0];
	uint64_t copies = 0, before = 0, got = to->got;

	for (unsigned int i = 1; i <= count; i++) {
		CU_ASSERT_TRUE_FATAL(
			NODES_UNTIL((before = node_stats(from).copies, send_piece(side, head_bytes, len_bytes))));
		copies += node_stats(from).copies - before - !cards; /* memif makes one itself */
		if (i % BURST == 0 || i == count)
			CU_ASSERT_TRUE_FATAL(NODES_UNTIL(to->last == number));
	}
	CU_ASSERT_EQUAL(to->got, got + count);
	CU_ASSERT_EQUAL(to->wrong, 0);
	return copies;
}

static bool are_up(void)
{
	struct rte_eth_link link;

	for (uint16_t id = 0; id < 2; id++)
		if (rte_eth_link_get_nowait(id, &link) != 0 || !link.link_status)
			return false;
	return true;
}

/* Until packets pass both ways, and none is under way. */
static void meet(void)
{
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL(usleep(1000), are_up()));
	for (struct side *side = sides; side < sides + 2; side++) {
		const struct node_port *to = &side->other->node.ports[0];

		number++;
		CU_ASSERT_TRUE_FATAL(IN_TIME(to->last == number || (node_send(side->route, 1, number, 100), false)));
		number++;
		CU_ASSERT_TRUE_FATAL(NODES_UNTIL(node_send(side->route, 1, number, 100)));
		CU_ASSERT_TRUE_FATAL(NODES_UNTIL(to->last == number));
	}
}

static void open_both(void)
{
	for (struct side *side = sides; side < sides + 2; side++) {
		node_open(&side->node, 2, (unsigned int[]){1, 2});
		side->callback = rte_eth_add_tx_callback((uint16_t)(side - sides), 0, on_tx, side);
		CU_ASSERT_PTR_NOT_NULL_FATAL(side->callback);
	}
	for (struct side *side = sides; side < sides + 2; side++)
		side->route = node_route(&side->node.ports[0], &side->other->node);
	meet();
}

static void close_both(void)
{
	full = down = unmappable = false;
	for (struct side *side = sides; side < sides + 2; side++) {
		if (!side->node.net)
			continue;
		rte_eth_remove_tx_callback((uint16_t)(side - sides), 0, side->callback);
		rte_pktmbuf_free_bulk(side->kept, KEPT);
		memset(side->kept, 0, sizeof side->kept);
		node_driver->route_close(&side->route);
		node_close(&side->node);
	}
}

/* The runners look at their lines once. */
static void let_runners_look(void)
{
	pass(110 * MS);
	for (unsigned int i = 0; i < 64; i++)
		nodes_turn();
}

static void all_come_home(void)
{
	let_runners_look();
	CU_ASSERT_TRUE_FATAL(IN_TIME(out() == 0));
}

/* Nets that attach, and have no buffer. They stay from case to case, since cards take their time. */
static void begin(void)
{
	if (!sides[0].node.net) {
		open_both();
		/* No worker maps. */
		for (struct side *side = sides; side < sides + 2; side++)
			CU_ASSERT_EQUAL(carry(side, 3, HEAD, LONG), cards ? 3 : 0);
	}
	all_come_home();
}

/* Both devices have buffers: they let go of none before many more packets have followed. */
static void leave_some(void)
{
	for (struct side *side = sides; side < sides + 2; side++)
		CU_ASSERT_EQUAL(carry(side, 4, HEAD, LONG), 0);
	CU_ASSERT_TRUE(out() >= 2);
}

static bool says(const struct side *side, const char *words)
{
	const char *text;

	for (unsigned int i = 0; (text = node_driver->degraded(side->node.net, i)); i++)
		if (strstr(text, words))
			return true;
	return false;
}

/* ---- cases ---- */

static void is_in_a_private_segment(struct node_port *port, const struct weft_net_rx *packet, uint32_t its_number)
{
	FILE *maps = fopen("/proc/self/maps", "re");
	unsigned long from, to, at = (uintptr_t)packet->data;
	char line[512];
	bool found = false;

	(void)its_number;
	CU_ASSERT_PTR_NOT_NULL_FATAL(maps);
	while (fgets(line, sizeof line, maps))
		found |= sscanf(line, "%lx-%lx", &from, &to) == 2 && from <= at && at < to &&
			 strstr(line, "memfd:weft ");
	fclose(maps);
	CU_ASSERT_TRUE(found);
	CU_ASSERT_TRUE(at - (uintptr_t)segment->base >= segment->len_bytes);
	port->on_packet = NULL;
}

static void packets_come_into_a_segment_that_nobody_is_lent(void)
{
	struct weft_arena_stats stats;

	begin();
	for (struct side *side = sides; side < sides + 2; side++) {
		side->other->node.ports[0].on_packet = is_in_a_private_segment;
		carry(side, 1, HEAD, 100);
		CU_ASSERT_FALSE(says(side, "are copied"));
	}
	weft_arena_describe(node_arena, &stats);
	CU_ASSERT_EQUAL(stats.segment_count, 1);
}

static void long_pieces_are_not_copied_and_others_are(void)
{
	begin();
	for (struct side *side = sides; side < sides + 2; side++) {
		uint64_t before = node_stats(&side->node.ports[0]).copied_bytes;

		CU_ASSERT_EQUAL(carry(side, 1, HEAD, LONG), 0);
		CU_ASSERT_TRUE(node_stats(&side->node.ports[0]).copied_bytes - before >= HEAD + (cards ? 0 : LONG));
		CU_ASSERT_EQUAL(carry(side, 2200, HEAD, LONG), 0); /* once round all rings */
		CU_ASSERT_EQUAL(carry(side, 5, HEAD, 300), 5);
		CU_ASSERT_EQUAL(carry(side, 5, HEAD + 1, LONG), 5);
	}
}

static void a_burst_from_one_buffer_holds_it_until_the_last_has_gone(void)
{
	enum { COUNT = 40, HEADS = 48 };
	const struct node_port *to = &sides[1].node.ports[0];
	struct weft_net_port *port;
	struct weft_net_tx packets[COUNT];
	struct weft_buf *buf;
	uint64_t got;

	begin();
	port = sides[0].route->port;
	got = to->got;
	CU_ASSERT_EQUAL_FATAL(weft_pool_get(node_pool, (size_t)COUNT * LONG, &buf), 0);
	for (size_t i = 0; i < COUNT; i++) {
		uint32_t len_bytes = LONG - (i == 5);
		unsigned char *bytes = node_packet((unsigned char *)buf->data + i * LONG, len_bytes, 1, ++number);

		packets[i] = (struct weft_net_tx){.route = sides[0].route, .piece_count = 2};
		packets[i].pieces[0] = (struct weft_net_piece){bytes, HEADS, NULL};
		packets[i].pieces[1] = (struct weft_net_piece){bytes + HEADS, len_bytes - HEADS, buf};
	}
	CU_ASSERT_EQUAL(port->tx(port, packets, COUNT), COUNT);
	CU_ASSERT_TRUE(buf->refs > 1 && buf->refs < COUNT / 4);
	weft_buf_put(buf);
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(to->got == got + COUNT));
	CU_ASSERT_TRUE(!to->wrong && out() == 1);
	all_come_home();
}

static void an_idle_device_gives_all_back_and_is_then_left_alone(void)
{
	uint64_t dropped;

	begin();
	leave_some();
	dropped = node_stats(&sides[0].node.ports[0]).rx_dropped;
	all_come_home();
	for (struct side *side = sides; side < sides + 2; side++)
		CU_ASSERT_FALSE(side->node.ports[0].port->reap_due);
	offered = 0;
	let_runners_look();
	CU_ASSERT_TRUE(offered < BURST); /* hosts may still answer each other */
	CU_ASSERT_EQUAL(node_stats(&sides[0].node.ports[0]).rx_dropped, dropped);
}

static void a_device_is_urged_early_only_when_memory_is_short(void)
{
	struct weft_buf *buf;

	begin();
	leave_some();
	offered = 0;
	pass(2 * MS);
	CU_ASSERT_TRUE(offered < BURST);
	CU_ASSERT_EQUAL(weft_pool_get(node_pool, segment->len_bytes, &buf), -WEFT_EAGAIN);
	pass(MS);
	CU_ASSERT_TRUE(offered >= BURST);
}

static void what_another_port_pushes_out_is_put_by_its_owner(void)
{
	struct node *node = &sides[0].node;
	struct weft_net_route *route;
	uint32_t held;

	begin();
	carry(&sides[0], 4, HEAD, LONG);
	held = out();
	route = node_route(&node->ports[1], &sides[1].node);
	node->ports[0].deaf = true;
	for (unsigned int i = 0; i < QUEUE_MOST; i++) {
		CU_ASSERT_TRUE_FATAL(NODES_UNTIL(node_send(route, 2, i, 100)));
		if (i % BURST == BURST - 1)
			CU_ASSERT_TRUE_FATAL(NODES_UNTIL(sides[1].node.ports[1].last == i));
	}
	CU_ASSERT_EQUAL(out(), held);
	node->ports[0].deaf = false;
	nodes_turn();
	CU_ASSERT_EQUAL(out(), 0);
	node_driver->route_close(&route);
}

static void what_a_full_device_refuses_holds_nothing(void)
{
	uint32_t held;

	begin();
	leave_some();
	held = out();
	full = true;
	for (unsigned int i = 0; i < 100; i++)
		CU_ASSERT_FALSE(send_piece(&sides[0], HEAD, LONG));
	nodes_turn();
	CU_ASSERT_EQUAL(out(), held);
	full = false;
}

static void a_port_closes_while_its_device_hangs_and_the_next_goes_on(void)
{
	begin();
	leave_some();
	full = true;
	for (struct side *side = sides; side < sides + 2; side++) {
		node_driver->route_close(&side->route);
		node_port_close(&side->node.ports[0]);
		side->node.port_count = 0;
		side->route = node_route(node_port(&side->node, 1), &side->other->node);
		side->node.port_count = 2;
	}
	CU_ASSERT_EQUAL(out(), 0);
	full = false;
	leave_some();
	all_come_home();
}

static void nets_that_close_keep_no_buffer(void)
{
	begin();
	leave_some();
	close_both();
	CU_ASSERT_EQUAL(out(), 0);
	CU_ASSERT_PTR_NULL(rte_mem_virt2memseg_list(segment->base));
}

static void without_segments_all_is_copied_and_that_is_said(void)
{
	close_both();
	unmappable = true;
	setenv("WEFT_DPDK_SEGMENTS", cards ? "" : "no", 1);
	open_both();
	unsetenv("WEFT_DPDK_SEGMENTS");
	for (struct side *side = sides; side < sides + 2; side++) {
		CU_ASSERT_TRUE(says(side, cards ? "no segment can be mapped" : "WEFT_DPDK_SEGMENTS is no"));
		CU_ASSERT_EQUAL(carry(side, 5, HEAD, LONG), 5);
	}
	CU_ASSERT_EQUAL(out(), 0);
	close_both();
}

static void a_card_without_a_link_gives_all_back_and_works_again(void)
{
	begin();
	leave_some();
	full = down = true;
	CU_ASSERT_TRUE(PATIENCE_UNTIL(let_runners_look(), out() == 0));
	full = down = false;
	meet();
	let_runners_look();
	leave_some();
}

static bool open_memory(void)
{
	struct weft_arena_opts arena;
	struct weft_pool_opts pool;

	weft_arena_opts_init(&arena, sizeof arena);
	weft_pool_opts_init(&pool, sizeof pool);
	arena.pages = WEFT_PAGES_SMALL;
	return weft_arena_open(&arena, &node_arena) == 0 && weft_arena_grow(node_arena, 7u << 20, &segment) == 0 &&
	       weft_pool_open(&pool, &node_pool) == 0 && weft_pool_adopt(node_pool, segment) == 0;
}

int main(int argc, char **argv)
{
	/* The first is for cards only. */
	static const struct suite_case cases[] = {
		SUITE_CASE(a_card_without_a_link_gives_all_back_and_works_again),
		SUITE_CASE(packets_come_into_a_segment_that_nobody_is_lent),
		SUITE_CASE(long_pieces_are_not_copied_and_others_are),
		SUITE_CASE(a_burst_from_one_buffer_holds_it_until_the_last_has_gone),
		SUITE_CASE(an_idle_device_gives_all_back_and_is_then_left_alone),
		SUITE_CASE(a_device_is_urged_early_only_when_memory_is_short),
		SUITE_CASE(what_another_port_pushes_out_is_put_by_its_owner),
		SUITE_CASE(what_a_full_device_refuses_holds_nothing),
		SUITE_CASE(a_port_closes_while_its_device_hangs_and_the_next_goes_on),
		SUITE_CASE(nets_that_close_keep_no_buffer),
		SUITE_CASE(without_segments_all_is_copied_and_that_is_said),
	};
	char directory[] = "/tmp/weft-attach-XXXXXX", memif[256];
	int status;

	cards = getenv("WEFT_TEST_CARDS");
	if (!node_use("dpdk4") || !open_memory() || weft_clock_virtual_open(1000 * MS, &node_clock) < 0 ||
	    !mkdtemp(directory))
		return 2;
	/* One socket by two names, since DPDK allows each name one role. */
	snprintf(memif, sizeof memif,
		 "10.9.0.1=net_memif0,role=server,socket=%s/s,socket-abstract=no;"
		 "10.9.0.2=net_memif1,role=client,socket=%s/./s,socket-abstract=no",
		 directory, directory);
	setenv("WEFT_DPDK_DEVICE", cards ? cards : memif, 1);
	setenv("WEFT_DPDK_QUEUES", "1", 1);
	setenv("WEFT_DPDK_FILLER_PERCENT", "100", 1);
	if (!cards) /* other tests take them, too */
		setenv("WEFT_DPDK_HUGE_PAGES", "no", 1);
	status = suite_main("pieces attached", cases + !cards, (unsigned int)SUITE_COUNT(cases) - !cards, argc, argv);
	close_both();
	rmdir(directory);
	return status;
}
