/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Four overlay members whose frames the input delivers, corrupts, drops or invents, between ticks and commands. Corrupting
 * real frames reaches the code behind the checks of ids and sequence numbers, in all three protocols.
 */
#include "fuzz.h"
#include "overlay/overlay.h"

#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/log.h>

#define MEMBERS 4
#define FRAMES_MAX 256
#define STEPS_MAX 400

struct fuzz_member {
	struct weft__overlay overlay;
	const char *name;
	bool is_blocked;
	unsigned int counts[WEFT_OVERLAY_LEFT + 1];
};

struct fuzz_frame {
	struct fuzz_member *from, *to;
	uint8_t *bytes; /* an allocation of its own, so that the sanitizer sees an overrun */
	size_t len_bytes;
};

static const char *const names[MEMBERS] = {"a", "b", "c", "d"};
static const char *const topologies[] = {"hyparview", "mesh", "client-server:b", "static:a+b,b+c,c+d"};
static struct fuzz_member members[MEMBERS];
static struct fuzz_frame frames[FRAMES_MAX];
static unsigned int head, tail;
static uint64_t now_ns, boots;

static int send_frame(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
		      unsigned int iov_count)
{
	struct fuzz_frame frame = {.from = user};
	struct weft_overlay_member located;

	(void)class;
	if (frame.from->is_blocked || tail - head == FRAMES_MAX)
		return -WEFT_EAGAIN;
	if (weft__overlay_locate(&frame.from->overlay, to, &located))
		WEFT_ASSERT(weft_overlay_id(located.name) == to && strlen(located.addresses) <= UINT8_MAX);
	for (unsigned int i = 0; i < MEMBERS; i++)
		if (members[i].overlay.context.id == to)
			frame.to = &members[i];
	if (!frame.to)
		return 0;
	for (unsigned int i = 0; i < iov_count; frame.len_bytes += iov[i++].iov_len) {
		frame.bytes = realloc(frame.bytes, frame.len_bytes + iov[i].iov_len);
		WEFT_ASSERT(frame.bytes != NULL);
		memcpy(frame.bytes + frame.len_bytes, iov[i].iov_base, iov[i].iov_len);
	}
	frames[tail++ % FRAMES_MAX] = frame;
	return 0;
}

static void check_member(const struct weft_overlay_member *member, void *user)
{
	WEFT_ASSERT(weft_overlay_id(member->name) == member->id && member->reason <= WEFT_OVERLAY_EXPIRED);
	WEFT_ASSERT(member->state <= (member->is_neighbour ? WEFT_OVERLAY_SUSPECT : WEFT_OVERLAY_LEFT));
	((struct fuzz_member *)user)->counts[member->state]++;
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	static uint8_t copy[WEFT_OVERLAY_MESSAGE_MAX];

	(void)user;
	WEFT_ASSERT(message->service < WEFT_OVERLAY_SERVICES && message->len_bytes <= sizeof copy);
	if (message->len_bytes)
		memcpy(copy, message->data, message->len_bytes);
}

static void on_route(const struct weft_overlay_route *route, void *user)
{
	(void)user;
	WEFT_ASSERT(route->hop_count <= WEFT_OVERLAY_HOPS_MAX);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	(void)member;
	(void)user;
	WEFT_ASSERT(count > 0);
}

static void on_writable(void *user)
{
	(void)user;
}

static void start(unsigned int index, const char *topology)
{
	const struct weft__overlay_opts opts = {
		.cluster = "fuzz",
		.boot_id = boots,
		.seed = boots,
		.now_ns = now_ns,
		.membership = {.name = names[index],
			       .addresses = "net:1",
			       .zone = "z",
			       .topology = topology,
			       .has_link_state = true},
		.io = {.send = send_frame,
		       .on_member = check_member,
		       .on_message = on_message,
		       .on_route = on_route,
		       .on_undelivered = on_undelivered,
		       .on_writable = on_writable,
		       .user = &members[index]},
	};

	boots++;
	members[index].name = names[index];
	members[index].is_blocked = false;
	WEFT_ASSERT(weft__overlay_init(&members[index].overlay, &opts) == 0);
}

static void advance(uint64_t duration_ns)
{
	now_ns += duration_ns;
	for (struct fuzz_member *member = members; member < members + MEMBERS; member++) {
		member->overlay.context.now_ns = now_ns;
		if (member->overlay.context.deadline_ns <= now_ns)
			weft__overlay_tick(&member->overlay);
	}
}

