/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listener's side of the TLS handshake. Until a peer has authenticated, it has nothing but a half-open handshake; with
 * shared keys not even that, since its first packet must prove the key.
 */
#include "path/device.h"
#include "path/handshake/accepted.h"
#include "path/handshake/retry_time.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

struct half_open {
	struct weft_list link;
	struct weft__session *session;
	struct weft_net_address from;
	uint64_t from_path, until_ns;
	uint64_t incarnation; /* of a peer that asks for the shared link; else 0 */
	unsigned int source;
};

static void drop(struct weft__path_device *device, struct half_open *entry)
{
	weft_list_remove(&entry->link);
	device->secure.half_open_count--;
	weft__session_close(entry->session);
	free(entry);
}

void weft__half_open_expire(struct weft__path_device *device, uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &device->secure.half_open) {
		struct half_open *entry = WEFT_CONTAINER_OF(at, struct half_open, link);

		if (entry->until_ns > now_ns)
			return;
		drop(device, entry);
	}
}

bool weft__half_open_has_shared_link(struct weft__path_device *device, uint64_t incarnation)
{
	WEFT_LIST_FOR_EACH(at, &device->secure.half_open)
		if (WEFT_CONTAINER_OF(at, struct half_open, link)->incarnation == incarnation)
			return true;
	return false;
}

/* A full table must not keep other hosts out: the host that has most gives up its newest, if it has `least` or more. */
static bool evict(struct weft__path_device *device, unsigned int least)
{
	uint16_t counts[WEFT__SOURCES] = {0};
	struct half_open *victim = NULL;

	WEFT_LIST_FOR_EACH(at, &device->secure.half_open) {
		struct half_open *entry = WEFT_CONTAINER_OF(at, struct half_open, link);

		if (++counts[entry->source] >= least) {
			least = counts[entry->source];
			victim = entry;
		}
	}
	if (victim)
		drop(device, victim);
	return victim;
}

/* The request's handshake, begun if this is its first packet and there is room; else NULL. */
static struct half_open *find_or_begin(struct weft__path_device *device, const struct weft__handshake *request,
				       const struct weft_net_address *from)
{
	unsigned int source = weft__source_index(device, from), of_source = 0;
	struct half_open *entry;

	WEFT_LIST_FOR_EACH(at, &device->secure.half_open) {
		entry = WEFT_CONTAINER_OF(at, struct half_open, link);
		if (entry->from_path == request->from_path && memcmp(&entry->from, from, sizeof *from) == 0)
			return entry;
		of_source += entry->source == source;
	}
	if (request->piece.offset || !request->piece.len_bytes)
		return NULL;
	if (device->secure.half_open_count == WEFT__HALF_OPEN_MAX
		    ? !evict(device, of_source + 2)
		    : of_source >= WEFT__HALF_OPEN_MAX - device->secure.half_open_count)
		return NULL;
	entry = malloc(sizeof *entry);
	if (!entry)
		return NULL;
	*entry = (struct half_open){.session = weft__session_open_negotiated(device->opts.security, true, NULL),
				    .from = *from,
				    .from_path = request->from_path,
				    .until_ns = weft__device_now(device) + 2 * WEFT__COOKIE_LIFE_NS,
				    .incarnation = weft__simultaneous_applies(device, request) ? request->incarnation
											       : 0,
				    .source = source};
	if (!entry->session) {
		free(entry);
		return NULL;
	}
	weft_list_push_back(&device->secure.half_open, &entry->link);
	device->secure.half_open_count++;
	return entry;
}

static void refuse(struct weft__path_device *device, const struct weft__handshake *request,
		   const struct weft_net_rx *packet, enum weft__refusal refusal, uint64_t proof)
{
	struct weft__handshake reply = {.form = WEFT__FORM_REFUSE,
					.to_path = request->from_path,
					.incarnation = proof,
					.features = weft__device_mode(device),
					.code = WEFT_EACCES,
					.hello = {1, {(unsigned char)refusal}}};

	weft__tls_log_refusal(device, &packet->from, refusal);
	weft__listener_reply(device, packet, request, &reply);
}

