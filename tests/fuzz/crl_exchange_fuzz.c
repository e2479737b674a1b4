/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any messages of weftd's CRL exchange. The node and the overlay are mocks. Only a text with the offered hash may be imported, and
 * only bytes of the member's own text may be sent.
 *
 * The input is records: flags, a message type, total and offset in bytes, a length, and a chunk of that length.
 */
#include "fuzz.h"
#include "members/crls.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/hash.h>

enum { OWN_HASH = 1, CHUNK_HASH = 2, RAW = 4, TIME_PASSES = 8, LARGE_TOTAL = 16 };
#define RECORD_HEADER_BYTES 5
#define HEADER_BYTES 32

static struct crls crls;
static char own_text[UINT8_MAX + 1];
static uint64_t now_ns;

uint64_t weft_worker_now(const struct weft_worker *worker)
{
	(void)worker;
	return now_ns;
}

void weft_timer_init(struct weft_timer *timer, weft_timer_fn *fire, void *user)
{
	*timer = (struct weft_timer){.fire = fire, .user = user};
}

void weft_timer_set(struct weft_worker *worker, struct weft_timer *timer, uint64_t deadline_ns)
{
	(void)worker;
	timer->deadline_ns = deadline_ns;
}

void weft_timer_cancel(struct weft_worker *worker, struct weft_timer *timer)
{
	(void)worker, (void)timer;
}

void weft_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_overlay_member){.id = 1, .is_neighbour = true}, user);
}

int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data, size_t len_bytes)
{
	uint64_t header[4];

	(void)mesh, (void)member, (void)service;
	WEFT_ASSERT(len_bytes >= HEADER_BYTES);
	memcpy(header, data, HEADER_BYTES);
	len_bytes -= HEADER_BYTES;
	if (len_bytes) {
		WEFT_ASSERT(le64toh(header[3]) + len_bytes <= strlen(own_text));
		WEFT_ASSERT(memcmp((const char *)data + HEADER_BYTES, own_text + le64toh(header[3]), len_bytes) == 0);
	}
	return 0;
}

int weft_node_export_crls(struct weft_node *node, uint64_t *version, char **out)
{
	(void)node;
	++*version;
	*out = strdup(own_text);
	return *out ? 0 : -WEFT_ENOMEM;
}

int weft_node_import_crls(struct weft_node *node, const char *text)
{
	(void)node;
	WEFT_ASSERT(weft_hash_string(text) == crls.fetch.of.hash);
	memset(own_text, 0, sizeof own_text);
	memcpy(own_text, text, strnlen(text, sizeof own_text - 1));
	return 0;
}

static void deliver(const uint8_t *record, size_t len_bytes)
{
	char chunk[UINT8_MAX + 1] = "", message[HEADER_BYTES + UINT8_MAX];
	uint64_t hash = crls.fetch.of.hash, total_bytes = (uint64_t)record[2] << (record[0] & LARGE_TOTAL ? 19 : 0);
	size_t header_bytes = record[0] & RAW ? 0 : HEADER_BYTES;

	memcpy(chunk, record + RECORD_HEADER_BYTES, len_bytes);
	if (record[0] & (OWN_HASH | CHUNK_HASH))
		hash = weft_hash_string(record[0] & OWN_HASH ? own_text : chunk);
	memcpy(message, (uint64_t[]){htole64(record[1]), htole64(hash), htole64(total_bytes), htole64(record[3])},
	       header_bytes);
	memcpy(message + header_bytes, chunk, len_bytes);
	crls_on_message(&crls, &(struct weft_overlay_message){.origin = 1,
							      .data = message,
							      .len_bytes = header_bytes + len_bytes});
	if (record[0] & TIME_PASSES) {
		now_ns += UINT64_C(3000000000);
		crls.timer.fire(&crls.timer, crls.timer.user);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	strcpy(own_text, "own");
	now_ns = 1;
	crls_attach(&crls, NULL, NULL, (struct weft_mesh *)&crls);
	for (size_t at = 0, chunk_bytes; at + RECORD_HEADER_BYTES <= len_bytes;
	     at += RECORD_HEADER_BYTES + chunk_bytes) {
		chunk_bytes = MIN(data[at + 4], len_bytes - at - RECORD_HEADER_BYTES);
		deliver(data + at, chunk_bytes);
	}
	crls_detach(&crls);
	return 0;
}
