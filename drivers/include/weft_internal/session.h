/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A security session with one peer: a TLS 1.3 handshake as two byte streams, and then the peer's identity and a key for each
 * direction. It does no I/O: the datagram paths and the verbs driver each carry the streams. Not installed. Thread: runner.
 *
 * A function that returns a refusal sets the error message unless it returns WEFT__REFUSAL_NONE.
 */
#ifndef WEFT_INTERNAL_SESSION_H
#define WEFT_INTERNAL_SESSION_H

#include <weft/driver.h>
#include <weft_internal/secure.h>

#define WEFT__SESSION_STREAM_MAX ((size_t)2 * WEFT__SECURE_FLIGHT_MAX)
#define WEFT__SESSION_BINDING_BYTES 32
#define WEFT__SESSION_NODE_MAX 64
#define WEFT__SESSION_POLL_NS UINT64_C(1000000000)
#define WEFT__REFUSAL_LOGS 32u

/* A node's credentials and policy, which all of its devices share. */
struct weft__security {
	const struct weft__secure *module;
	struct weft__credentials *credentials;
	bool is_imported;                          /* from the host's member, which can therefore pose as any peer */
	bool certificates;                         /* else shared keys */
	_Atomic bool allow_plaintext, allow_verbs; /* an import may change them */
	_Atomic bool is_withdrawn;                 /* imported credentials are void, so no peer is accepted */
	/* The member that sends revocations has been silent, so verbs carries nothing. An older libweft has zero padding here. */
	_Atomic bool is_fenced;
	/* Copies the node's name out of a hello; false: it is malformed. */
	bool (*node_of)(const struct weft_hello *hello, char name[WEFT__SESSION_NODE_MAX + 1]);
	_Atomic unsigned int
		generation;           /* changes when peers must be checked again. Relaxed: the module has its lock */
	_Atomic unsigned int reloads; /* how often the credentials have changed; relaxed too */
	/* When a peer that we called last proved that our certificate is revoked, and `reloads` then. Relaxed: they only advise. */
	_Atomic uint64_t revoked_ns;
	_Atomic unsigned int revoked_reloads;
	uint64_t reload_ns, recheck_ns;     /* when those are due */
	_Atomic unsigned int cipher_policy; /* see ciphers.h; an import may change it */
	_Atomic bool has_logged_fallback;
	bool is_memory_shared; /* processes of other users can read the node's buffers */
	bool allows_psk_only;  /* see WEFT_NODE_PSK_ONLY */
	/* Whether a hello asks for the one link that two nodes share, whichever of them connects. NULL: none does. */
	bool (*is_shared_link)(const struct weft_hello *hello);
};

struct weft__session {
	struct weft__security *security;
	struct weft__tls *tls; /* NULL once the handshake is done */
	bool is_server;
	unsigned char *out; /* our stream so far */
	uint32_t out_bytes, in_bytes;
	unsigned int reloads;      /* of our credentials, when the last handshake with the peer began */
	bool is_revoked;           /* the handshake failed because either side's certificate is */
	uint64_t revocation_proof; /* a secret of both ends, which a server reveals if the client is revoked; 0: none */

	/* Once it is done: */
	struct weft__cipher *tx, *rx;
	struct weft__identity *identity;
	unsigned int generation; /* of the credentials that accepted the identity */
	struct weft_auth auth;
	unsigned char binding[WEFT__SESSION_BINDING_BYTES]; /* a secret of both ends that names the session */
	uint64_t keepalive_key[2];             /* for SipHash, little-endian; never changes, and workers read it */
	char node[WEFT__SESSION_NODE_MAX + 1]; /* the peer's name, once its hello was admitted */
	enum weft__aead aead;                  /* WEFT__AEAD_NONE while it is being negotiated */
};

/* When the next warning may be logged, by a hash of host and reason. Zero-initialised. */
struct weft__refusal_log {
	uint64_t next_ns[WEFT__REFUSAL_LOGS];
};

/* Reloads the files if they have changed. Thread: any. */
void weft__security_reload(struct weft__security *security);
/* Reloads changed files, and advances the generation then and once a minute, for expiry. Call it every WEFT__SESSION_POLL_NS. */
void weft__security_poll(struct weft__security *security, uint64_t now_ns);

/* A client's stream then holds its first flight. key_hint may be NULL. Gives; NULL: no memory. */
struct weft__session *weft__session_open(struct weft__security *security, bool is_server, const uint8_t *key_hint);
/* The same, and the peers choose a cipher and a key exchange mode. Not for modules, which an older libweft without that choice may load. */
struct weft__session *weft__session_open_negotiated(struct weft__security *security, bool is_server,
						    const uint8_t *key_hint);
/* Accepts NULL. */
void weft__session_close(struct weft__session *session);
/* Takes the next bytes of the peer's stream, and may append to ours. */
enum weft__refusal weft__session_feed(struct weft__session *session, const void *data, size_t len_bytes);

static inline bool weft__session_is_done(const struct weft__session *session)
{
	return !session->tls;
}

/* Encrypts our hello in place, and authenticates `fields` with it. Once per session, since the nonce is fixed. */
void weft__session_seal_hello(struct weft__session *session, const void *fields, size_t len_bytes,
			      struct weft_hello *hello);
/* False: the hello or the fields are not authentic. */
bool weft__session_open_hello(struct weft__session *session, const void *fields, size_t len_bytes,
			      struct weft_hello *hello);
/* Whether the peer's credentials cover this valid node name. */
enum weft__refusal weft__session_check_name(const struct weft__session *session, const char *node);
/* Checks the name in the peer's hello against its certificate, and records it. */
enum weft__refusal weft__session_admit(struct weft__session *session, const struct weft_hello *hello);
/* Whether the generation has changed since the identity was checked. */
bool weft__session_is_stale(const struct weft__session *session);
/* Checks the identity against the current credentials, if the session is stale. A refusal is returned only once. */
enum weft__refusal weft__session_recheck(struct weft__session *session);
/*
 * Whether our certificate or CRLs have changed since the last handshake, which must then be repeated: either side may have renewed
 * its certificate meanwhile, and a CRL would list only the new one.
 */
bool weft__session_needs_handshake(const struct weft__session *session);
/* After a repeated handshake: swaps the peer's identity for the one in `from`. */
void weft__session_take_identity(struct weft__session *session, struct weft__session *from);
/* A repeated handshake was refused; repeated may be NULL. Returns whether that ends a session whose identity is still accepted. */
bool weft__session_on_refusal(struct weft__session *session, const struct weft__session *repeated);

/* The refusal for a peer that has another mode ("none", "key" or "tls"). security may be NULL. */
enum weft__refusal weft__refuse_mode(const struct weft__security *security, const char *peer_mode);
/* Sets the error message for a refusal that the peer has sent. */
void weft__refused_by_peer(const struct weft__security *security, unsigned int refusal);
/* Logs the error message, at most once in 10 s for the same host and refusal. */
void weft__refusal_log(struct weft__refusal_log *log, uint64_t now_ns, const char *address, unsigned int refusal);
/* Logs the error message as the reason why an established peer is disconnected. */
void weft__session_log_closed(const struct weft__session *session);

#endif
