/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What leaves send over their lines to the member: packets, parts of them, and ways. Whatever they say, the network
 * gets packets on ways that are open, from memory that is still lent, and each loan comes home once.
 *
 * The input is frames, each with its meta, a byte that says over which of two lines it comes and whether its data is lent, its
 * length and its bytes; between them, how many packets the network takes, and the ends of lines.
 */
#include "fuzz.h"
#include "member/switch_private.h"
#include "shm/shm.h"

#include <stdlib.h>
#include <weft/errors.h>

#define LINES 2u
#define LOANS 4096u
#define INLINE_MAX 240u
#define ROOM_BYTES 1400u
#define HELD 8u

static const uint8_t *at, *end;
static struct weft_switch sw;
static struct weft_switch_queue queue;
static struct switch_leaf leaves[MEMBER_SLOTS];
static struct weft_path *paths[LINES];
static struct {
	struct weft_path *path;
	void *data;
} loans[LOANS];
static uint32_t loan_count;
static unsigned int open_routes, open_regions;
static struct weft_worker *runner;

static unsigned int take_byte(void)
{
	return at < end ? *at++ : 0;
}

static void take_bytes(void *to, size_t len_bytes)
{
	size_t there = (size_t)(end - at) < len_bytes ? (size_t)(end - at) : len_bytes;

	memset(to, 0, len_bytes);
	memcpy(to, at, there);
	at += there;
}

/* ---- the network ---- */

static int route_open(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out)
{
	if (to->len_bytes > sizeof to->bytes || !(*out = malloc(sizeof **out)))
		return -WEFT_EINVAL;
	**out = (struct weft_net_route){.port = port, .to = *to, .payload_max = ROOM_BYTES};
	open_routes++;
	return 0;
}

static void route_close(struct weft_net_route **route)
{
	free(*route);
	*route = NULL;
	open_routes--;
}

static void read_all(const struct weft_net_piece *piece)
{
	volatile unsigned char sum = 0;

	for (uint32_t i = 0; i < piece->len_bytes; i++)
		sum = (unsigned char)(sum + ((const unsigned char *)piece->data)[i]);
}

/* As a NIC does, it reads a payload late, and lets go of it when it needs the place. */
static void hold(const struct weft_net_piece *piece)
{
	static struct weft_net_piece held[HELD];
	static unsigned int next;
	struct weft_net_piece *place = &held[next++ % HELD];

	if (place->buf) {
		read_all(place);
		weft_buf_put(place->buf);
	}
	*place = *piece;
	if (piece->buf)
		weft_buf_ref(piece->buf);
}

static unsigned int card_tx(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count)
{
	unsigned int taken = at < end ? take_byte() % (count + 1) : count;

	for (unsigned int i = 0; i < taken; i++) {
		const struct weft_net_piece *piece = packets[i].pieces;

		if (packets[i].route->port != port || member_packet_bytes(&packets[i]) > ROOM_BYTES ||
		    piece->len_bytes < WEFT_NET_STEER_BYTES || packets[i].piece_count > 2)
			abort();
		for (unsigned int j = 0; j < packets[i].piece_count; j++)
			read_all(&piece[j]);
		hold(&piece[packets[i].piece_count - 1]);
	}
	return taken;
}

static unsigned int card_rx(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max)
{
	(void)port;
	(void)packets;
	(void)max;
	return 0;
}

static int region_open(struct weft_net *net, const struct weft_driver_region *region)
{
	(void)net;
	(void)region;
	open_regions++;
	return 0;
}

static void region_close(struct weft_net *net, const struct weft_driver_region *region)
{
	(void)net;
	(void)region;
	open_regions--;
}

static const struct weft_net_driver net_driver = {.caps = WEFT_NET_LEAF_MEMORY,
						  .route_open = route_open,
						  .route_close = route_close,
						  .region_open = region_open,
						  .region_close = region_close};
static struct weft_net_port the_card = {.tx = card_tx, .rx = card_rx, .driver = &net_driver};

/* ---- the lines ---- */

static int line_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data,
		     uint32_t len_bytes, unsigned int flags)
{
	(void)path;
	(void)class_;
	(void)meta;
	(void)data;
	(void)flags;
	return len_bytes > INLINE_MAX ? -WEFT_EMSGSIZE : 0;
}

static void end_line(unsigned int i);

/* Read where it lies; freed when it is given back, so that whoever reads it later is caught. */
static void lend(struct weft_rx_frame *frame, uint32_t len_bytes)
{
	void *data = malloc(len_bytes);

	if (!data || loan_count == LOANS)
		exit(1);
	take_bytes(data, len_bytes);
	loans[loan_count].path = frame->path;
	loans[loan_count].data = data;
	frame->loan_data = data;
	frame->loan_len_bytes = len_bytes;
	frame->loan_id = loan_count++;
}

static void release(struct weft_path *path, uint32_t id)
{
	if (id >= loan_count || loans[id].path != path || !loans[id].data)
		abort();
	free(loans[id].data);
	loans[id].data = NULL;
}

