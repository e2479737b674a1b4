/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Run by tests/system/test_revocation.py, which creates the TLS directories "caller" and "listener". Only the listener's CRL
 * lists the caller.
 */
#include "encrypted_nodes.h"

static uint64_t kept_bits, flipped_bits;
static unsigned int refusals;

static enum fate alter_proof(struct packet *packet)
{
	struct weft__handshake refusal;

	if (packet->header.form != WEFT__FORM_REFUSE)
		return PASS;
	OK(weft__handshake_read(packet->bytes, packet->len_bytes, &refusal));
	refusals += refusal.hello.len_bytes == 1 && refusal.hello.bytes[0] == WEFT__REFUSAL_REVOKED;
	refusal.incarnation = (refusal.incarnation & kept_bits) ^ flipped_bits;
	packet->len_bytes = weft__handshake_write(&refusal, packet->header.steer, packet->bytes);
	return PASS;
}

static void use_certificate(struct weft_node_opts *opts)
{
	opts->key_file = NULL;
	opts->tls_dir = opts->name;
}

static bool believes_refusal(uint64_t kept, uint64_t flipped)
{
	struct end caller;
	bool is_revoked;

	kept_bits = kept;
	flipped_bits = flipped;
	refusals = 0;
	begin(1472, 0, alter_proof);
	adjust_opts = use_certificate;
	end_open(&caller, "caller", "", NULL);
	end_open(&test.c, "listener", "", NULL);
	adjust_opts = NULL;
	sender_open(&caller, "listener", NULL);
	pass(100 * MS);
	CU_ASSERT_TRUE(refusals > 0);
	is_revoked = weft_node_is_revoked(caller.node);
	end_close(&caller);
	finish();
	return is_revoked;
}

static void a_node_believes_that_it_is_revoked_only_with_a_proof(void)
{
	CU_ASSERT_TRUE(believes_refusal(UINT64_MAX, 0));
	CU_ASSERT_FALSE(believes_refusal(UINT64_MAX, 1));
	CU_ASSERT_FALSE(believes_refusal(0, 0));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(a_node_believes_that_it_is_revoked_only_with_a_proof)};

	return suite_main("refusal", cases, SUITE_COUNT(cases), argc, argv);
}
