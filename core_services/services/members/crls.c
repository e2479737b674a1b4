/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member offers the hash of its CRLs to its neighbours, often after a change. One that does not know the hash fetches the text, a chunk
 * per round trip. Lost messages need no handling: a stalled fetch gives way to the next offer.
 */
#include "members/crls.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft/log.h>

#define OFFER_NS UINT64_C(1000000000)
#define EAGER_NS (10 * OFFER_NS)
#define IDLE_OFFER_NS (30 * OFFER_NS)
#define STALL_NS UINT64_C(2000000000)
#define TEXT_MAX_BYTES (64u << 20)
#define CHUNK_BYTES (WEFT_OVERLAY_MESSAGE_MAX - sizeof(struct crl_header))

enum crl_message_type { CRL_OFFER = 1, CRL_GET, CRL_CHUNK };

/* Little-endian. The bytes of a chunk follow. */
struct crl_header {
	uint64_t type, hash, total_bytes, offset_bytes;
};

static void send_message(struct crls *crls, uint64_t member, enum crl_message_type type, const struct crl_text *of,
			 uint64_t offset_bytes)
{
	uint8_t message[WEFT_OVERLAY_MESSAGE_MAX];
	struct crl_header header = {htole64(type), htole64(of->hash), htole64(of->len_bytes), htole64(offset_bytes)};
	size_t chunk_bytes = type == CRL_CHUNK ? MIN(of->len_bytes - offset_bytes, CHUNK_BYTES) : 0;

	memcpy(message, &header, sizeof header);
	if (chunk_bytes)
		memcpy(message + sizeof header, of->text + offset_bytes, chunk_bytes);
	(void)weft_mesh_send(crls->mesh, member, WEFT__MESH_MEMBERS, message, sizeof header + chunk_bytes);
}

static void offer(const struct weft_overlay_member *member, void *user)
{
	struct crls *crls = user;

	if (member->is_neighbour)
		send_message(crls, member->id, CRL_OFFER, &crls->own, 0);
}

static int refresh(struct crls *crls)
{
	char *text;
	int rc = weft_node_export_crls(crls->node, &crls->version, &text);

	if (rc < 0)
		return rc;
	free(crls->own.text);
	crls->own = (struct crl_text){text, strlen(text), weft_hash_string(text)};
	crls->changed_ns = weft_worker_now(crls->worker);
	crls->seen_count = 0; /* our CAs may have changed too */
	return 0;
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct crls *crls = user;
	uint64_t now_ns = weft_worker_now(crls->worker);

	(void)refresh(crls);
	if (crls->own.len_bytes &&
	    (now_ns < crls->changed_ns + EAGER_NS || now_ns > crls->offered_ns + IDLE_OFFER_NS)) {
		weft_mesh_members(crls->mesh, offer, crls);
		crls->offered_ns = now_ns;
	}
	weft_timer_set(crls->worker, timer, now_ns + OFFER_NS);
}

void crls_on_member(struct crls *crls, const struct weft_overlay_member *member)
{
	if (crls->mesh && member->state == WEFT_OVERLAY_ALIVE)
		crls->changed_ns = weft_worker_now(crls->worker);
}

static void end_fetch(struct crls *crls)
{
	free(crls->fetch.of.text);
	crls->fetch.of.text = NULL;
}

static void request_chunk(struct crls *crls)
{
	crls->fetch.progress_ns = weft_worker_now(crls->worker);
	send_message(crls, crls->fetch.member, CRL_GET, &crls->fetch.of, crls->fetch.received_bytes);
}

static void on_offer(struct crls *crls, uint64_t member, const struct crl_header *header)
{
	if (member == crls->fetch.member && header->hash != crls->fetch.of.hash)
		end_fetch(crls); /* it no longer has that text */
	if (header->hash == crls->own.hash || !header->total_bytes || header->total_bytes > TEXT_MAX_BYTES ||
	    (crls->fetch.of.text && weft_worker_now(crls->worker) < crls->fetch.progress_ns + STALL_NS))
		return;
	for (uint64_t i = 0; i < MIN(crls->seen_count, CRLS_SEEN_MAX); i++)
		if (crls->seen[i] == header->hash)
			return;
	/* Any member with the same text can continue a stalled fetch. */
	if (!crls->fetch.of.text || header->hash != crls->fetch.of.hash) {
		end_fetch(crls);
		crls->fetch.of = (struct crl_text){calloc(1, header->total_bytes + 1), header->total_bytes,
						   header->hash};
		crls->fetch.received_bytes = 0;
	}
	crls->fetch.member = member;
	if (crls->fetch.of.text)
		request_chunk(crls);
}

static void import(struct crls *crls)
{
	int rc = weft_node_import_crls(crls->node, crls->fetch.of.text);

	if (rc < 0)
		weft_log(WEFT_LOG_WARN, "security", "cannot apply a member's CRLs: %s", weft_last_error());
	if (refresh(crls) == 0)
		weft_timer_set(crls->worker, &crls->timer, 0);
	if (rc != -WEFT_ENOMEM)
		crls->seen[crls->seen_count++ % CRLS_SEEN_MAX] = crls->fetch.of.hash;
	end_fetch(crls);
}

static void on_chunk(struct crls *crls, const struct crl_header *header, const void *chunk, size_t len_bytes)
{
	struct crl_text *of = &crls->fetch.of;

	if (!of->text || header->hash != of->hash || header->offset_bytes != crls->fetch.received_bytes || !len_bytes ||
	    len_bytes > of->len_bytes - header->offset_bytes)
		return;
	memcpy(of->text + header->offset_bytes, chunk, len_bytes);
	crls->fetch.received_bytes += len_bytes;
	if (crls->fetch.received_bytes < of->len_bytes)
		request_chunk(crls);
	else if (weft_hash_string(of->text) == of->hash)
		import(crls);
	else
		end_fetch(crls);
}

bool crls_on_message(struct crls *crls, const struct weft_overlay_message *message)
{
	struct crl_header header;

	if (!crls->mesh || message->len_bytes < sizeof header)
		return false;
	memcpy(&header, message->data, sizeof header);
	header = (struct crl_header){le64toh(header.type), le64toh(header.hash), le64toh(header.total_bytes),
				     le64toh(header.offset_bytes)};
	if (header.type == CRL_OFFER)
		on_offer(crls, message->origin, &header);
	else if (header.type == CRL_GET && header.hash == crls->own.hash && header.offset_bytes < crls->own.len_bytes)
		send_message(crls, message->origin, CRL_CHUNK, &crls->own, header.offset_bytes);
	else if (header.type == CRL_CHUNK)
		on_chunk(crls, &header, (const char *)message->data + sizeof header,
			 message->len_bytes - sizeof header);
	return header.type >= CRL_OFFER && header.type <= CRL_CHUNK;
}

void crls_attach(struct crls *crls, struct weft_node *node, struct weft_worker *worker, struct weft_mesh *mesh)
{
	*crls = (struct crls){.node = node, .worker = worker};
	if (refresh(crls) == -WEFT_ENOENT)
		return;
	crls->mesh = mesh;
	weft_timer_init(&crls->timer, on_timer, crls);
	weft_timer_set(worker, &crls->timer, 0);
}

void crls_detach(struct crls *crls)
{
	if (!crls->mesh)
		return;
	weft_timer_cancel(crls->worker, &crls->timer);
	end_fetch(crls);
	free(crls->own.text);
	*crls = (struct crls){0};
}