static void disconnect(struct weft_path *path)
{
	struct shm_path *whole = WEFT_CONTAINER_OF(path, struct shm_path, base);

	for (uint32_t i = 0; i < loan_count; i++)
		if (loans[i].path == path) {
			free(loans[i].data);
			loans[i].data = NULL;
		}
	(void)weft_work_cancel(runner, &whole->handover.send);
	free(whole);
}

static unsigned int line_rx(struct weft_port *port, struct weft_rx_frame *frames, unsigned int max)
{
	static _Alignas(8) unsigned char bytes[MEMBER_BURST][INLINE_MAX];
	unsigned int count = take_byte() % (max + 1), got = 0;

	(void)port;
	for (; got < count && at < end && loan_count < LOANS; got++) {
		struct weft_rx_frame *frame = &frames[got];
		unsigned int how = take_byte();
		uint32_t len = take_byte();

		*frame = (struct weft_rx_frame){.path = paths[how % LINES], .data = bytes[got]};
		take_bytes(&frame->meta, sizeof frame->meta);
		if (how & 2) {
			lend(frame, how & 4 ? len + 1 : len * 8 + 1);
		} else {
			frame->len_bytes = len < INLINE_MAX ? len : INLINE_MAX;
			take_bytes(bytes[got], frame->len_bytes);
		}
		if ((how & 0xf0) == 0xf0)
			end_line(how % LINES);
	}
	return got;
}

/* Loans lie anywhere in the heap, so a segment is the GiB around one. */
static const struct weft_mapping *mapping_of(struct weft_path *path, const void *loan_data)
{
	static struct weft_mapping mapping = {.len_bytes = (size_t)1 << 30};

	(void)path;
	mapping.base = (const char *)((uintptr_t)loan_data & ~(uintptr_t)(mapping.len_bytes - 1));
	return &mapping;
}

static const struct weft_driver shm_driver = {.disconnect = disconnect, .mapping_of = mapping_of};
static struct weft_port the_port = {
	.send = line_send, .rx = line_rx, .release = release, .inline_max = INLINE_MAX, .driver = &shm_driver};

static void begin_line(unsigned int i)
{
	struct member_ask ask = {.version = MEMBER_VERSION, .port = (uint16_t)(i + 1), .name = "leaf"};
	struct weft_hello hello = {.len_bytes = sizeof ask};
	/* A request for a socket reaches the shm driver's part of the path. */
	struct shm_path *whole = calloc(1, sizeof *whole);
	static struct shm_device device;

	if (!whole)
		exit(1);
	device.opts.runner = runner;
	whole->device = &device;
	shm_handover_init(whole);
	paths[i] = &whole->base;
	paths[i]->port = &the_port;
	paths[i]->peer.incarnation = leaves[1].incarnation;
	memcpy(hello.bytes, &ask, sizeof ask);
	weft__switch_events.path_up(&queue, paths[i], &hello, NULL);
}

/* And another one begins. */
static void end_line(unsigned int i)
{
	weft__switch_events.path_down(&queue, paths[i], WEFT_DOWN_DIED);
	begin_line(i);
}

static void turn(void)
{
	weft__switch_turn(&queue);
	if (weft_work_cancel(runner, &sw.region_work))
		weft__switch_region_work(&sw.region_work, 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft_worker_opts opts;

	weft_worker_opts_init(&opts, sizeof opts);
	if (!runner && weft_worker_open(&opts, &runner) < 0)
		exit(1);
	at = data;
	end = data + len_bytes;
	loan_count = 0;
	sw = (struct weft_switch){
		.opts.driver = &net_driver, .shm = &shm_driver, .leaves = leaves, .queues = &queue, .queue_count = 1};
	sw.opts.runner = runner;
	sw.region_work.run = weft__switch_region_work;
	queue = (struct weft_switch_queue){.sw = &sw, .card = &the_card, .port = &the_port};
	pthread_mutex_init(&sw.lock, NULL);
	weft_list_init(&queue.ended);
	weft_list_init(&queue.draining);
	memset(&leaves[1], 0, sizeof leaves[1]);
	leaves[1].incarnation = 1;
	for (unsigned int i = 0; i < LINES; i++)
		begin_line(i);
	while (at < end) {
		turn();
		if (end - at > 1 && *at == 0xee) { /* between two turns, too, when the network has not taken all */
			end_line(at[1] % LINES);
			at += 2;
		}
	}
	/* Lines end, and with them all that was theirs. */
	for (unsigned int i = 0; i < LINES; i++)
		weft__switch_events.path_down(&queue, paths[i], WEFT_DOWN_CLOSED);
	for (unsigned int i = 0; i < HELD; i++)
		hold(&(struct weft_net_piece){0});
	turn();
	turn();
	if (open_routes || open_regions || queue.loan_count || !weft_list_empty(&queue.draining) ||
	    atomic_load_explicit(&leaves[1].line_count, memory_order_relaxed) ||
	    atomic_load_explicit(&leaves[1].route_count, memory_order_relaxed))
		abort();
	pthread_mutex_destroy(&sw.lock);
	return 0;
}
