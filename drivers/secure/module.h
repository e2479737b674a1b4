/* SPDX-License-Identifier: Apache-2.0 */
/* What the files of the module share. Functions without a comment are those of weft_internal/secure.h. */
#ifndef SECURE_MODULE_H
#define SECURE_MODULE_H

#include <openssl/ssl.h>
#include <stdatomic.h>
#include <weft/metrics.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

/* Credentials as text, in secret memory. A part that is missing is NULL. */
struct weft__credentials_text {
	char *text[WEFT__PARTS];
	char origin[WEFT__PARTS][256];       /* for messages */
	const STACK_OF(X509_CRL) * imported; /* borrowed while a snapshot is opened; may be NULL */
};

/* One version of the credentials. It never changes once in use; a handshake keeps the one that it began with. */
struct weft__snapshot {
	atomic_uint references;
	struct weft__credentials_text source;
	bool member;
	struct weft__identity own;
	enum weft__refusal own_refusal; /* what a peer with the same files would say to us */
	uint64_t files_hash;            /* see credentials_hash */
	SSL_CTX *context;
	struct weft__key_file *keys; /* NULL with certificates */
	STACK_OF(X509) * chain;      /* ours, the leaf first */
	EVP_PKEY *private_key;
	X509_STORE *store;
	STACK_OF(X509_CRL) * crls; /* the file's, then the imported ones that are newer */
	int file_crl_count;
	STACK_OF(X509) * cas;  /* the trusted ones, and our chain */
	X509 *first_to_expire; /* of our certificate and the CAs above it */
};

/* An identity with its evidence. */
struct weft__peer {
	struct weft__identity identity;
	bool server;
	uint8_t key_id[WEFT__SECURE_KEY_ID_BYTES];
	STACK_OF(X509) * chain; /* as the peer sent it */
};

/* ---- module.c ---- */

/* Returns whether OpenSSL's allocations are protected from core dumps. Thread: any. */
bool weft__secure_init(void);

/* ---- snapshot.c ---- */

void weft__credentials_text_clear(struct weft__credentials_text *source);
/* Takes the source's texts, also when it fails. If own_refusal is set, the error message says why. */
int weft__snapshot_open(struct weft__credentials_text *source, bool member, struct weft__snapshot **out);
void weft__snapshot_release(struct weft__snapshot *snapshot);
/* The key with this id (NULL: the first for our role), or NULL. */
const struct weft__key *weft__snapshot_key(const struct weft__snapshot *snapshot, const uint8_t *id);

/* ---- credentials.c ---- */

/* Gives a reference to the current snapshot. */
struct weft__snapshot *weft__credentials_snapshot(struct weft__credentials *credentials);
int weft__credentials_open(const struct weft__credentials_opts *opts, struct weft__credentials **out);
void weft__credentials_close(struct weft__credentials *credentials);
int weft__credentials_reload(struct weft__credentials *credentials);
int weft__credentials_replace(struct weft__credentials *credentials, const void *delegated, size_t len);
void weft__credentials_identity(struct weft__credentials *credentials, struct weft__identity *out);
void weft__credentials_key_hint(struct weft__credentials *credentials, uint8_t out[WEFT__SECURE_KEY_ID_BYTES]);
int weft__credentials_import_crls(struct weft__credentials *credentials, const char *text);
bool weft__credentials_are_revoked(struct weft__credentials *credentials);
uint64_t weft__credentials_hash(struct weft__credentials *credentials);

/* ---- crls.c ---- */

/* Whether a CA that the snapshot knows has signed the CRL, and it is newer than the snapshot's with the same scope. */
bool weft__crl_is_news(const struct weft__snapshot *snapshot, X509_CRL *crl);
/* Keeps the newest CRL of each scope in `all`, with a reference. False: no memory. */
bool weft__crl_merge(const struct weft__snapshot *snapshot, STACK_OF(X509_CRL) * all, X509_CRL *crl);
int weft__crls_export(struct weft__credentials *credentials, struct iovec *out);

/* ---- problems.c ---- */

/* Raises or clears the problems of the certificate and the CRLs in a TLS directory. expiry, if not NULL, holds its gauge. */
void weft__certificate_report(const struct weft__snapshot *snapshot, const char *directory,
			      struct weft_metric **expiry);

/* ---- delegate.c ---- */

int weft__delegate(struct weft__credentials *credentials, struct iovec *out);
/* The reverse. `out` may be written on failure too. */
int weft__delegated_read(const void *delegated, size_t len, struct weft__credentials_text *out);

