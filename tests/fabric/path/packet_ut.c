/* SPDX-License-Identifier: Apache-2.0 */
#include "path/packet.h"

#include "path/device.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>
#include <weft/errors.h>

static void a_packet_stands_as_the_page_says(void)
{
	/* docs/internals/wire.md, version 2. A change of these bytes is a change of the version. */
	static const unsigned char golden[] = {
		0x00, 0x03, 0x20, 0x00, 0x00, 0x00, 0x00, 0x00, /* head, tag */
		0xf0, 0xde, 0xbc, 0x9a, 0x78, 0x56, 0x34, 0x12, /* path */
		0x09, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, /* number */
		0x12, 0x07, 0x05, 0x00, 0x2a, 0x00, 0x00, 0x00,
		0x88, 0x77, 0x66, 0x55, 0x44, 0x33, 0x22, 0x11, /* message */
		'h',  'e',  'l',  'l',  'o',  0x00, 0x00, 0x00,
	};
	struct weft__packet_header head = {.steer = 3,
					   .form = WEFT__FORM_PATH,
					   .path = UINT64_C(0x123456789abcdef0),
					   .number = 9};
	unsigned char packet[sizeof golden] = {0};

	weft__packet_header_write(&head, packet);
	weft__message_write(packet + WEFT__PACKET_HEADER, WEFT_CLASS_NORMAL, 7, 42, UINT64_C(0x1122334455667788), 5);
	memcpy(packet + WEFT__PACKET_HEADER + WEFT__MESSAGE_HEADER, "hello", 5);
	CU_ASSERT_EQUAL(memcmp(packet, golden, sizeof golden), 0);
	weft__stateless_seal(packet, sizeof packet);
	CU_ASSERT_TRUE(weft__stateless_open(packet, sizeof packet));
	CU_ASSERT_EQUAL(memcmp(packet + 4, "\x4d\xc5\x9b\x73", 4), 0);
}

static void a_packet_can_say_that_its_sender_waits(void)
{
	struct weft__packet_header head = {.path = 1, .number = 2}, read;
	unsigned char packet[WEFT__PACKET_HEADER];

	weft__packet_header_write(&head, packet);
	CU_ASSERT_EQUAL_FATAL(weft__packet_header_read(packet, sizeof packet, &read), 0);
	CU_ASSERT_FALSE(read.ack_now);
	weft__packet_set_ack_now(packet);
	CU_ASSERT_EQUAL(packet[2], 0x28);
	CU_ASSERT_EQUAL_FATAL(weft__packet_header_read(packet, sizeof packet, &read), 0);
	CU_ASSERT_TRUE(read.ack_now && read.form == WEFT__FORM_PATH && read.number == 2);
}

static void one_bit_that_was_altered_is_seen(void)
{
	struct weft__packet_header head = {.path = 1, .number = 2};
	unsigned char packet[64] = {0};

	weft__packet_header_write(&head, packet);
	weft__stateless_seal(packet, sizeof packet);
	for (unsigned int bit = 0; bit < 8 * sizeof packet; bit++) {
		packet[bit / 8] ^= (unsigned char)(1u << bit % 8);
		CU_ASSERT_FALSE(weft__stateless_open(packet, sizeof packet));
		packet[bit / 8] ^= (unsigned char)(1u << bit % 8);
	}
	CU_ASSERT_TRUE(weft__stateless_open(packet, sizeof packet));
}

static void a_seal_is_the_same_in_one_piece_and_in_three(void)
{
	struct weft__packet_header head = {.path = 5, .number = 6};
	unsigned char packet[200];
	struct weft_net_piece pieces[3] = {{.data = packet, .len_bytes = 40},
					   {.data = packet + 40, .len_bytes = 101},
					   {.data = packet + 141, .len_bytes = 59}};

	for (unsigned int i = 0; i < sizeof packet; i++)
		packet[i] = (unsigned char)(i * 7);
	weft__packet_header_write(&head, packet);
	weft__checksum_write(&(struct weft_net_tx){.pieces = {pieces[0], pieces[1], pieces[2]}, .piece_count = 3});
	CU_ASSERT_TRUE(weft__stateless_open(packet, sizeof packet));
}

