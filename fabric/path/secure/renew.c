/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of a device's paths, and their renewal: a new handshake beside a running path, in which the client names that path
 * by the secret binding of its session. It gives both ends the peer's current identity, so that credentials rotate without
 * interrupting traffic. And it says reliably whether the peer still has the path, which a reset cannot.
 */
#include "path/handshake/attempt.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/direct_socket.h>

#define UNTRUSTED_NS UINT64_C(5000000000) /* for a peer to show credentials that are accepted */
#define QUERY_INTERVAL_NS UINT64_C(100000000)
#define RECHECK_BATCH 16u /* each may verify a certificate chain, and the runner has other work */
#define RECHECK_PAUSE_NS UINT64_C(1000000)

/* An answer is one of these, then the name of the node that gives it. Without the name, it decides nothing. */
enum { UNKNOWN_PATH, RENEWED };

static struct weft__path_keys *keys_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft__path_keys, in_device);
}

/* Without memory, the next check tries again. */
static void derive(const struct weft__path_keys *keys, struct weft__cipher *const *current, struct weft__next_key *next)
{
	/* acquire: pairs with the release in weft__keys_want_next() */
	if (atomic_load_explicit(&next->state, memory_order_acquire) == WEFT__KEY_WANTED &&
	    keys->module->cipher_next(*current, &next->cipher) == 0)
		/* release: pairs with the acquire in is_ready() of encrypt.c */
		atomic_store_explicit(&next->state, WEFT__KEY_READY, memory_order_release);
}

void weft__keys_want_next(struct weft__path *path, struct weft__next_key *next)
{
	struct weft__path_device *device = weft__path_port(path)->device;

	/* release: pairs with the acquire in derive() */
	atomic_store_explicit(&next->state, WEFT__KEY_WANTED, memory_order_release);
	weft_work_post(device->opts.runner, &device->secure.on_reset, 0);
}

bool weft__keys_install(struct weft__path *path, struct weft__session *session)
{
	struct weft__path_keys *keys = calloc(1, sizeof *keys);

	if (!keys)
		return false;
	keys->module = session->security->module;
	keys->tx = session->tx;
	keys->rx = session->rx;
	keys->tx_epoch = keys->rx_epoch = 1;
	keys->chunk_aad = path->peer_features & WEFT__FEATURE_CHUNK_AAD ? WEFT__SEAL_CHUNK_AAD : 0;
	keys->session = session;
	keys->address = path->to;
	session->tx = session->rx = NULL;
	session->auth.encrypted = true;
	free(session->out);
	session->out = NULL;
	weft_list_push_back(&weft__path_port(path)->device->secure.keys, &keys->in_device);
	path->keys = keys;
	path->tag_bytes = weft__aead_tag_bytes(session->aead);
	return true;
}

void weft__keys_release(struct weft__path *path)
{
	if (path->keys) /* release: pairs with the acquire in is_released() */
		atomic_store_explicit(&path->keys->is_released, true, memory_order_release);
}

static bool is_released(struct weft__path_keys *keys)
{
	/* acquire: pairs with the release in weft__keys_release() */
	return atomic_load_explicit(&keys->is_released, memory_order_acquire);
}

static void keys_free(struct weft__path_keys *keys)
{
	weft_list_remove(&keys->in_device);
	keys->module->cipher_close(keys->tx);
	keys->module->cipher_close(keys->rx);
	keys->module->cipher_close(keys->tx_next.cipher);
	keys->module->cipher_close(keys->rx_next.cipher);
	weft__session_close(keys->session);
	free(keys);
}

/* ---- the outcome ---- */

static void end_path(struct weft__path_device *device, struct weft__path_keys *keys, enum weft__verdict verdict)
{
	if (verdict == WEFT__VERDICT_UNTRUSTED)
		weft__session_log_closed(keys->session);
	atomic_store_explicit(&keys->verdict, (uint8_t)verdict, memory_order_relaxed);
	weft__ports_notify(device, WEFT__PORT_VERDICTS);
}

bool weft__is_same_auth(const struct weft_auth *one, const struct weft_auth *other)
{
	return one->method == other->method && one->member == other->member && one->delegated == other->delegated &&
	       (one->method == WEFT_AUTH_KEY || strcmp(one->name, other->name) == 0); /* keys rotate */
}

bool weft__is_same_peer(const struct weft__session *old, const struct weft__session *new)
{
	return weft__is_same_auth(&old->auth, &new->auth) && !weft__session_check_name(new, old->node);
}

static void take_identity(struct weft__path_keys *keys, struct weft__session *from)
{
	weft__session_take_identity(keys->session, from);
	keys->untrusted_ns = 0;
}

void weft__renewal_query(const struct weft__path_keys *keys, struct weft_hello *query)
{
	memcpy(query->bytes, keys->session->binding, WEFT__SESSION_BINDING_BYTES);
	query->bytes[WEFT__SESSION_BINDING_BYTES] = keys->session->is_server;
	query->len_bytes = WEFT__SESSION_BINDING_BYTES + 1;
}

/*
 * Only the path's other end answers, or a peer could reflect our query and have our credentials taken for its own. In constant
 * time, since the binding is secret.
 */
static bool is_queried(const struct weft__session *session, const struct weft_hello *query)
{
	unsigned char difference = 0;

	if (query->len_bytes != WEFT__SESSION_BINDING_BYTES + 1 ||
	    query->bytes[WEFT__SESSION_BINDING_BYTES] != !session->is_server)
		return false;
	for (unsigned int i = 0; i < WEFT__SESSION_BINDING_BYTES; i++)
		difference |= session->binding[i] ^ query->bytes[i];
	return !difference;
}

