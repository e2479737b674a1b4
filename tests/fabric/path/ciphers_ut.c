/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each cipher, the choice between them, and chunks that are decrypted into place. It needs libsodium with AEGIS.
 */
#include "encrypted_nodes.h"

#include <endian.h>

#define LARGE_BYTES 300000u
#define UNTOUCHED 0xee

static char settings[2][32];

static void set_security(struct weft_node_opts *opts)
{
	opts->security = settings[*opts->name == 'b'];
}

static void choose(const char *client, const char *server)
{
	snprintf(settings[0], sizeof settings[0], "key,cipher=%s", client);
	snprintf(settings[1], sizeof settings[1], "key,cipher=%s", server);
	adjust_opts = set_security;
}

/* The first vectors of RFC 10032, and case 2 of the GCM specification. All encrypt 16 zeros. */
static void each_cipher_gives_its_published_result(void)
{
	static const struct {
		enum weft__aead aead;
		enum weft__cipher_backend backend;
		uint8_t material[WEFT__SECURE_MATERIAL_BYTES], nonce[WEFT__SECURE_NONCE_BYTES];
		const char *sealed;
	} vectors[] = {
		/* A part of this nonce comes from the mask behind the key. */
		{WEFT__AEGIS_128L,
		 WEFT__CIPHER_BEST,
		 {0x10, 0x01, [16] = 0x11},
		 {0x01, 0, 0x02},
		 "c1c0e58bd913006feba00f4b3cc3594e25835bfbb21632176cf03840687cb968cace4617af1bd0f7d064c639a5c79ee4"},
		{WEFT__AEGIS_256,
		 WEFT__CIPHER_BEST,
		 {0x10, 0x01},
		 {0x10, 0, 0x02},
		 "754fc3d8c973246dcc6d741412a4b2361181a1d18091082bf0266f66297d167d2e68b845f61a3b0527d31fc7b7b89f13"},
		{WEFT__AES_128_GCM,
		 WEFT__CIPHER_BEST,
		 {0},
		 {0},
		 "0388dace60b6a392f328c2b971b2fe78ab6e47d42cec13bdf53a67b21257bddf"},
		{WEFT__AES_128_GCM,
		 WEFT__CIPHER_OPENSSL,
		 {0},
		 {0},
		 "0388dace60b6a392f328c2b971b2fe78ab6e47d42cec13bdf53a67b21257bddf"},
	};
	const struct weft__secure *module = weft__secure_load();

	for (size_t i = 0; i < SUITE_COUNT(vectors); i++) {
		uint8_t bytes[16 + WEFT__SECURE_TAG_MAX] = {0}, opened[sizeof bytes];
		size_t len = 16u + weft__aead_tag_bytes(vectors[i].aead);
		char hex[2 * sizeof bytes + 1];
		struct weft__cipher *cipher;

		OK(module->aead_open(vectors[i].aead, vectors[i].material, vectors[i].backend, &cipher));
		module->seal(cipher, vectors[i].nonce, NULL, 0, &(struct iovec){bytes, 16}, 1, bytes);
		CU_ASSERT_TRUE(module->open(cipher, vectors[i].nonce, NULL, 0, bytes, len, opened));
		for (size_t at = 0; at < len; at++) {
			snprintf(hex + 2 * at, 3, "%02x", bytes[at]);
			CU_ASSERT_FALSE(module->open(cipher, vectors[i].nonce, NULL, 0, bytes, at, opened));
			bytes[at] ^= 1;
			CU_ASSERT_FALSE(module->open(cipher, vectors[i].nonce, NULL, 0, bytes, len, opened));
			bytes[at] ^= 1;
		}
		CU_ASSERT_STRING_EQUAL(hex, vectors[i].sealed);
		module->cipher_close(cipher);
	}
}

static void peers_use_a_cipher_that_both_allow(void)
{
	/* The last column is a part of the name, since the CPU decides which cipher is faster. */
	static const char *const cases[][3] = {
		{"auto", "auto", "256"},
		{"auto", "fastest", "256"},
		{"auto", "aegis-256", "AEGIS-256"},
		{"auto", "aegis-128l", "AES-256-GCM"},
		{"fastest", "aegis-128l", "AEGIS-128L"},
		{"fastest", "aes-128-gcm", "AES-128-GCM"},
		{"fastest", "aes-256-gcm", "AES-256-GCM"},
		{"aegis-256", "aegis-128l", "AES-256-GCM"},
	};

	for (size_t i = 0; i < 2 * SUITE_COUNT(cases); i++) {
		choose(cases[i / 2][i % 2], cases[i / 2][!(i % 2)]);
		begin(1472, 0, NULL);
		CU_ASSERT_PTR_NOT_NULL(strstr(weft_sender_cipher(test.sender), cases[i / 2][2]));
		carry(LARGE_BYTES, 1);
		test.sender = sender_open(&test.b, "a", NULL); /* the listener's direction of the same path */
		carry(LARGE_BYTES, 1);
		CU_ASSERT_EQUAL(port_of(&test.a)->path_stats.bad_packets + port_of(&test.b)->path_stats.bad_packets, 0);
		finish();
	}
}

static void an_unknown_cipher_is_refused(void)
{
	static const uint8_t key[WEFT_KEY_BYTES] = {1};
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.key = key;
	opts.security = "key,cipher=des";
	CU_ASSERT_EQUAL(weft_security_check(&opts), -WEFT_EINVAL);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "aegis-128l"));
}

