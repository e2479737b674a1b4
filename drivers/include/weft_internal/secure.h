/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface of libweft-secure.so: credentials, TLS 1.3 handshakes over memory buffers, and packet ciphers. Not installed.
 *
 * Functions that return int return 0 or a negative code, with the error message set. Secrets stay inside the module, in
 * memory that core dumps leave out. Every `close` accepts NULL. Credentials may be used by any thread; a session, an
 * identity or a cipher by one thread at a time.
 */
#ifndef WEFT_INTERNAL_SECURE_H
#define WEFT_INTERNAL_SECURE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>
#include <weft_internal/ciphers.h>

#define WEFT__SECURE_ABI 1
#define WEFT__SECURE_KEY_BYTES 32
#define WEFT__SECURE_KEY_ID_BYTES 8
#define WEFT__SECURE_NONCE_BYTES 12
#define WEFT__SECURE_TAG_BYTES 16      /* of AES-GCM */
#define WEFT__SECURE_TAG_MAX 32        /* of AEGIS */
#define WEFT__SECURE_MATERIAL_BYTES 64 /* a key, then the secret that the next epoch is derived from */
#define WEFT__SECURE_FLIGHT_MAX 16384  /* the most that one step gives */
#define WEFT__SECURE_NAME_MAX 255

struct weft__credentials;
struct weft__tls;
struct weft__cipher;

/* Why a peer is refused. The numbers are sent to the peer: never change them. */
enum weft__refusal {
	WEFT__REFUSAL_NONE = 0,
	WEFT__REFUSAL_PROTOCOL = 1, /* a malformed or altered handshake, or no memory */
	WEFT__REFUSAL_MODE = 2,
	WEFT__REFUSAL_WRONG_KEY = 3,
	WEFT__REFUSAL_UNKNOWN_CA = 4,
	WEFT__REFUSAL_EXPIRED = 5,
	WEFT__REFUSAL_NOT_YET_VALID = 6,
	WEFT__REFUSAL_REVOKED = 7,
	WEFT__REFUSAL_WRONG_NAME = 8,
	WEFT__REFUSAL_BAD_CERTIFICATE = 9, /* any other defect: purpose, weak key, signature */
	WEFT__REFUSAL_NOT_MEMBER = 10,
};

/* Exactly one of key_file, key, tls_dir and delegated. All are copied. */
struct weft__credentials_opts {
	const char *key_file;
	const uint8_t *key; /* WEFT__SECURE_KEY_BYTES; an application key */
	const char *tls_dir;
	const void *delegated; /* what `delegate` gave */
	size_t delegated_len;
	/*
	 * A member needs a member's key or certificate, and accepts only members. An application uses the application keys
	 * that are derived from a key file's member keys, so one file serves both.
	 */
	bool member;
	const char *name; /* the node's, which its certificate must allow, also after a reload; or NULL */
	/* Credentials that peers would refuse are an error, not a warning: WEFT_EEXPIRED for their dates, else WEFT_EACCES. */
	bool strict;
};

struct weft__tls_opts {
	bool server;
	/* Client with shared keys: the server's key_hint, or NULL. That key is used if we have it, else our first. */
	const uint8_t *key_hint;
	/* With certificates: the name that the peer's certificate must have, or NULL. Copied. See also check_name. */
	const char *peer_name;
};

/* What a peer has proved. The module keeps the evidence behind these fields, so never copy the struct to pass it back. */
struct weft__identity {
	bool member;      /* a member key, or a certificate with OU=weft-member; else an application */
	bool certificate; /* else a shared key */
	bool delegated; /* an application with a proxy certificate from the member `name`; it may have any node name */
	/* The certificate's first DNS name, or its common name if it has none; or "key-" and the key's id. */
	char name[WEFT__SECURE_NAME_MAX + 1];
};

enum weft__cipher_backend { WEFT__CIPHER_BEST, WEFT__CIPHER_OPENSSL, WEFT__CIPHER_IPSEC_MB };

static inline uint8_t weft__aead_tag_bytes(enum weft__aead aead)
{
	return aead == WEFT__AEGIS_256 || aead == WEFT__AEGIS_128L ? WEFT__SECURE_TAG_MAX : WEFT__SECURE_TAG_BYTES;
}

struct weft__secure {
	size_t size;
	const char *name;

	/* ---- credentials: they must outlive their sessions ---- */

	/* Reads the files and does all one-time initialisation, which takes some milliseconds. */
	int (*credentials_open)(const struct weft__credentials_opts *opts, struct weft__credentials **out);
	void (*credentials_close)(struct weft__credentials *credentials);
	/*
	 * Call about once a second: it reads the files, and takes some milliseconds if they changed. Returns 1 if new
	 * credentials are in use, 0 if nothing changed, or an error, which it logs once; then the old credentials stay.
	 */
	int (*credentials_reload)(struct weft__credentials *credentials);
	/* The same for delegated credentials, which have no files. */
	int (*credentials_replace)(struct weft__credentials *credentials, const void *delegated, size_t len);
	/*
	 * Gives a member's local programs credentials of their own: the application keys, or a new key with an RFC 3820 proxy
	 * certificate, and the CAs and CRLs (a site's may be large). Release out->iov_base with secret_free.
	 */
	int (*delegate)(struct weft__credentials *credentials, struct iovec *out);
	/* Zeroed memory that core dumps leave out, aligned to 64; NULL if there is none. Freeing wipes it. Thread: any. */
	void *(*secret_alloc)(size_t bytes);
	void (*secret_free)(void *secret);
	/* Our own identity: that of the certificate, or of the first key. Only the visible fields. */
	void (*credentials_identity)(struct weft__credentials *credentials, struct weft__identity *out);
	/* The public id of our first key; zeros with certificates. A server tells it to clients before the handshake. */
	void (*key_hint)(struct weft__credentials *credentials, uint8_t out[WEFT__SECURE_KEY_ID_BYTES]);