/* Overwrites change_bytes of the oldest frame at offset, or with none cuts it off there. */
static void deliver(size_t offset, const void *change, size_t change_bytes)
{
	struct fuzz_frame frame = frames[head++ % FRAMES_MAX];

	if (offset < frame.len_bytes && !change_bytes) {
		frame.len_bytes = offset;
		frame.bytes = realloc(frame.bytes, offset ? offset : 1);
	} else if (offset < frame.len_bytes && change_bytes <= frame.len_bytes - offset) {
		memcpy(frame.bytes + offset, change, change_bytes);
	}
	weft__overlay_receive(&frame.to->overlay, frame.from->name, frame.bytes, frame.len_bytes);
	free(frame.bytes);
}

static void settle(unsigned int count)
{
	for (; count && head != tail; count--) {
		deliver(SIZE_MAX, NULL, 0);
		advance(10000);
	}
}

static void invent(struct fuzz_member *from, struct fuzz_member *to, unsigned int type, struct weft__decoder *in)
{
	size_t len_bytes = weft__decode_uint(in, 1);
	const void *body = weft__decode_bytes(in, len_bytes);

	if (body && from != to)
		weft__overlay_emit(&from->overlay.context, to->overlay.context.id, OVERLAY_CONTROL, type, NULL, body,
				   len_bytes);
}

static void command(unsigned int index, uint64_t other, unsigned int value)
{
	static const uint8_t payload[256];
	struct weft__overlay *overlay = &members[index].overlay;

	if (value < 96) {
		weft__broadcast_send(overlay->broadcast, 8, payload, value);
	} else if (value < 192 && value % 2) {
		weft__router_send_control(overlay->router, other, 8, payload, value);
	} else if (value < 192) {
		weft__router_send(overlay->router, other, 8, payload, value);
	} else if (value < 224) {
		weft__router_ping(overlay->router, other, value);
	} else if (value < 240) {
		weft__membership_switch(overlay->membership, topologies[value % 4], 0);
	} else if (value < 248) {
		weft__overlay_leave(overlay);
	} else {
		weft__overlay_fini(overlay);
		start(index, NULL);
		weft__membership_join(overlay->membership, names[value % MEMBERS], "net:1");
	}
}

static void step(struct weft__decoder *in)
{
	unsigned int code = (unsigned int)weft__decode_uint(in, 1), value = (unsigned int)weft__decode_uint(in, 1);
	struct fuzz_member *member = &members[code >> 4 & 3], *other = &members[code >> 6];
	uint64_t other_id = other->overlay.context.id;
	const void *change;

	code &= 15;
	if (code < 3) {
		settle(value);
	} else if (code < 5) {
		advance(value < 255 ? value * OVERLAY_MS << (code == 4 ? 6 : 0) : 200000 * OVERLAY_MS);
	} else if (code < 9) {
		size_t change_bytes = (size_t[]){0, 1, 4, 8}[code - 5];

		change = weft__decode_bytes(in, change_bytes);
		if (change && head != tail)
			deliver(value, change, change_bytes);
	} else if (code == 9 && head != tail) {
		deliver(0, NULL, 0);
	} else if (code == 10) {
		invent(member, other, value, in);
	} else if (code == 11 && member != other) {
		weft__overlay_link_down(&member->overlay, other_id);
	} else if (code == 12 && member != other) {
		member->is_blocked = value & 1;
		weft__overlay_writable(&member->overlay, other_id);
	} else {
		command((unsigned int)(member - members), other_id, value);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft__decoder in = {data, len_bytes, false};
	const char *topology = topologies[weft__decode_uint(&in, 1) % 4];

	weft_log_set_sink(NULL, WEFT_LOG_ERROR, NULL);
	now_ns = 1000000 * OVERLAY_MS;
	boots = 1;
	for (unsigned int i = 0; i < MEMBERS; i++)
		start(i, topology);
	for (unsigned int i = 1; i < MEMBERS; i++)
		weft__membership_join(members[i].overlay.membership, names[i - 1], "net:1");
	for (unsigned int i = 0; i < STEPS_MAX && in.left_bytes && !in.failed; i++)
		step(&in);
	while (head != tail)
		free(frames[head++ % FRAMES_MAX].bytes);
	for (struct fuzz_member *member = members; member < members + MEMBERS; member++) {
		memset(member->counts, 0, sizeof member->counts);
		weft__membership_each(member->overlay.membership, check_member, member);
		for (unsigned int state = 0; state <= WEFT_OVERLAY_LEFT; state++)
			WEFT_ASSERT(member->counts[state] == weft__membership_count(member->overlay.membership, state));
		weft__overlay_fini(&member->overlay);
	}
	return 0;
}
