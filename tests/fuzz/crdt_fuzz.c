/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages from other replicas, each after a length of two bytes. Whatever a replica accepts, it can read, change and pass on.
 */
#include "file_v1.h"
#include "fuzz.h"

#include <stdlib.h>
#include <sys/param.h>

static struct crdt_replica replica;

static void check_message(uint64_t to, const void *data, size_t len_bytes, void *user)
{
	const struct crdt_message *message = data;
	const struct crdt_record *record;

	(void)to;
	(void)user;
	if (len_bytes > CRDT_MESSAGE_MAX)
		abort();
	if (message->header.kind != CRDT_DELTA && message->header.kind != CRDT_PAGE)
		return;
	len_bytes -= sizeof message->header;
	for (size_t at = 0; at < len_bytes; at += record->size)
		if (!(record = weft__crdt_decode(message->body + at, len_bytes - at)))
			abort();
}

static void check_item(const struct weft_state_item *item, void *user)
{
	union crdt_record_buffer buffer;

	(void)user;
	if (weft__crdt_encode(item, &buffer) < 0 || !weft__crdt_decode(&buffer, buffer.record.size))
		abort();
}

/* Reads the text of entries and tombstones, as the access rules do. */
static int check_record(uint64_t from, const struct crdt_record *record, void *user)
{
	(void)user;
	if (!crdt_has_author(record) || weft__crdt_has_accepted(&replica.store, record))
		return 0;
	if (strlen(record->text) > WEFT_STATE_NAME_MAX || strlen(crdt_host(record)) > WEFT_NAME_MAX)
		abort();
	return *record->text == 'd' ? -WEFT_EACCES : from && *record->text == 'w' ? -WEFT_EAGAIN : 0;
}

static void load_as_file(const uint8_t *data, size_t len_bytes)
{
	char *aligned = malloc(len_bytes + 1);
	struct crdt_frame frame = {0};
	size_t valid_bytes;

	if (aligned && len_bytes)
		(void)weft__crdt_file_load(&replica, memcpy(aligned, data, len_bytes), len_bytes, &valid_bytes);
	free(aligned);
	weft__crdt_frame_add_store(&frame, &replica.store);
	seal_as_version_1(&frame, 0);
	(void)weft__crdt_file_load(&replica, frame.data, frame.len_bytes, &valid_bytes);
	free(frame.data);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const struct crdt_header pull = {.version = CRDT_VERSION, .kind = CRDT_PULL};

	memset(&replica, 0, offsetof(struct crdt_replica, delta));
	replica.id = 1;
	replica.host = "host";
	replica.send = check_message;
	replica.on_conflict = check_item;
	replica.check = check_record;
	for (size_t at = 0, size; at + 2 <= len_bytes; at += 2 + size) {
		size = MIN((size_t)(data[at] | data[at + 1] << 8), len_bytes - at - 2);
		replica.time.wall_ns = replica.time.now_ns += CRDT_RETENTION_NS / 2;
		weft__crdt_receive(&replica, 2, data + at + 2, size);
		weft__crdt_write(&replica, &(struct weft_state_item){"c", "", .count = 1, .type = WEFT_STATE_COUNTER});
		weft__crdt_write(&replica, &(struct weft_state_item){"r", "", "1", 1, .type = WEFT_STATE_REGISTER});
		weft__crdt_tick(&replica);
	}
	load_as_file(data, len_bytes);
	for (enum weft_state_rule rule = 0; rule <= WEFT_STATE_MAX; rule++)
		weft__crdt_read(&replica.store, "*", rule, check_item, NULL);
	weft__crdt_receive(&replica, 2, &pull, sizeof pull);
	while (replica.store.entries.count) {
		const struct crdt_record *entry = replica.store.entries.at[0];
		char name[WEFT_STATE_NAME_MAX + 1];

		stpcpy(name, entry->text);
		if (weft__crdt_remove(&replica, name, "") < 0)
			abort();
	}
	if (replica.store.bytes)
		abort();
	weft__crdt_store_fini(&replica.store);
	return 0;
}