	/* ---- handshakes: client, server, client; the client is done after its second flight ---- */

	int (*tls_open)(struct weft__credentials *credentials, const struct weft__tls_opts *opts,
			struct weft__tls **out);
	void (*tls_close)(struct weft__tls *tls);
	/*
	 * Takes the peer's next bytes, in order and in pieces of any size; a client starts with none. `flight` is what to
	 * send, possibly nothing, borrowed until the next call. Returns 1 when done, 0 when it needs more, or the negated
	 * weft__refusal, with the error message set. It sends no TLS alerts: tell the peer the refusal instead.
	 */
	int (*tls_step)(struct weft__tls *tls, const void *data, size_t len, struct iovec *flight);
	/*
	 * The remaining three need a finished handshake. The RFC 8446 exporter; what it gives is the caller's to protect. It also
	 * works on a server that has refused a revoked client.
	 */
	int (*tls_export)(struct weft__tls *tls, const char *label, const void *context, size_t context_len, void *out,
			  size_t len);
	/* A cipher with exported keys. Both sides get the same for the same label and context: use a label per direction. */
	int (*tls_cipher)(struct weft__tls *tls, const char *label, const void *context, size_t context_len,
			  struct weft__cipher **out);
	/* Gives the peer's identity, which may outlive the session and the credentials. */
	int (*tls_identity)(struct weft__tls *tls, struct weft__identity **out);

	/* ---- identities: a refusal comes with the error message set ---- */

	void (*identity_close)(struct weft__identity *identity);
	/* Whether the certificate has this among its names. A shared key proves no name, and passes. */
	enum weft__refusal (*check_name)(const struct weft__identity *identity, const char *name);
	/* Whether the current credentials would accept the peer now. About 0.3 ms with certificates. */
	enum weft__refusal (*recheck)(struct weft__credentials *credentials, const struct weft__identity *identity);
	/* For the side that was refused: what the peer's number means and what to do. A static string, for any number. */
	const char *(*explain)(unsigned int refusal);

	/* ---- ciphers: each is for one direction and one epoch ---- */

	/* AES-256-GCM. WEFT_ENOTSUP: this build or CPU lacks the back end. */
	int (*cipher_open)(const uint8_t material[WEFT__SECURE_MATERIAL_BYTES], enum weft__cipher_backend backend,
			   struct weft__cipher **out);
	void (*cipher_close)(struct weft__cipher *cipher);
	/*
	 * Gives *next the keys of the epoch after `cipher`'s, by HKDF. *next is NULL for a new cipher, or one to reuse, even
	 * `cipher` itself. Takes some microseconds, and OpenSSL allocates: derive an epoch ahead, never for an unverified
	 * packet. On failure *next is unchanged.
	 */
	int (*cipher_next)(const struct weft__cipher *cipher, struct weft__cipher **next);
	const char *(*cipher_backend)(const struct weft__cipher *cipher);
	/* Data path. Writes the ciphertext of all pieces to `out`, then the tag. A piece may be exactly where it goes.
	 * Only AES-256-GCM takes more than one piece. */
	void (*seal)(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
		     size_t header_len, const struct iovec *pieces, unsigned int count, void *out);
	/* Data path. `len` includes the tag; `out` may be `sealed`. False: not authentic, and `out` must not be used. */
	bool (*open)(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
		     size_t header_len, const void *sealed, size_t len, void *out);

	/* ---- revocation ---- */

	/* Gives the CRLs in force as PEM, possibly none. Release out->iov_base with free. */
	int (*crls_export)(struct weft__credentials *credentials, struct iovec *out);
	/* Adds those CRLs in the PEM text that a trusted CA has signed, and that are newer than ours. Returns 1 if there were any. */
	int (*crls_import)(struct weft__credentials *credentials, const char *text);
	/* Whether one of them lists our own certificate. */
	bool (*is_revoked)(struct weft__credentials *credentials);

	/* ---- the choice of cipher ---- */

	bool (*aead_is_available)(enum weft__aead aead);
	/* As cipher_open, for any available cipher. */
	int (*aead_open)(enum weft__aead aead, const uint8_t material[WEFT__SECURE_MATERIAL_BYTES],
			 enum weft__cipher_backend backend, struct weft__cipher **out);
	/* Sets the cipher policy, before the first step. Without this call the session uses AES-256-GCM. */
	int (*tls_set_policy)(struct weft__tls *tls, unsigned int policy);
	/* The cipher that a finished handshake has chosen for tls_cipher. */
	enum weft__aead (*tls_aead)(const struct weft__tls *tls);

	/* Before the first step: with a shared key, skips the Diffie-Hellman exchange if the peer allows that too. */
	void (*tls_allow_psk_only)(struct weft__tls *tls);

	/* A hash of the certificate and CRL files in use, which is never 0. Imported CRLs do not count. */
	uint64_t (*credentials_hash)(struct weft__credentials *credentials);
};

/* What the module exports as weft_secure_module. */
struct weft__secure_module {
	uint32_t abi;
	uint32_t reserved;
	const struct weft__secure *table;
};

/* Loads the module once. Borrowed for ever; NULL with the error message set. Thread: any. */
const struct weft__secure *weft__secure_load(void);

#endif
