/* SPDX-License-Identifier: Apache-2.0 */
/* Join tokens, lists of servers, names and certificate requests; after an 'm', the bytes that a client sends inside TLS. */
#include "enrollment/host.h"

#include <signal.h>
#include <string.h>
#include <weft/assert.h>
#include <weft_internal/secure_files.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_text(const char *text)
{
	char first[TOKEN_TEXT_BYTES], second[TOKEN_TEXT_BYTES];
	struct servers servers;
	EVP_PKEY *key = NULL;
	struct token token;

	if (token_parse(text, &token) == 0) {
		WEFT_ASSERT(token_parse(token_format(&token, first), &token) == 0);
		WEFT_ASSERT(strcmp(first, token_format(&token, second)) == 0);
	}
	if (servers_parse(text, &servers) == 0)
		WEFT_ASSERT(servers_parse(servers_format(&servers, first), &servers) == 0);
	if (member_name_check(text) == 0)
		WEFT_ASSERT(!strpbrk(text, "/\"\n,*"));
	if (enrollment_read_csr(text, &key) == 0)
		WEFT_ASSERT(EVP_PKEY_get_bits(key) == 256);
	EVP_PKEY_free(key);
}

static SSL_CTX *self_signed_context(void)
{
	ASN1_TIME *now = X509_gmtime_adj(NULL, 0);
	X509_NAME *name = X509_NAME_new();
	const struct weft__certificate_request request = {.subject = name,
							  .not_before = now,
							  .not_after = now,
							  .extensions = (const char *[]){NULL}};
	SSL_CTX *context = connection_context();
	X509 *certificate = NULL;
	EVP_PKEY *key = NULL;

	WEFT_ASSERT(context && weft__certificate_issue(&request, &certificate, &key) == 0);
	WEFT_ASSERT(SSL_CTX_use_certificate(context, certificate) && SSL_CTX_use_PrivateKey(context, key));
	SSL_CTX_set_verify(context, SSL_VERIFY_NONE, NULL);
	X509_free(certificate);
	EVP_PKEY_free(key);
	X509_NAME_free(name);
	ASN1_TIME_free(now);
	return context;
}

/* The bytes arrive in pieces that grow. */
static void read_message(const uint8_t *data, size_t size)
{
	static SSL_CTX *context;
	struct enrollment_connection client, server;
	json_t *message = NULL;
	int fds[2], rc;

	signal(SIGPIPE, SIG_IGN);
	context = context ?: self_signed_context();
	WEFT_ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds) == 0);
	WEFT_ASSERT(connection_open(&client, context, fds[0], false) == 0 &&
		    connection_open(&server, context, fds[1], true) == 0);
	do {
		rc = connection_handshake(&client);
		WEFT_ASSERT(rc == 0 || rc == -WEFT_EAGAIN);
	} while (connection_handshake(&server) == -WEFT_EAGAIN);
	rc = -WEFT_EAGAIN;
	for (size_t at = 0, piece = 1; rc == -WEFT_EAGAIN && at < size; at += piece, piece *= 2) {
		WEFT_ASSERT(SSL_write(client.ssl, data + at, (int)(piece < size - at ? piece : size - at)) > 0);
		rc = connection_receive(&server, REQUEST_MAX_BYTES, &message);
	}
	WEFT_ASSERT(rc == 0 ? json_is_object(message) : rc == -WEFT_EAGAIN || rc == -WEFT_EPROTO);
	read_text(message_text(message, "csr"));
	json_decref(message);
	connection_close(&client);
	connection_close(&server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *text = strndup(size ? (const char *)data : "", size);

	if (size && data[0] == 'm')
		read_message(data + 1, size - 1);
	else if (text)
		read_text(text);
	free(text);
	return 0;
}
