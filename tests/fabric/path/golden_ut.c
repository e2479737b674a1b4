/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packets in golden/ were made from docs/internals/wire.md, not by this code. They are what other machines run: if one does not fit
 * any more, the version has to change.
 */
#include "path/device.h"
#include "path/fragment.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define PATH UINT64_C(0x123456789abcdef0)
#define OTHER_PATH UINT64_C(0x0fedcba987654321)
#define INCARNATION UINT64_C(0x0102030405060708)
#define META UINT64_C(0x1122334455667788)
#define HELLO_HEAD "\3\0\0\0\0\0\0\0\3\0\0\377\0\0\0\0\0\0\0\0"
#define COOKIE_AT 56

struct packet {
	_Alignas(8) unsigned char bytes[WEFT__CONNECT_BYTES];
	uint32_t len_bytes;
};

static struct packet golden(const char *name)
{
	struct packet packet = {0};
	char path[512], digits[3];
	FILE *file;

	snprintf(path, sizeof path, "%s/%s.hex", WEFT_TEST_GOLDEN, name);
	file = fopen(path, "re");
	CU_ASSERT_PTR_NOT_NULL_FATAL(file);
	while (packet.len_bytes < sizeof packet.bytes && fscanf(file, "%2s", digits) == 1)
		packet.bytes[packet.len_bytes++] = (unsigned char)strtoul(digits, NULL, 16);
	fclose(file);
	return packet;
}

static bool is_golden(const struct packet *packet, const char *name)
{
	struct packet frozen = golden(name);

	return packet->len_bytes == frozen.len_bytes && memcmp(packet->bytes, frozen.bytes, frozen.len_bytes) == 0;
}

static void seal(struct packet *packet)
{
	memset(packet->bytes + 4, 0, 4);
	weft__stateless_seal(packet->bytes, packet->len_bytes);
}

/* ---- written and read ---- */