static void every_frame_is_read_as_it_was_written(void)
{
	unsigned char packet[256] = {0};
	uint32_t at = 0, end = 0;
	struct weft__frame frame;
	struct weft__ack ack;

	weft__padded_ping_write(packet, 8);
	end += WEFT__FRAME_HEADER + 8;
	weft__large_write(packet + end, WEFT_CLASS_EXPRESS, 70, 11, 99, UINT64_C(1) << 33, 3, false);
	memcpy(packet + end + WEFT__LARGE_HEADER, "abc", 3);
	end += WEFT__LARGE_HEADER + 8;
	weft__chunk_write(packet + end, 70, 11, UINT64_C(1) << 33, 128, 5, true);
	memcpy(packet + end + WEFT__CHUNK_HEADER, "12345", 5);
	end += WEFT__CHUNK_HEADER + 8;
	weft__grant_write(packet + end, 70, 11, 4096);
	end += WEFT__GRANT_BYTES;
	weft__allow_write(packet + end, 3, 8192);
	end += WEFT__ALLOW_BYTES;
	weft__plain_write(packet + end, WEFT__FRAME_CLOSE, 71);
	end += WEFT__FRAME_HEADER;
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_PING && frame.len_bytes == 8);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_LARGE && frame.stream == 70 && frame.sequence == 11 &&
		       frame.meta == 99 && frame.total_bytes == UINT64_C(1) << 33 &&
		       frame.class_ == WEFT_CLASS_EXPRESS && frame.len_bytes == 3 && memcmp(frame.data, "abc", 3) == 0);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_CHUNK && frame.wants && frame.offset_bytes == 128 &&
		       frame.total_bytes == UINT64_C(1) << 33 && memcmp(frame.data, "12345", 5) == 0);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_GRANT && frame.offset_bytes == 4096 && frame.sequence == 11);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_ALLOW && frame.offset_bytes == 8192 && frame.sequence == 3);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 1);
	CU_ASSERT_TRUE(frame.kind == WEFT__FRAME_CLOSE && frame.sequence == 71);
	CU_ASSERT_EQUAL(weft__frame_read(packet, end, &at, &frame, &ack), 0);
}

static void acknowledgements_keep_the_newest_ranges_that_fit(void)
{
	struct weft__ack ack = {.delay_ns = 25000, .range_count = WEFT__ACK_RANGES_MAX}, read;
	unsigned char bytes[WEFT__ACK_MAX];
	struct weft__frame frame;
	uint32_t at = 0, len_bytes;

	for (unsigned int i = 0; i < WEFT__ACK_RANGES_MAX; i++) {
		ack.ranges[i].last = 1000 - 10 * i;
		ack.ranges[i].first = ack.ranges[i].last - i % 5;
	}
	len_bytes = weft__ack_write(bytes, sizeof bytes, &ack);
	CU_ASSERT_EQUAL(len_bytes, WEFT__ACK_MAX);
	CU_ASSERT_EQUAL(weft__frame_read(bytes, len_bytes, &at, &frame, &read), 1);
	CU_ASSERT_EQUAL(read.range_count, WEFT__ACK_RANGES_MAX);
	CU_ASSERT_EQUAL(memcmp(read.ranges, ack.ranges, sizeof ack.ranges), 0);
	CU_ASSERT_EQUAL(read.delay_ns, 25000);
	at = 0;
	len_bytes = weft__ack_write(bytes, WEFT__ACK_MIN + 20, &ack);
	CU_ASSERT_EQUAL(len_bytes, WEFT__ACK_MIN + 16);
	CU_ASSERT_EQUAL(weft__frame_read(bytes, len_bytes, &at, &frame, &read), 1);
	CU_ASSERT_EQUAL(read.range_count, 3);
	CU_ASSERT_EQUAL(read.ranges[2].last, 980);
}

static void what_is_no_frame_is_refused(void)
{
	unsigned char packet[64] = {0};
	struct weft__frame frame;
	struct weft__ack ack;
	uint32_t at = 0;

	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO); /* kind 0 */
	weft__message_write(packet, 0, 0, 0, 0, 60);
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO); /* too long */
	packet[0] = WEFT__FRAME_ACK;
	packet[2] = 33;
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
	packet[2] = 0;
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
	packet[2] = 1;
	packet[16] = 1; /* one more before number 0 */
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
	weft__plain_write(packet, WEFT__FRAME_PING, 0);
	CU_ASSERT_EQUAL(weft__frame_read(packet, 7, &at, &frame, &ack), -WEFT_EPROTO);
	weft__padded_ping_write(packet, 57);
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
	weft__plain_write(packet, WEFT__FRAME_CLOSE, 0);
	packet[2] = 9; /* a length, of what carries nothing */
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
	weft__grant_write(packet, 1, 0, 64);
	packet[2] = 17;
	CU_ASSERT_EQUAL(weft__frame_read(packet, sizeof packet, &at, &frame, &ack), -WEFT_EPROTO);
}

static void a_greeting_is_read_as_it_was_written(void)
{
	struct weft__handshake knock = {.form = WEFT__FORM_CONNECT,
					.from_path = UINT64_C(77) << 32,
					.incarnation = 88,
					.steer = 9,
					.has_cookie = true,
					.hello = {.len_bytes = WEFT_HELLO_MAX}},
			       read;
	unsigned char packet[WEFT__CONNECT_BYTES];

	memset(knock.hello.bytes, 'h', WEFT_HELLO_MAX);
	memset(knock.cookie, 'c', sizeof knock.cookie);
	CU_ASSERT_EQUAL(weft__handshake_write(&knock, 0, packet), WEFT__CONNECT_BYTES);
	CU_ASSERT_EQUAL(weft__handshake_read(packet, sizeof packet, &read), 0);
	CU_ASSERT_TRUE(read.form == WEFT__FORM_CONNECT && read.from_path == UINT64_C(77) << 32 &&
		       read.incarnation == 88 && read.steer == 9 && read.has_cookie);
	CU_ASSERT_EQUAL(memcmp(&read.hello, &knock.hello, sizeof read.hello), 0);
	CU_ASSERT_EQUAL(weft__handshake_read(packet, sizeof packet - 1, &read), -WEFT_EPROTO);
	packet[100] ^= 1;
	CU_ASSERT_EQUAL(weft__handshake_read(packet, sizeof packet, &read), -WEFT_EPROTO);
}

