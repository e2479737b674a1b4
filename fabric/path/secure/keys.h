/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of an encrypted path. The runner makes them in the handshake and frees them; in between the path's worker uses them.
 */
#ifndef PATH_KEYS_H
#define PATH_KEYS_H

#include <weft/list.h>
#include <weft/net.h>
#include <weft_internal/session.h>

/* Packets after which the sender changes its key: half of the limit in RFC 9001, section 6.6, since a timer does it. */
#define WEFT__KEY_UPDATE_PACKETS (UINT32_C(1) << 22)

struct weft__path;
struct weft__path_device;
struct weft__path_port;

enum weft__verdict {
	WEFT__VERDICT_NONE,
	WEFT__VERDICT_GONE,      /* the peer has confirmed that it no longer has the path */
	WEFT__VERDICT_UNTRUSTED, /* its credentials are no longer accepted */
};

/* The key of the next epoch. While it is wanted, the runner owns the cipher, and the worker keeps the current key. */
struct weft__next_key {
	_Atomic enum { WEFT__KEY_UNUSED, WEFT__KEY_WANTED, WEFT__KEY_READY } state;
	struct weft__cipher *cipher;
};

struct weft__path_keys {
	/* the worker's */
	const struct weft__secure *module;
	struct weft__cipher *tx, *rx;
	uint32_t seal_count;       /* part of the nonce: a packet number is used again if the net refuses the packet */
	uint32_t epoch_seal_count; /* seal_count when tx_epoch began */
	uint64_t epoch_number;     /* the first packet number of tx_epoch */
	uint64_t query_ns;         /* until then, resets are ignored */
	uint32_t chunk_aad;        /* WEFT__SEAL_CHUNK_AAD, or 0 if the peer lacks that feature */
	uint8_t tx_epoch, rx_epoch;

	struct weft__next_key tx_next, rx_next;

	/* Flags without data, so relaxed; but for is_released. */
	_Atomic bool was_reset;   /* from the worker */
	_Atomic bool is_released; /* from the worker, which is done with all of this */
	_Atomic uint8_t verdict;  /* from the runner: enum weft__verdict */

	/* the runner's; session->auth and session->aead never change, and the worker reads them */
	struct weft__session *session;
	struct weft_list in_device;
	struct weft_net_address address;
	uint64_t untrusted_ns; /* when the peer is given up unless it authenticates again; 0: it is trusted */
	bool is_renewing;
};

/* Where a port's packets are encrypted and decrypted to. NULL on a port without keys. */
struct weft__port_secure {
	struct weft__secure_buffers *buffers;
	unsigned char *next;            /* where the next packet of the burst is decrypted to */
	const struct weft_net_rx *last; /* the one that was decrypted last, or NULL */
};

/* ---- encrypt.c. Thread: the port's ---- */

/* False: no memory. */
bool weft__port_secure_init(struct weft__path_port *port);
void weft__port_secure_fini(struct weft__path_port *port);
/* As the net's tx, for at most WEFT__TX_BURST packets. The packets themselves are not changed. */
unsigned int weft__encrypt_tx(struct weft__path *path, const struct weft_net_tx *packets, unsigned int count);
/* Call it for each new burst. */
void weft__decrypt_begin(struct weft__path_port *port);
/*
 * Replaces a packet of the burst by its plain text, which lasts as long as the burst. True: it belongs to an existing path, and is
 * authentic if that path has keys. False: it was rejected.
 */
bool weft__decrypt_packet(struct weft__path_port *port, struct weft_net_rx *packet);
/* Decrypts up to count packets that continue the chunk in packets[-1], each with len_bytes of data, to `to`. Returns how many. */
unsigned int weft__decrypt_chunks(struct weft__path *path, const struct weft_net_rx *packets, unsigned int count,
				  uint32_t len_bytes, char *to);
/* Key updates, from the path's timer. */
void weft__keys_update(struct weft__path *path);

/* ---- renew.c ---- */

void weft__renewals_start(struct weft__path_device *device);
/* Frees all keys. */
void weft__renewals_stop(struct weft__path_device *device);
/* Gives a path the keys of a finished session. Takes the session, unless it returns false: no memory. Thread: runner. */
bool weft__keys_install(struct weft__path *path, struct weft__session *session);
/* The path is being freed. Thread: its owner. */
void weft__keys_release(struct weft__path *path);
/* Has the runner derive one of the path's next keys. Thread: the port's. */
void weft__keys_want_next(struct weft__path *path, struct weft__next_key *next);
/* A reset proves nothing: has the runner ask the peer whether it still has the path. Thread: the port's. */
void weft__keys_on_reset(struct weft__path *path);
/* Whether both are the same holder of credentials. */
bool weft__is_same_auth(const struct weft_auth *one, const struct weft_auth *other);
/* Whether the new session is with the same holder of credentials, which still cover its node's name. */
bool weft__is_same_peer(const struct weft__session *old, const struct weft__session *new);
/* The hello of a renewal of that path. */
void weft__renewal_query(const struct weft__path_keys *keys, struct weft_hello *query);
/* Answers the peer's renewal, whose hello is in `query`. May exchange the session's identity. Thread: runner. */
void weft__renewal_answer(struct weft__path_device *device, struct weft__session *session,
			  const struct weft_hello *query, struct weft_hello *answer);
/* Our renewal has ended: with error 0, session and answer are valid. Thread: runner. */
void weft__renewal_end(struct weft__path_device *device, struct weft__path_keys *keys, int error,
		       struct weft__session *session, const struct weft_hello *answer);

#endif