static void greetings_are_written_and_read_as_they_were(void)
{
	static const char *const names[] = {"knock", "cookie", "accept", "refuse"};
	static const struct weft__handshake greetings[] = {
		{.form = WEFT__FORM_CONNECT,
		 .from_path = PATH,
		 .incarnation = INCARNATION,
		 .steer = 1,
		 .hello = {26, HELLO_HEAD "\3old"},
		 .wanted = "inbox"},
		{.form = WEFT__FORM_COOKIE,
		 .to_path = PATH,
		 .has_cookie = true,
		 .cookie = {'0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'a', 'b', 'c', 'd', 'e', 'f'}},
		{.form = WEFT__FORM_ACCEPT,
		 .to_path = PATH,
		 .from_path = OTHER_PATH,
		 .incarnation = INCARNATION,
		 .steer = 2,
		 .hello = {28, HELLO_HEAD "\5inbox"}},
		{.form = WEFT__FORM_REFUSE, .to_path = PATH, .code = WEFT_EVERSION},
	};

	for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
		struct weft__handshake read;
		struct packet packet;

		packet.len_bytes = weft__handshake_write(&greetings[i], 0, packet.bytes);
		CU_ASSERT_TRUE(is_golden(&packet, names[i]));
		CU_ASSERT_EQUAL_FATAL(weft__handshake_read(packet.bytes, packet.len_bytes, &read), 0);
		packet.len_bytes = weft__handshake_write(&read, 0, packet.bytes);
		CU_ASSERT_TRUE(is_golden(&packet, names[i]));
	}
}

/* Gives the length of its head. */
static uint32_t write_head(unsigned char *to, const struct weft__frame *f, const struct weft__ack *ack)
{
	switch (f->kind) {
	case WEFT__FRAME_MESSAGE:
		weft__message_write(to, f->class_, f->stream, f->sequence, f->meta, f->len_bytes);
		return WEFT__MESSAGE_HEADER;
	case WEFT__FRAME_LARGE:
		weft__large_write(to, f->class_, f->stream, f->sequence, f->meta, f->total_bytes, f->len_bytes,
				  f->wants);
		return WEFT__LARGE_HEADER;
	case WEFT__FRAME_CHUNK:
		weft__chunk_write(to, f->stream, f->sequence, f->total_bytes, f->offset_bytes, f->len_bytes, f->wants);
		return WEFT__CHUNK_HEADER;
	case WEFT__FRAME_GRANT:
		weft__grant_write(to, f->stream, f->sequence, f->offset_bytes);
		return WEFT__GRANT_BYTES;
	case WEFT__FRAME_ACK:
		return weft__ack_write(to, WEFT__ACK_MAX, ack);
	case WEFT__FRAME_ALLOW:
		weft__allow_write(to, f->sequence, f->offset_bytes);
		return WEFT__ALLOW_BYTES;
	case WEFT__FRAME_CREDIT:
		weft__credit_write(to, f->sequence, (uint32_t)f->offset_bytes, f->message_limit, f->wants);
		return WEFT__ALLOW_BYTES;
	case WEFT__FRAME_SUBFLOWS:
	case WEFT__FRAME_SPLIT:
	case WEFT__FRAME_COMPLETE:
		weft__stripe_frame_write(to, f->kind, f->stream, f->sequence, f->offset_bytes);
		return WEFT__GRANT_BYTES;
	default:
		weft__plain_write(to, f->kind, f->sequence);
		return WEFT__FRAME_HEADER;
	}
}

static bool frame_is_golden(const struct weft__frame *frame, const struct weft__ack *ack, const char *name)
{
	struct weft__packet_header head = {.steer = 3, .path = PATH, .number = 9};
	struct packet packet = {.len_bytes = WEFT__PACKET_HEADER};

	weft__packet_header_write(&head, packet.bytes);
	packet.len_bytes += write_head(packet.bytes + WEFT__PACKET_HEADER, frame, ack);
	if (frame->data && frame->kind != WEFT__FRAME_ACK) {
		memcpy(packet.bytes + packet.len_bytes, frame->data, frame->len_bytes);
		packet.len_bytes += weft__frame_padded(frame->len_bytes);
	}
	seal(&packet);
	return is_golden(&packet, name);
}

#define WITH_DATA .stream = 7, .sequence = 42, .len_bytes = 5, .data = (const unsigned char *)"hello"

static void frames_are_written_and_read_as_they_were(void)
{
	static const char *const names[] = {"ping",     "message", "large",    "chunk",      "grant",
					    "ack",      "close",   "allow",    "credit",     "return",
					    "subflows", "split",   "complete", "reply-grant"};
	static const struct weft__frame frames[] = {
		{.kind = WEFT__FRAME_PING},
		{.kind = WEFT__FRAME_MESSAGE, WITH_DATA, .class_ = WEFT_CLASS_NORMAL, .meta = META},
		{.kind = WEFT__FRAME_LARGE,
		 WITH_DATA,
		 .class_ = WEFT_CLASS_NORMAL,
		 .meta = META,
		 .total_bytes = 65541,
		 .wants = true},
		{.kind = WEFT__FRAME_CHUNK, WITH_DATA, .total_bytes = 65541, .offset_bytes = 65536},
		{.kind = WEFT__FRAME_GRANT, .stream = 7, .sequence = 42, .offset_bytes = 65536},
		{.kind = WEFT__FRAME_ACK},
		{.kind = WEFT__FRAME_CLOSE, .sequence = 42},
		{.kind = WEFT__FRAME_ALLOW, .sequence = 42, .offset_bytes = 4096},
		{.kind = WEFT__FRAME_CREDIT, .sequence = 42, .offset_bytes = 4096, .message_limit = 7, .wants = true},
		{.kind = WEFT__FRAME_RETURN, .sequence = 42},
		{.kind = WEFT__FRAME_SUBFLOWS, .stream = 7, .sequence = 42, .offset_bytes = META},
		{.kind = WEFT__FRAME_SPLIT, .stream = 7, .sequence = 42, .offset_bytes = UINT64_C(3) << 32 | 5},
		{.kind = WEFT__FRAME_COMPLETE, .stream = 7, .sequence = 42, .offset_bytes = 131072},
		{.kind = WEFT__FRAME_REPLY_GRANT, .sequence = 131072},
	};
	static const struct weft__ack ack = {
		.delay_ns = 25000, .range_count = 2, .ranges = {{90, 100}, {65, 70}}, .ce_count = 3, .has_ecn = true};

	for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
		struct packet packet = golden(names[i]);
		uint32_t at = WEFT__PACKET_HEADER;
		struct weft__ack read_ack = {0};
		struct weft__frame read;

		CU_ASSERT_TRUE(frame_is_golden(&frames[i], &ack, names[i]));
		CU_ASSERT_TRUE(weft__stateless_open(packet.bytes, packet.len_bytes));
		CU_ASSERT_EQUAL_FATAL(weft__frame_read(packet.bytes, packet.len_bytes, &at, &read, &read_ack), 1);
		CU_ASSERT_EQUAL(at, packet.len_bytes);
		CU_ASSERT_TRUE(frame_is_golden(&read, &read_ack, names[i]));
	}
}