static enum fate expect_ciphertext(struct packet *packet)
{
	CU_ASSERT_PTR_NULL(memmem(packet->bytes, packet->len_bytes, "ZZZZZZZZ", 8));
	CU_ASSERT_TRUE(packet->len_bytes <= packet->route->payload_max);
	return PASS;
}

static void each_cipher_crosses_a_bad_network_and_updates_its_keys(void)
{
	static const uint32_t payloads[] = {1472, 1200, 576};
	static const size_t sizes[] = {16, 480, 490, 1128, 1129, 20000, LARGE_BYTES};

	for (unsigned int aead = WEFT__AES_256_GCM; aead < WEFT__AEAD_END; aead++)
		for (size_t i = 0; i < SUITE_COUNT(payloads); i++) {
			struct weft__path_keys *keys;

			choose(weft__aead_name(aead), "fastest");
			begin(payloads[i], 0.03, expect_ciphertext);
			keys = path_of(&test.a)->keys;
			/* The count passes the bit that marks chunks. */
			keys->seal_count = keys->epoch_seal_count = WEFT__SEAL_CHUNK_AAD - 100;
			for (size_t j = 0; j < SUITE_COUNT(sizes); j++) {
				carry(sizes[j], sizes[j] > 2000 ? 3 : 60);
				keys->seal_count += WEFT__KEY_UPDATE_PACKETS;
				pass(1100 * MS);
			}
			CU_ASSERT_TRUE(path_of(&test.b)->keys->rx_epoch > 3);
			finish();
		}
}

/* ---- chunks ---- */

static unsigned char target[LARGE_BYTES];
static unsigned int chunk_count;
static size_t altered_at;

/* Alters the hundredth chunk, and drops all after it, so that nothing overwrites what it has left. */
static enum fate alter_a_chunk(struct packet *packet)
{
	uint32_t seal_count;

	memcpy(&seal_count, packet->bytes + WEFT__SEAL_COUNT_AT, sizeof seal_count);
	if (chunk_count == 100)
		return DROP;
	if (packet->header.epoch && le32toh(seal_count) & WEFT__SEAL_CHUNK_AAD && ++chunk_count == 100)
		packet->bytes[altered_at] ^= 0x40;
	return PASS;
}

static void on_received(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	(void)op, (void)user;
	test.got += status == 0 && received->len_bytes == LARGE_BYTES;
}

static int place(const struct weft_rx *first, size_t len_bytes, struct weft_placement *out, void *user)
{
	(void)first, (void)len_bytes, (void)user;
	*out = (struct weft_placement){.buffer = target, .done = on_received};
	return 0;
}

static size_t count_in_target(unsigned char byte)
{
	size_t count = 0;

	for (size_t at = 0; at < sizeof target; at++)
		count += target[at] == byte;
	return count;
}

/* Returns how many bytes of the target were wiped. */
static size_t receive_altered(bool by_hook, size_t at)
{
	static unsigned char data[LARGE_BYTES];
	size_t wiped_bytes;

	begin(1472, 0, NULL);
	carry(LARGE_BYTES, 3);
	if (by_hook)
		weft_channel_place(test.b.channel, place, NULL);
	else
		OK(weft_recv_post(weft_node_worker(test.b.node, 0), test.b.channel, target, sizeof target, 0, 0,
				  on_received, NULL, NULL));
	memset(target, UNTOUCHED, sizeof target);
	test.tap = alter_a_chunk;
	chunk_count = 0;
	altered_at = at;
	while (weft_send(test.sender, memset(data, FILLER, sizeof data), sizeof data) == -WEFT_EAGAIN)
		pass(MS);
	pass(20 * MS);
	wiped_bytes = count_in_target(0);
	CU_ASSERT_EQUAL(port_of(&test.b)->path_stats.bad_packets, 1);
	CU_ASSERT_TRUE(count_in_target(FILLER) > 100000 && test.got == 3);
	CU_ASSERT_EQUAL(count_in_target(FILLER) + count_in_target(UNTOUCHED) + wiped_bytes, sizeof target);
	test.tap = NULL;
	pass(1000 * MS);
	CU_ASSERT_TRUE(count_in_target(FILLER) == sizeof target && test.got == 4);
	finish();
	return wiped_bytes;
}

static void an_altered_chunk_is_wiped_and_never_reaches_the_buffer_of_a_hook(void)
{
	for (unsigned int aead = WEFT__AES_256_GCM; aead < WEFT__AEAD_END; aead++) {
		choose(weft__aead_name(aead), "fastest");
		CU_ASSERT_EQUAL(receive_altered(false, 500), 1344);
		CU_ASSERT_EQUAL(receive_altered(true, 500), 0);
		CU_ASSERT_EQUAL(receive_altered(false, WEFT__PACKET_HEADER + 16), 0); /* the chunk's offset */
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_cipher_gives_its_published_result),
		SUITE_CASE(peers_use_a_cipher_that_both_allow),
		SUITE_CASE(an_unknown_cipher_is_refused),
		SUITE_CASE(each_cipher_crosses_a_bad_network_and_updates_its_keys),
		SUITE_CASE(an_altered_chunk_is_wiped_and_never_reaches_the_buffer_of_a_hook),
	};
	const struct weft__secure *module = weft__secure_load();

	if (module && !module->aead_is_available(WEFT__AEGIS_256)) {
		puts("skipped: there is no libsodium with AEGIS, or the CPU has no AES instructions");
		return 77;
	}
	return suite_main("ciphers", cases, SUITE_COUNT(cases), argc, argv);
}
