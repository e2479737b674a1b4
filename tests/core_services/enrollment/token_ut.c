/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/token.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>

#define FINGERPRINT "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define TOKEN "weft1_10.0.0.1:7000,[fd00::2]:7001_" FINGERPRINT "_1900000000_00112233445566778899aabbccddeeff"

/* Stores hold the digest. The expected one is from sha256sum(1). */
static void the_format_and_the_digest_stay_as_they_are(void)
{
	char text[TOKEN_TEXT_BYTES], digest[DIGEST_TEXT_BYTES];
	struct token token = {0};

	CU_ASSERT_EQUAL(token_parse(" " TOKEN "\r\n", &token), 0);
	CU_ASSERT_STRING_EQUAL(token_format(&token, text), TOKEN);
	token_digest(token.secret, token.expires_s, digest);
	CU_ASSERT_STRING_EQUAL(digest, "fd034c089a5b016c3c5169d25321fa75125cfdd8f732b845c1a815048912ef6a");
}

static void a_token_that_is_cut_or_extended_is_refused(void)
{
	char text[sizeof TOKEN];
	struct token token;

	for (int len = 0; len < (int)strlen(TOKEN); len++) {
		snprintf(text, sizeof text, "%.*s", len, TOKEN);
		CU_ASSERT(token_parse(text, &token) < 0);
	}
	CU_ASSERT(token_parse(TOKEN "0", &token) < 0);
	CU_ASSERT(token_parse(TOKEN "_", &token) < 0);
	CU_ASSERT(token_parse(TOKEN "\n" TOKEN, &token) < 0);
}

static void a_list_has_at_most_sixteen_servers(void)
{
	char text[SERVERS_TEXT_BYTES], *end = stpcpy(text, "10.0.0.1:1");
	struct servers servers;

	for (int i = 1; i < SERVERS_MAX; i++)
		end = stpcpy(end, ",10.0.0.1:1");
	CU_ASSERT_EQUAL(servers_parse(text, &servers), 0);
	stpcpy(end, ",10.0.0.1:1");
	CU_ASSERT(servers_parse(text, &servers) < 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_format_and_the_digest_stay_as_they_are),
		SUITE_CASE(a_token_that_is_cut_or_extended_is_refused),
		SUITE_CASE(a_list_has_at_most_sixteen_servers),
	};

	return suite_main("token", cases, SUITE_COUNT(cases), argc, argv);
}
