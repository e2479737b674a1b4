/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives commands to a state, as a log would. Values are bytes, written as text; the namespace is "n".
 */
#ifndef WEFT_STATE_COMMANDS_H
#define WEFT_STATE_COMMANDS_H

#include "state/command.h"
#include "state/lease.h"
#include "state/state.h"

#define SECOND_NS UINT64_C(1000000000)

struct subject {
	struct state *state;
	struct state *twin; /* if there is one, it gets each command too, and must say the same */
	uint64_t member, now_ns;
	uint64_t session, sequence;
	bool keeps_answers;
	Pb__Result *result; /* the last */
};

/* With a session of nonce 77, at member 1. */
struct subject subject_open(bool shared);
void subject_close(struct subject *subject);

/* These return the result's code, or the negative error of weft__state_apply. As it is: */
int apply(struct subject *subject, const Pb__Command *command);
/* As the next of the session: */
int submit(struct subject *subject, Pb__Command *command);

#define MESSAGE(Type, type, ...) \
	(&(Pb__##Type){.base = PROTOBUF_C_MESSAGE_INIT(&pb__##type##__descriptor), __VA_ARGS__})
#define COMMAND(WHAT, ...) MESSAGE(Command, command, .what_case = PB__COMMAND__WHAT_##WHAT, __VA_ARGS__)
#define OPEN(...) COMMAND(OPEN, .open = MESSAGE(SessionOpen, session_open, __VA_ARGS__))
#define ATTACH(...) COMMAND(ATTACH, .attach = MESSAGE(SessionAttach, session_attach, __VA_ARGS__))
#define CLOSE(...) COMMAND(CLOSE, .close = MESSAGE(SessionClose, session_close, __VA_ARGS__))
#define EXPIRE(...) COMMAND(EXPIRE, .expire = MESSAGE(LeaseExpire, lease_expire, __VA_ARGS__))
#define LIMITS(...) COMMAND(LIMITS, .limits = MESSAGE(Limits, limits, __VA_ARGS__))
#define TRANSACTION(...) COMMAND(TRANSACTION, .transaction = MESSAGE(Transaction, transaction, .ns = "n", __VA_ARGS__))

#define LIST(Type, field, ...) \
	.n_##field = sizeof((Type *[]){__VA_ARGS__}) / sizeof(Type *), .field = ((Type *[]){__VA_ARGS__})
#define WHEN(...) LIST(Pb__Compare, compares, __VA_ARGS__)
#define THEN(...) LIST(Pb__Operation, operations, __VA_ARGS__)
#define CHANGE(...) TRANSACTION(THEN(__VA_ARGS__))
#define COMPARE(WHAT, ...) MESSAGE(Compare, compare, .what = PB__COMPARE__WHAT__##WHAT, __VA_ARGS__)
#define OPERATION(WHAT, ...) MESSAGE(Operation, operation, .what = PB__OPERATION__WHAT__##WHAT, __VA_ARGS__)
#define TEXT(literal) ((ProtobufCBinaryData){sizeof(literal), (uint8_t *)"\5" literal})
#define PUT(where, literal, ...) OPERATION(PUT, .path = (where), .value = TEXT(literal), __VA_ARGS__)
#define DELETE(where) OPERATION(DELETE, .path = (where))
#define DELETE_PREFIX(where) OPERATION(DELETE_PREFIX, .path = (where))

/* A value of so many encoded bytes, up to 2 MiB, all but the first of them `fill`. Borrowed until the next. */
ProtobufCBinaryData filled(size_t len_bytes, int fill);
/* Of a path or a prefix. Borrowed until the next. */
struct key key_of(const char *path);
const struct version *get(const struct subject *subject, const char *path);
bool holds(const struct subject *subject, const char *path, const char *text);
uint64_t grant(struct subject *subject, uint64_t ttl_ns);
/* One transaction that puts PREFIX0, PREFIX1 and so on. */
int put_many(struct subject *subject, const char *prefix, size_t count, uint64_t lease);

struct image {
	uint8_t *data; /* for free */
	size_t len_bytes;
};

/* Adds a piece of a snapshot that has been begun. false: there was none, and it is ended. */
bool image_grow(struct image *image, struct state *state, size_t piece_bytes);
struct image image_of(struct state *state);
int image_load(struct image image, size_t piece_bytes, struct state **out);
/* Whether a snapshot of the state is this one. */
bool image_shows(struct image image, struct state *state);

#endif
