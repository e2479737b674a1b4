/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fields of a single put, each once and in their order. The fuzzer of commands compares this with protobuf-c.
 */
#include "state/plain_put.h"

#define NUMBER(field) ((field) << 3)
#define BYTES(field) ((field) << 3 | 2)

struct input {
	const uint8_t *at, *end;
};

/* The tag, and a varint of at most so many bits. */
static inline bool take_varint(struct input *input, uint8_t tag, unsigned int bits, uint64_t *out)
{
	uint64_t number = 0;

	if (input->at == input->end || *input->at++ != tag)
		return false;
	for (unsigned int shift = 0; shift < bits && input->at < input->end; shift += 7) {
		number |= (uint64_t)(*input->at & 0x7f) << shift;
		if (*input->at++ < 0x80) {
			*out = number;
			return true;
		}
	}
	return false;
}

static inline bool take_number(struct input *input, uint8_t field, uint64_t *out)
{
	return take_varint(input, NUMBER(field), 63, out);
}

/* Steps into a field that fills the rest. */
static inline bool enter_last(struct input *input, uint8_t field)
{
	uint64_t len_bytes;

	return take_varint(input, BYTES(field), 28, &len_bytes) && len_bytes == (size_t)(input->end - input->at);
}

static inline bool take_string(struct input *input, uint8_t field, struct key *out)
{
	uint64_t len_bytes;

	if (!take_varint(input, BYTES(field), 28, &len_bytes) || len_bytes >= KEY_MAX_BYTES / 2 ||
	    len_bytes > (size_t)(input->end - input->at))
		return false;
	*out = (struct key){(const char *)input->at, len_bytes};
	input->at += len_bytes;
	return true;
}

struct fields {
	uint64_t session, sequence, unanswered;
	struct key ns, path;
};

/* What is left is the value. */
static inline __attribute__((always_inline)) bool take_fields(struct input *input, struct fields *out)
{
	if (!take_number(input, 1, &out->session) || !take_number(input, 2, &out->sequence) ||
	    !take_number(input, 3, &out->unanswered) || !enter_last(input, 5))
		return false;
	return take_string(input, 1, &out->ns) && enter_last(input, 3) && take_string(input, 2, &out->path) &&
	       enter_last(input, 3);
}

/* Returns the end. */
static char *append(char *to, struct key name)
{
	key_copy(to, name);
	return to + name.len_bytes;
}

bool weft__plain_put_key(const uint8_t *data, size_t len_bytes, char *room, struct key *out)
{
	struct input input = {data, data + len_bytes};
	struct fields fields;
	char *slash;

	if (!take_fields(&input, &fields))
		return false;
	if (fields.path.len_bytes && fields.path.data[0] == '/')
		fields.path = (struct key){fields.path.data + 1, fields.path.len_bytes - 1};
	room[0] = KEY_CONFIG;
	slash = append(room + 1, fields.ns);
	*slash = '/';
	*out = (struct key){room, (size_t)(append(slash + 1, fields.path) - room)};
	return true;
}

const Pb__Command *weft__plain_put_unpack(const uint8_t *data, size_t len_bytes, struct plain_put *room)
{
	struct input input = {data, data + len_bytes};
	Pb__Transaction *transaction = &room->transaction;
	Pb__Operation *operation = &room->operation;
	Pb__Command *command = &room->command;
	struct fields fields;

	if (!take_fields(&input, &fields))
		return NULL;
	*command = (Pb__Command)PB__COMMAND__INIT;
	*transaction = (Pb__Transaction)PB__TRANSACTION__INIT;
	*operation = (Pb__Operation)PB__OPERATION__INIT;
	command->session = fields.session;
	command->sequence = fields.sequence;
	command->unanswered = fields.unanswered;
	transaction->ns = room->names;
	operation->path = room->names + fields.ns.len_bytes + 1;
	*append(transaction->ns, fields.ns) = '\0';
	*append(operation->path, fields.path) = '\0';
	operation->value = (ProtobufCBinaryData){(size_t)(input.end - input.at), (uint8_t *)input.at};
	room->operations[0] = operation;
	transaction->operations = room->operations;
	transaction->n_operations = 1;
	command->what_case = PB__COMMAND__WHAT_TRANSACTION;
	command->transaction = transaction;
	return command;
}
