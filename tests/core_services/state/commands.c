/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands and snapshots for tests.
 */
#include "commands.h"

#include "config/key.h"
#include "raft/entry.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/assert.h>
#include <weft/value.h>

_Static_assert(WEFT_VALUE_BYTES == 5, "as TEXT has it");

struct subject subject_open(bool shared)
{
	struct subject subject = {.member = 1};

	WEFT_ASSERT(!weft__state_open(&(struct state_opts){.shared = shared}, &subject.state));
	WEFT_ASSERT(!apply(&subject, OPEN(.nonce = 77, .attachment = 1, .pid = 12, .uid = 34, .node = "node",
					  .program = "test", .member = "m1", .zone = "rack")));
	subject.session = subject.result->id;
	return subject;
}

void subject_close(struct subject *subject)
{
	pb__result__free_unpacked(subject->result, NULL);
	weft__state_close(&subject->state);
	weft__state_close(&subject->twin);
}

int apply(struct subject *subject, const Pb__Command *command)
{
	static struct raft_entry log[3 + RAFT_ENTRY_MAX_BYTES / sizeof(struct raft_entry)]; /* an empty one, and this */
	uint8_t *entry = (uint8_t *)&log[2];
	struct command_head head = {.member = subject->member, .wall_ns = subject->now_ns + 1000};
	size_t len_bytes = sizeof head + pb__command__get_packed_size(command);
	struct state_result result, echo;
	int rc;

	WEFT_ASSERT(len_bytes <= RAFT_ENTRY_MAX_BYTES);
	memcpy(entry, &head, sizeof head);
	pb__command__pack(command, entry + sizeof head);
	log[1].len_bytes = (uint32_t)len_bytes;
	weft__state_foresee(subject->state, log, 2);
	rc = weft__state_apply(subject->state, 1, entry, len_bytes, subject->now_ns, &result);
	if (rc)
		return rc;
	if (subject->twin) {
		WEFT_ASSERT(!weft__state_apply(subject->twin, 1, entry, len_bytes, 12345, &echo));
		WEFT_ASSERT(echo.len_bytes == result.len_bytes && !memcmp(echo.data, result.data, echo.len_bytes));
	}
	pb__result__free_unpacked(subject->result, NULL);
	subject->result = pb__result__unpack(NULL, result.len_bytes, result.data);
	WEFT_ASSERT(subject->result && !subject->result->code == !*subject->result->sentence);
	return (int)subject->result->code;
}

int submit(struct subject *subject, Pb__Command *command)
{
	command->session = subject->session;
	command->sequence = ++subject->sequence;
	command->unanswered = subject->keeps_answers ? 1 : subject->sequence;
	return apply(subject, command);
}

ProtobufCBinaryData filled(size_t len_bytes, int fill)
{
	static uint8_t value[2 << 20];

	memset(value, fill, len_bytes);
	value[0] = WEFT_VALUE_BYTES;
	return (ProtobufCBinaryData){len_bytes, value};
}

struct key key_of(const char *path)
{
	static _Thread_local char room[KEY_MAX_BYTES];
	struct key key;

	WEFT_ASSERT(!weft__config_prefix("n", path, room, &key));
	return key;
}

const struct version *get(const struct subject *subject, const char *path)
{
	return weft__store_get(weft__state_store(subject->state), key_of(path), STORE_NOW);
}

bool holds(const struct subject *subject, const char *path, const char *text)
{
	const struct version *version = get(subject, path);

	return version && version->value_bytes == 1 + strlen(text) &&
	       !memcmp((const char *)version_value(version) + 1, text, strlen(text));
}

uint64_t grant(struct subject *subject, uint64_t ttl_ns)
{
	WEFT_ASSERT(!submit(subject, COMMAND(GRANT, .grant = ttl_ns)));
	return subject->result->id;
}

int put_many(struct subject *subject, const char *prefix, size_t count, uint64_t lease)
{
	struct {
		Pb__Operation operation;
		char path[32];
	} *puts = calloc(count, sizeof *puts);
	Pb__Operation **operations = calloc(count, sizeof *operations);
	int rc;

	for (size_t i = 0; i < count; i++) {
		snprintf(puts[i].path, sizeof puts[i].path, "%s%zu", prefix, i);
		puts[i].operation = *PUT(puts[i].path, "v", .lease = lease);
		operations[i] = &puts[i].operation;
	}
	rc = submit(subject, TRANSACTION(.n_operations = count, .operations = operations));
	free(operations);
	free(puts);
	return rc;
}

bool image_grow(struct image *image, struct state *state, size_t piece_bytes)
{
	image->data = realloc(image->data, image->len_bytes + piece_bytes);
	piece_bytes = weft__state_save_next(state, image->data + image->len_bytes, piece_bytes);
	image->len_bytes += piece_bytes;
	if (!piece_bytes)
		weft__state_save_end(state);
	return piece_bytes;
}

struct image image_of(struct state *state)
{
	struct image image = {0};

	WEFT_ASSERT(!weft__state_save_begin(state));
	while (image_grow(&image, state, 4096 + image.len_bytes))
		continue;
	return image;
}

int image_load(struct image image, size_t piece_bytes, struct state **out)
{
	struct state *state = NULL;
	int rc = weft__state_open(&(struct state_opts){0}, &state);

	for (size_t at = 0; !rc && at < image.len_bytes; at += piece_bytes)
		rc = weft__state_load(state, image.data + at,
				      piece_bytes < image.len_bytes - at ? piece_bytes : image.len_bytes - at);
	if (!rc)
		rc = weft__state_load_end(state, 500);
	if (rc)
		weft__state_close(&state);
	else
		*out = state;
	return rc;
}

bool image_shows(struct image image, struct state *state)
{
	struct image other = image_of(state);
	bool same = image.len_bytes == other.len_bytes && !memcmp(image.data, other.data, image.len_bytes);

	free(other.data);
	return same;
}