/* ---- verify.c ---- */

/* Sets the error message. */
enum weft__refusal weft__refuse(enum weft__refusal refusal, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
void weft__key_identity(const struct weft__key *key, struct weft__identity *out);
/* The identity that a chain claims; it checks nothing. */
void weft__chain_identity(const STACK_OF(X509) * chain, struct weft__identity *out);
/* Checks the peer's evidence, and fills in its identity. */
enum weft__refusal weft__verify(const struct weft__snapshot *snapshot, struct weft__peer *peer);
void weft__identity_close(struct weft__identity *identity);
enum weft__refusal weft__check_name(const struct weft__identity *identity, const char *name);
enum weft__refusal weft__recheck(struct weft__credentials *credentials, const struct weft__identity *identity);
const char *weft__explain(unsigned int refusal);

/* ---- tls.c ---- */

/* A context without certificates; NULL if that fails. */
SSL_CTX *weft__tls_context(void);
/* A handshake of the snapshot with itself. */
enum weft__refusal weft__tls_self_test(struct weft__snapshot *snapshot);
int weft__tls_open(struct weft__credentials *credentials, const struct weft__tls_opts *opts, struct weft__tls **out);
void weft__tls_close(struct weft__tls *tls);
int weft__tls_step(struct weft__tls *tls, const void *data, size_t len, struct iovec *flight);
int weft__tls_export(struct weft__tls *tls, const char *label, const void *context, size_t context_len, void *out,
		     size_t len);
int weft__tls_cipher(struct weft__tls *tls, const char *label, const void *context, size_t context_len,
		     struct weft__cipher **out);
int weft__tls_identity(struct weft__tls *tls, struct weft__identity **out);
int weft__tls_set_policy(struct weft__tls *tls, unsigned int policy);
void weft__tls_allow_psk_only(struct weft__tls *tls);
enum weft__aead weft__tls_aead(const struct weft__tls *tls);

/* ---- negotiate.c ---- */

/* Gives a client its list of ciphers. False: no memory. */
bool weft__negotiate_offer(SSL *ssl, unsigned int policy);
/* The server's choice from such a list; WEFT__AEAD_NONE if nothing is in common. */
enum weft__aead weft__negotiate_select(unsigned int policy, const unsigned char *list, size_t len);
/* The cipher of a finished handshake; WEFT__AEAD_NONE if the server has chosen one that we did not offer. */
enum weft__aead weft__negotiate_result(const SSL *ssl, unsigned int policy);

/* ---- aegis.c ---- */

/* libsodium's functions for one cipher, in combined mode. */
struct weft__aegis {
	int (*encrypt)(uint8_t *out, unsigned long long *out_len, const uint8_t *text, unsigned long long len,
		       const uint8_t *header, unsigned long long header_len, const uint8_t *unused,
		       const uint8_t *nonce, const uint8_t *key);
	int (*decrypt)(uint8_t *out, unsigned long long *out_len, uint8_t *unused, const uint8_t *sealed,
		       unsigned long long len, const uint8_t *header, unsigned long long header_len,
		       const uint8_t *nonce, const uint8_t *key);
};

/* Finds the functions with this prefix. False: this host lacks the library or the instructions. */
bool weft__aegis_load(const char *prefix, struct weft__aegis *out);

/* ---- cipher.c ---- */

/* Finds the back ends. Call once. */
void weft__cipher_init(void);
bool weft__aead_is_available(enum weft__aead aead);
int weft__aead_open(enum weft__aead aead, const uint8_t material[WEFT__SECURE_MATERIAL_BYTES],
		    enum weft__cipher_backend backend, struct weft__cipher **out);
int weft__cipher_open(const uint8_t material[WEFT__SECURE_MATERIAL_BYTES], enum weft__cipher_backend backend,
		      struct weft__cipher **out);
void weft__cipher_close(struct weft__cipher *cipher);
int weft__cipher_next(const struct weft__cipher *cipher, struct weft__cipher **next);
const char *weft__cipher_backend(const struct weft__cipher *cipher);
void weft__cipher_seal(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
		       size_t header_len, const struct iovec *pieces, unsigned int count, void *out);
bool weft__cipher_unseal(struct weft__cipher *cipher, const uint8_t nonce[WEFT__SECURE_NONCE_BYTES], const void *header,
			 size_t header_len, const void *sealed, size_t len, void *out);

#endif