static void answer_renewal(struct weft__path_device *device, struct weft__session *session,
			   const struct weft__handshake *request, const struct weft_net_rx *packet)
{
	struct weft__handshake reply = {.form = WEFT__FORM_ACCEPT, .to_path = request->from_path};

	weft__renewal_answer(device, session, &request->hello, &reply.hello);
	weft__tls_seal_hello(session, &reply);
	weft__accepted_add(device, request, &packet->from, &reply);
	weft__listener_reply(device, packet, request, &reply);
}

/* The peer has authenticated. May take the entry's session. */
static enum weft__refusal complete(struct weft__path_device *device, struct half_open *entry,
				   struct weft__handshake request, const struct weft_net_rx *packet)
{
	enum weft__refusal refusal;

	if (!weft__tls_open_hello(entry->session, &request))
		return WEFT__REFUSAL_PROTOCOL;
	if (request.features & WEFT__FEATURE_RENEWAL) {
		answer_renewal(device, entry->session, &request, packet);
		return WEFT__REFUSAL_NONE;
	}
	refusal = weft__session_admit(entry->session, &request.hello);
	if (!refusal)
		weft__listener_accept(device, &request, packet, &entry->session);
	return refusal;
}

static void on_piece(struct weft__path_device *device, const struct weft__handshake *request,
		     const struct weft_net_rx *packet)
{
	struct weft__handshake reply = {.form = WEFT__FORM_TLS, .to_path = request->from_path};
	struct half_open *entry = find_or_begin(device, request, &packet->from);
	enum weft__refusal refusal;

	if (request->piece.refusal) {
		weft__refused_by_peer(device->opts.security, request->piece.refusal);
		weft__tls_log_refusal(device, &packet->from, request->piece.refusal);
		if (entry)
			drop(device, entry);
		return;
	}
	if (!entry) {
		if (request->piece.offset) /* it has ended or timed out; else the connector retransmits */
			weft__listener_refuse(device, request, packet, -WEFT_EAGAIN);
		return;
	}
	refusal = weft__tls_take_piece(entry->session, &request->piece);
	if (!refusal && (!entry->session->out_bytes || request->piece.acked > entry->session->out_bytes)) {
		weft_set_error_static(WEFT_EPROTO, "the peer's handshake is malformed");
		refusal = WEFT__REFUSAL_PROTOCOL; /* among others, a ClientHello that takes more than one packet */
	}
	if (!refusal && !weft__session_is_done(entry->session)) {
		weft__tls_put_piece(entry->session, request->piece.acked, request->piece.packet_bytes, &reply);
		weft__listener_reply(device, packet, request, &reply);
		return;
	}
	if (!refusal)
		refusal = complete(device, entry, *request, packet);
	if (refusal)
		refuse(device, request, packet, refusal, entry->session->revocation_proof);
	drop(device, entry);
}

bool weft__tls_server_on_request(struct weft__path_device *device, const struct weft__handshake *request,
				 const struct weft_net_rx *packet)
{
	const struct weft__security *security = device->opts.security;
	uint64_t mode = request->features & WEFT__FEATURE_MODES;

	if (request->form == WEFT__FORM_CONNECT && !mode && (!security || security->allow_plaintext)) {
		if (security)
			weft__tls_log_plaintext(device, &packet->from);
		return false;
	}
	if (request->form == WEFT__FORM_TLS && security && mode == weft__device_mode(device)) {
		uint64_t began_ns = weft__device_now(device);

		on_piece(device, request, packet);
		weft__retry_time_charge(&device->secure.busy_until_ns, began_ns, weft__device_now(device));
	} else {
		refuse(device, request, packet, weft__tls_refuse_mode(device, mode), 0);
	}
	return true;
}
