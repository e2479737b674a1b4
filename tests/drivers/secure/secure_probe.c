/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Drives libweft-secure.so for test_credentials.py: a client and a server in one process.
 *
 * Usage: secure_probe CLIENT SERVER, each ROLE:PATH with the role member, application or delegated (what the member with
 * PATH gives its programs). Every line of standard input is a command, and gets one line in answer:
 *   handshake [NAME]   the client expects the server to be NAME
 *   reload | recheck   of both sides
 *   keys               encrypts with both back ends, leaves a handshake half done, and answers with the traffic keys in binary
 *   abort
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure.h>

struct side {
	const char *label;
	struct weft__credentials *credentials, *delegator;
	struct weft__tls *tls;
	struct weft__identity *peer;
};

static const struct weft__secure *secure;
static struct side sides[2] = {{.label = "client"}, {.label = "server"}};

static void must(int result)
{
	if (result < 0)
		_exit(weft_fail(NULL));
}

static void open_side(struct side *side, const char *spec)
{
	const char *path = strchr(spec, ':') + 1;
	struct weft__credentials_opts opts = {.member = spec[0] != 'a'};
	struct iovec blob;
	struct stat status;

	*(stat(path, &status) == 0 && S_ISDIR(status.st_mode) ? &opts.tls_dir : &opts.key_file) = path;
	must(secure->credentials_open(&opts, spec[0] == 'd' ? &side->delegator : &side->credentials));
	if (!side->delegator)
		return;
	must(secure->delegate(side->delegator, &blob));
	opts = (struct weft__credentials_opts){.delegated = blob.iov_base, .delegated_len = blob.iov_len};
	must(secure->credentials_open(&opts, &side->credentials));
	secure->secret_free(blob.iov_base);
}

static int reload(struct side *side)
{
	struct iovec blob;
	int result;

	if (!side->delegator)
		return secure->credentials_reload(side->credentials);
	result = secure->credentials_reload(side->delegator);
	if (result <= 0)
		return result;
	must(secure->delegate(side->delegator, &blob));
	result = secure->credentials_replace(side->credentials, blob.iov_base, blob.iov_len);
	secure->secret_free(blob.iov_base);
	return result;
}

static void end_handshake(void)
{
	for (unsigned int i = 0; i < 2; i++) {
		secure->tls_close(sides[i].tls);
		secure->identity_close(sides[i].peer);
		sides[i].tls = NULL;
		sides[i].peer = NULL;
	}
}

static bool run_steps(const char *name, unsigned int steps)
{
	uint8_t hint[WEFT__SECURE_KEY_ID_BYTES];
	struct iovec flight = {0};

	end_handshake();
	secure->key_hint(sides[1].credentials, hint);
	must(secure->tls_open(sides[0].credentials, &(struct weft__tls_opts){.key_hint = hint, .peer_name = name},
			      &sides[0].tls));
	must(secure->tls_open(sides[1].credentials, &(struct weft__tls_opts){.server = true}, &sides[1].tls));
	for (unsigned int i = 0; i < steps; i++) {
		int result = secure->tls_step(sides[i % 2].tls, flight.iov_base, flight.iov_len, &flight);

		if (result < 0) {
			printf("%s refuses: %s | %s", sides[i % 2].label, weft_last_error(),
			       secure->explain((unsigned int)-result));
			return false;
		}
	}
	return true;
}

static void handshake(const char *name)
{
	if (!run_steps(name, 4))
		return;
	for (unsigned int i = 0; i < 2; i++) {
		const struct weft__identity *peer;

		must(secure->tls_identity(sides[i].tls, &sides[i].peer));
		peer = sides[i].peer;
		printf("%s sees %s%s %s; ", sides[i].label, peer->delegated ? "delegated " : "",
		       peer->member ? "member" : "application", peer->name);
	}
}

/* The keys reach the test by a system call from secret memory, so that this program makes no copy of them. */
static void use_keys(void)
{
	static struct weft__cipher *ciphers[3];
	uint8_t *material = secure->secret_alloc(WEFT__SECURE_MATERIAL_BYTES), packet[2048] = {0}, nonce[12] = {0};

	must(secure->tls_export(sides[0].tls, "test", NULL, 0, material, WEFT__SECURE_MATERIAL_BYTES));
	must(secure->tls_cipher(sides[1].tls, "test", NULL, 0, &ciphers[0]));
	must(secure->cipher_open(material, WEFT__CIPHER_OPENSSL, &ciphers[1]));
	must(secure->cipher_next(ciphers[0], &ciphers[2]));
	must((int)write(STDOUT_FILENO, material, WEFT__SECURE_MATERIAL_BYTES));
	run_steps(NULL, 2);
	for (unsigned int i = 0; i < 4; i++) {
		size_t len = i < 2 ? 2000 : 20;

		secure->seal(ciphers[i % 2], nonce, NULL, 0, &(struct iovec){packet, len}, 1, packet);
		must(secure->open(ciphers[!(i % 2)], nonce, NULL, 0, packet, len + WEFT__SECURE_TAG_BYTES, packet) - 1);
	}
}

int main(int argc, char **argv)
{
	char line[128];

	if (argc != 3 || !strchr(argv[1], ':') || !strchr(argv[2], ':'))
		return 2;
	secure = weft__secure_load();
	must(secure ? 0 : -1);
	open_side(&sides[0], argv[1]);
	open_side(&sides[1], argv[2]);
	while (fgets(line, sizeof line, stdin)) {
		line[strcspn(line, "\n")] = '\0';
		if (strncmp(line, "handshake", 9) == 0)
			handshake(line[9] ? line + 10 : NULL);
		else if (strcmp(line, "keys") == 0)
			use_keys();
		else if (strcmp(line, "abort") == 0)
			abort();
		for (unsigned int i = 0; i < 2; i++) {
			if (strcmp(line, "reload") == 0) {
				int result = reload(&sides[i]);

				printf("%s; ", result < 0 ? weft_last_error() : result ? "new" : "same");
			} else if (strcmp(line, "recheck") == 0) {
				printf("%s; ",
				       secure->recheck(sides[i].credentials, sides[i].peer) ? weft_last_error() : "ok");
			}
		}
		putchar('\n');
		fflush(stdout);
	}
	end_handshake();
	for (unsigned int i = 0; i < 2; i++) {
		secure->credentials_close(sides[i].credentials);
		secure->credentials_close(sides[i].delegator);
	}
	return 0;
}