static void what_stands_in_all_versions_of_a_knock_is_read(void)
{
	/* docs/internals/wire.md, "In every version". A change of what is read of these bytes parts the versions for good. */
	unsigned char packet[WEFT__CONNECT_BYTES] = {
		0x00, 0x00, 0xf1, 0x07, 0x00, 0x00, 0x00, 0x00, /* version 15, a key's epoch */
		0x01, 0x02, 0x03, 0x04, 0x05, 0x06, 0x07, 0x08, /* whatever */
		0x01, 0x02, 0x03, 0x04, 0x05, 0x06, 0x07, 0x08,
		0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, /* our path */
		0x02, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x11, /* his */
		0x03, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, /* incarnation */
		0x04, 0x00, 0xff, 0xff, 0x05, 0x00, 0x00, 0x00, /* port, length of something, door */
	};
	struct weft__handshake read;

	memcpy(packet + 512, "inbox", 5);
	weft__stateless_seal(packet, sizeof packet);
	CU_ASSERT_EQUAL(weft__handshake_read(packet, sizeof packet, &read), -WEFT_EVERSION);
	CU_ASSERT_TRUE(read.version == 15 && read.form == WEFT__FORM_CONNECT && read.steer == 4 && read.code == 5);
	CU_ASSERT_TRUE(read.from_path == (UINT64_C(0x11) << 56 | 2) && read.incarnation == 3);
	CU_ASSERT_STRING_EQUAL(read.wanted, "inbox");
	CU_ASSERT_EQUAL(read.hello.len_bytes, 0);
}

static void write_chunk_packet(unsigned char *packet, uint64_t i)
{
	weft__packet_header_write(&(struct weft__packet_header){.steer = 3, .path = 77, .number = 255 + i}, packet);
	weft__chunk_write(packet + WEFT__PACKET_HEADER, 7, 42, 1 << 20, 64 * i, 64, false);
}

static void the_next_chunk_is_recognised_and_any_altered_bit_is_seen(void)
{
	unsigned char last[WEFT__CHUNK_AT], packet[WEFT__CHUNK_AT + 64], next[WEFT__CHUNK_AT], copy[64];
	unsigned int wrong = 0;

	memset(packet, 0x5a, sizeof packet);
	write_chunk_packet(last, 0);
	write_chunk_packet(packet, 1);
	weft__chunk_packet_write_next(next, last, 64);
	CU_ASSERT_EQUAL(memcmp(next, packet, sizeof next), 0);
	weft__chunk_checksum_write(packet, packet + WEFT__CHUNK_AT, 64, NULL);
	CU_ASSERT_TRUE(weft__stateless_open(packet, sizeof packet));
	CU_ASSERT_TRUE(weft__chunk_packet_follows(packet, last, 64) && weft__chunk_copy_is_valid(packet, 64, copy));
	CU_ASSERT_EQUAL(memcmp(copy, packet + WEFT__CHUNK_AT, sizeof copy), 0);
	for (unsigned int bit = 0; bit < 8 * sizeof packet; bit++) {
		bool is_compared = bit / 32 != 1 && bit / 8 < WEFT__CHUNK_AT;

		packet[bit / 8] ^= (unsigned char)(1u << bit % 8);
		wrong += weft__chunk_packet_follows(packet, last, 64) == is_compared;
		wrong += weft__chunk_copy_is_valid(packet, 64, copy);
		packet[bit / 8] ^= (unsigned char)(1u << bit % 8);
	}
	CU_ASSERT_EQUAL(wrong, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_packet_stands_as_the_page_says),
		SUITE_CASE(a_packet_can_say_that_its_sender_waits),
		SUITE_CASE(one_bit_that_was_altered_is_seen),
		SUITE_CASE(a_seal_is_the_same_in_one_piece_and_in_three),
		SUITE_CASE(the_next_chunk_is_recognised_and_any_altered_bit_is_seen),
		SUITE_CASE(every_frame_is_read_as_it_was_written),
		SUITE_CASE(acknowledgements_keep_the_newest_ranges_that_fit),
		SUITE_CASE(what_is_no_frame_is_refused),
		SUITE_CASE(a_greeting_is_read_as_it_was_written),
		SUITE_CASE(what_stands_in_all_versions_of_a_knock_is_read),
	};

	return suite_main("path wire", cases, SUITE_COUNT(cases), argc, argv);
}