static void a_fragment_is_read_and_reset_as_documented(void)
{
	struct packet packet = golden("fragment"), reset;
	struct weft__fragment fragment = {0};

	CU_ASSERT_TRUE(weft__fragment_read(packet.bytes, packet.len_bytes, &fragment));
	CU_ASSERT_TRUE(fragment.offset_bytes == 544 && fragment.len_bytes == 8 && fragment.total_bytes == 1184);
	reset.len_bytes = weft__reset_write(packet.bytes, packet.len_bytes, reset.bytes);
	CU_ASSERT_TRUE(is_golden(&reset, "reset"));
}

/* ---- replayed, from a plain socket ---- */

/* Knocks unless something has come. A cookie goes into the knock. */
static bool is_answered(int fd, struct packet *knock, unsigned int form_byte, struct packet *answer)
{
	struct pollfd readable = {.fd = fd, .events = POLLIN};
	ssize_t len = recv(fd, answer->bytes, sizeof answer->bytes, MSG_DONTWAIT);

	if (len < COOKIE_AT + 16) {
		(void)send(fd, knock->bytes, knock->len_bytes, 0);
		poll(&readable, 1, 50);
		return false;
	}
	answer->len_bytes = (uint32_t)len;
	if (answer->bytes[2] == 0x22) {
		memcpy(knock->bytes + COOKIE_AT, answer->bytes + COOKIE_AT, 16);
		seal(knock);
	}
	return answer->bytes[2] == form_byte;
}

static void replay(const char *address)
{
	struct sockaddr_in to = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	struct packet knock = golden("knock-version-15"), accept = golden("accept"), answer = {0};
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	to.sin_port = htons((uint16_t)strtoul(strrchr(address, ':') + 1, NULL, 10));
	CU_ASSERT_EQUAL_FATAL(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, is_answered(fd, &knock, 0x24, &answer)));
	CU_ASSERT_TRUE(is_golden(&answer, "refuse"));
	knock = golden("knock");
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, is_answered(fd, &knock, 0x22, &answer)));
	CU_ASSERT_TRUE(PATIENCE_UNTIL((void)0, is_answered(fd, &knock, 0x23, &answer)));
	CU_ASSERT_EQUAL(memcmp(answer.bytes + 24, accept.bytes + 24, 8), 0); /* whose path */
	CU_ASSERT_EQUAL(memcmp(answer.bytes + 72, accept.bytes + 72, 4), 0); /* the version of the hello */
	CU_ASSERT_EQUAL(memcmp(answer.bytes + 92, accept.bytes + 92, 6), 0); /* who answers */
	close(fd);
}

static void replay_at(const char *listen, const char *share)
{
	char directory[] = "/tmp/weft-golden-XXXXXX", address[128];
	struct weft_node_opts opts;
	struct weft_node *node;

	CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(directory));
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = "inbox";
	opts.runtime_dir = directory;
	opts.listen = listen;
	opts.share = share;
	opts.security = "none";
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(node, 0, address, sizeof address), 0);
	replay(address);
	weft_node_close(&node);
	CU_ASSERT_EQUAL(rmdir(directory), 0);
}

static void a_node_takes_a_frozen_knock_and_refuses_another_version(void)
{
	replay_at("udp:127.0.0.1:0", NULL);
}

static void so_does_one_behind_a_member(void)
{
	replay_at("member:", "udp:127.0.0.1:0");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(greetings_are_written_and_read_as_they_were),
		SUITE_CASE(frames_are_written_and_read_as_they_were),
		SUITE_CASE(a_fragment_is_read_and_reset_as_documented),
		SUITE_CASE(a_node_takes_a_frozen_knock_and_refuses_another_version),
		SUITE_CASE(so_does_one_behind_a_member),
	};

	return suite_main("golden packets", cases, SUITE_COUNT(cases), argc, argv);
}