/* The listener has the path as soon as it has our last flight, although its reply may be lost or late. */
static bool awaits_accept(struct weft__path_device *device, const struct weft_hello *query)
{
	WEFT_LIST_FOR_EACH(at, &device->connects) {
		struct weft__session *session = WEFT_CONTAINER_OF(at, struct weft__connect_attempt, link)->session;

		if (session && weft__session_is_done(session) && is_queried(session, query))
			return true;
	}
	return false;
}

void weft__renewal_answer(struct weft__path_device *device, struct weft__session *session,
			  const struct weft_hello *query, struct weft_hello *answer)
{
	size_t name_bytes = strnlen(device->opts.name, WEFT_NAME_MAX);

	answer->bytes[0] = UNKNOWN_PATH;
	memcpy(answer->bytes + 1, device->opts.name, name_bytes);
	answer->len_bytes = (uint16_t)(awaits_accept(device, query) ? 1 : 1 + name_bytes);
	WEFT_LIST_FOR_EACH(at, &device->secure.keys) {
		struct weft__path_keys *keys = keys_at(at);

		if (is_queried(keys->session, query) && !is_released(keys) &&
		    weft__is_same_peer(keys->session, session)) {
			take_identity(keys, session);
			answer->bytes[0] = RENEWED;
		}
	}
}

void weft__renewal_end(struct weft__path_device *device, struct weft__path_keys *keys, int error,
		       struct weft__session *session, const struct weft_hello *answer)
{
	const char *node = keys->session->node;

	keys->is_renewing = false;
	if (error == -WEFT_EACCES && (keys->untrusted_ns || weft__session_on_refusal(keys->session, session)))
		end_path(device, keys, WEFT__VERDICT_UNTRUSTED);
	/* Whoever controls the network can divert the query to another node, which would not know the path either. */
	if (error || answer->len_bytes != 1 + strlen(node) || memcmp(answer->bytes + 1, node, strlen(node)) != 0)
		return;
	if (answer->bytes[0] == RENEWED)
		take_identity(keys, session);
	else
		end_path(device, keys, WEFT__VERDICT_GONE);
}

/* ---- when to renew ---- */

static void check(struct weft__path_device *device, struct weft__path_keys *keys, uint64_t now_ns)
{
	bool was_reset = atomic_exchange_explicit(&keys->was_reset, false, memory_order_relaxed);

	derive(keys, &keys->tx, &keys->tx_next);
	derive(keys, &keys->rx, &keys->rx_next);
	if (weft__session_recheck(keys->session) && !keys->untrusted_ns)
		keys->untrusted_ns = now_ns + UNTRUSTED_NS;
	if (atomic_load_explicit(&keys->verdict, memory_order_relaxed))
		return;
	if (keys->untrusted_ns && now_ns >= keys->untrusted_ns) {
		weft_set_error_static(WEFT_EACCES,
				      "its credentials are no longer accepted, and it has shown no others");
		end_path(device, keys, WEFT__VERDICT_UNTRUSTED);
	} else if ((keys->untrusted_ns || was_reset || weft__session_needs_handshake(keys->session)) &&
		   !keys->is_renewing) {
		keys->is_renewing = weft__connect_renew(device, keys); /* else the next check or reset tries again */
	}
}

static void check_all(struct weft__path_device *device)
{
	uint64_t now_ns = weft__device_now(device);
	unsigned int rechecks = 0;

	WEFT_LIST_FOR_EACH(at, &device->secure.keys) {
		struct weft__path_keys *keys = keys_at(at);

		if (is_released(keys)) {
			if (!keys->is_renewing)
				keys_free(keys);
		} else if (weft__session_is_stale(keys->session) && rechecks++ == RECHECK_BATCH) {
			weft_timer_set(device->opts.runner, &device->secure.timer,
				       weft_worker_renew_now(device->opts.runner) + RECHECK_PAUSE_NS);
			return;
		} else {
			check(device, keys, now_ns);
		}
	}
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path_device *device = user;

	weft__security_poll(device->opts.security, weft__device_now(device));
	if (device->opts.security->is_imported && weft__direct_socket_of(device->listener))
		atomic_store_explicit(&device->opts.security->is_fenced, weft__data_verbs_is_fenced(device->listener),
				      memory_order_relaxed);
	weft__half_open_expire(device, weft__device_now(device));
	weft_timer_set(device->opts.runner, timer, weft__device_now(device) + WEFT__SESSION_POLL_NS);
	check_all(device);
}

static void on_reset(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	check_all(WEFT_CONTAINER_OF(item, struct weft__path_device, secure.on_reset));
}

void weft__keys_on_reset(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	if (now_ns < path->keys->query_ns)
		return;
	path->keys->query_ns = now_ns + QUERY_INTERVAL_NS;
	atomic_store_explicit(&path->keys->was_reset, true, memory_order_relaxed);
	weft_work_post(port->device->opts.runner, &port->device->secure.on_reset, 0);
}

void weft__renewals_start(struct weft__path_device *device)
{
	device->secure.on_reset.run = on_reset;
	weft_timer_init(&device->secure.timer, on_timer, device);
	weft_timer_set(device->opts.runner, &device->secure.timer, weft__device_now(device) + WEFT__SESSION_POLL_NS);
}

void weft__renewals_stop(struct weft__path_device *device)
{
	weft_timer_cancel(device->opts.runner, &device->secure.timer);
	weft_work_cancel(device->opts.runner, &device->secure.on_reset);
	WEFT_LIST_FOR_EACH(at, &device->secure.keys)
		keys_free(keys_at(at));
}
