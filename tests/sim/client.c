/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients put, compare-and-set and get a few keys, each time through any member, and repeat what is not answered. No value is
 * written by two operations, so one that takes effect twice shows in the history.
 */
#include "config/key.h"
#include "state/store.h"
#include "wire/command.pb-c.h"
#include "world.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/value.h>

#define NAMESPACE "sim"
#define ABANDONED_MAX 4    /* each doubles the checker's work */
#define HISTORY_BYTES 1024 /* of the store, so that snapshots stay small and it compacts while they are taken */

static char *const paths[KEYS] = {"a", "b", "c"};
static struct operation history[KEYS][HISTORY_MAX];
static unsigned int lengths[KEYS], abandoned;
static uint64_t moments; /* orders calls and returns, and makes tickets and values */

static uint64_t get(const struct state *state, unsigned int which)
{
	const struct version *version;
	char room[KEY_MAX_BYTES];
	struct weft_value value;
	struct key key;

	weft__config_key(NAMESPACE, paths[which], room, &key);
	version = weft__store_get(weft__state_store(state), key, STORE_NOW);
	if (!version)
		return 0;
	REQUIRE(!weft_value_decode(version_value(version), version->value_bytes, &value), "interface: %s",
		weft_last_error());
	return value.integer;
}

uint64_t clients_digest(const struct state *state)
{
	uint64_t digest = weft__state_revision(state);

	for (unsigned int key = 0; key < KEYS; key++)
		digest = weft_hash_u64(digest) + get(state, key);
	return digest;
}

static void propose(const struct client *client, struct machine *machine, const Pb__Command *command)
{
	struct command_head head = {.member = machine->id, .ticket = client->ticket, .wall_ns = world.now_ns};
	uint8_t bytes[256];
	size_t len_bytes = sizeof(head) + pb__command__pack(command, mempcpy(bytes, &head, sizeof(head)));

	machine_step(machine, (struct raft_event){.type = RAFT_PROPOSE, .data = bytes, .len_bytes = len_bytes});
}

static ProtobufCBinaryData encode(uint64_t number, uint8_t room[16])
{
	struct weft_value value = weft_value_integer(number);

	return (ProtobufCBinaryData){weft_value_encode(&value, room, 16), room};
}

static void ask_to_write(const struct client *client, struct machine *machine, Pb__Command command)
{
	Pb__Transaction transaction = PB__TRANSACTION__INIT;
	Pb__Operation put = PB__OPERATION__INIT;
	Pb__Compare compare = PB__COMPARE__INIT;
	uint8_t value[16], expected[16];

	put.path = compare.path = paths[client->key];
	put.value = encode(client->operation->value, value);
	if (client->operation->expected) {
		compare.what = PB__COMPARE__WHAT__VALUE;
		compare.value = encode(client->operation->expected, expected);
	}
	transaction.ns = NAMESPACE;
	transaction.n_operations = 1;
	transaction.operations = (Pb__Operation *[]){&put};
	transaction.n_compares = client->operation->type == OPERATION_CAS;
	transaction.compares = (Pb__Compare *[]){&compare};
	command.what_case = PB__COMMAND__WHAT_TRANSACTION;
	command.transaction = &transaction;
	propose(client, machine, &command);
}

static void ask_in_session(const struct client *client, struct machine *machine)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Limits limits = PB__LIMITS__INIT;

	command.session = client->session;
	command.sequence = command.unanswered = client->sequence;
	if (client->phase == CLIENT_WRITES) {
		ask_to_write(client, machine, command);
		return;
	}
	limits.history_bytes = HISTORY_BYTES;
	command.what_case = PB__COMMAND__WHAT_LIMITS;
	command.limits = &limits;
	propose(client, machine, &command);
}

/* Each attempt to open is a connection of its own. */
static void ask_about_session(struct client *client, struct machine *machine)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__SessionOpen open = PB__SESSION_OPEN__INIT;
	Pb__SessionClose close = PB__SESSION_CLOSE__INIT;

	if (client->phase == CLIENT_OPENS) {
		open.nonce = client->ticket;
		open.attachment = ++client->attachment;
		command.what_case = PB__COMMAND__WHAT_OPEN;
		command.open = &open;
	} else {
		close.session = client->session;
		close.attachment = client->attachment;
		command.what_case = PB__COMMAND__WHAT_CLOSE;
		command.close = &close;
	}
	propose(client, machine, &command);
}

static event_fn begin, repeat;

static void ask(struct client *client)
{
	struct machine *machine = any_machine();

	TRACE(machine, "is asked for request %lu", client->ticket);
	if (client->phase == CLIENT_READS) {
		client->reader_life = machine->life;
		client->read_number = ++machine->reads;
		machine_step(machine, (struct raft_event){.type = RAFT_READ, .number = client->read_number});
	} else if (client->phase == CLIENT_OPENS || client->phase == CLIENT_CLOSES) {
		ask_about_session(client, machine);
	} else {
		ask_in_session(client, machine);
	}
	after(MS + below(50 * MS), (struct event){repeat, .number = client->ticket, .data = client});
}

static void rest(struct client *client)
{
	client->phase = CLIENT_IDLE;
	client->ticket = 0;
	after(below(world.weather.think_ns), (struct event){begin, .data = client});
}

static void repeat(const struct event *event)
{
	struct client *client = event->data;

	if (client->ticket != event->number)
		return;
	if (client->phase == CLIENT_WRITES && abandoned < ABANDONED_MAX && chance(20)) {
		TRACE(NULL, "request %lu is given up", client->ticket);
		abandoned++;
		rest(client);
	} else {
		COUNT(REPEATS);
		ask(client);
	}
}

static void choose_operation(struct client *client)
{
	static const char *const names[] = {"get", "put", "compare-and-set"};
	enum operation_type type = chance(450) ? OPERATION_GET : chance(500) ? OPERATION_PUT : OPERATION_CAS;
	unsigned int key = below(KEYS);

	REQUIRE(lengths[key] < HISTORY_MAX, "limits: the history is too long");
	client->phase = type == OPERATION_GET ? CLIENT_READS : CLIENT_WRITES;
	client->key = key;
	client->operation = &history[key][lengths[key]++];
	*client->operation = (struct operation){type, false, client->seen[key], moments, moments, OPERATION_UNANSWERED};
	TRACE(NULL, "request %lu: %s %s, last seen as %lu", client->ticket, names[type], paths[key], client->seen[key]);
}

static void begin(const struct event *event)
{
	struct client *client = event->data;

	if (world.now_ns < world.lull_until_ns) {
		after(world.lull_until_ns - world.now_ns + below(100 * MS), *event);
		return;
	}
	client->ticket = ++moments;
	if (!client->session)
		client->phase = CLIENT_OPENS;
	else if (!client->sequence++)
		client->phase = CLIENT_LIMITS;
	else if (chance(20))
		client->phase = CLIENT_CLOSES;
	else
		choose_operation(client);
	ask(client);
}

static void answer(struct client *client, const struct machine *machine)
{
	struct operation *operation = client->operation;

	TRACE(machine, "answers request %lu: %s is %s%lu", client->ticket, paths[client->key],
	      operation->refused ? "not " : "", operation->refused ? operation->expected : operation->value);
	COUNT(OPERATIONS);
	operation->returned = ++moments;
	if (!operation->refused)
		client->seen[client->key] = operation->value;
}

static void take_result(struct client *client, const struct machine *machine, const struct state_result *packed)
{
	Pb__Result *result = pb__result__unpack(NULL, packed->len_bytes, packed->data);
	uint64_t id = result->id;
	int code = result->code;

	pb__result__free_unpacked(result, NULL);
	REQUIRE(!code || code == WEFT_ECONFLICT || client->phase == CLIENT_CLOSES,
		"exactly once: request %lu ends with %s", client->ticket, weft_error_name(code));
	if (client->phase == CLIENT_WRITES) {
		client->operation->refused = code;
		client->wrote_ns = world.now_ns;
		answer(client, machine);
	} else if (client->phase == CLIENT_CLOSES) {
		client->session = client->sequence = 0;
	} else if (client->phase == CLIENT_OPENS && !code) {
		TRACE(machine, "answers request %lu: session %lu", client->ticket, id);
		COUNT(SESSIONS);
		client->session = id;
	}
	rest(client);
}

void clients_applied(struct machine *machine, const struct raft_entry *entry, const struct state_result *result)
{
	const struct command_head *head = (const void *)(entry + 1);

	for (struct client *client = world.clients; client < world.clients + CLIENTS; client++)
		if (head->member == machine->id && head->ticket == client->ticket && !chance(world.weather.loss))
			take_result(client, machine, result);
}

void clients_readable(struct machine *machine, uint64_t number)
{
	for (struct client *client = world.clients; client < world.clients + CLIENTS; client++) {
		if (client->phase != CLIENT_READS || client->reader_life != machine->life ||
		    client->read_number > number)
			continue;
		client->operation->value = get(machine->state, client->key);
		client->read_ns = world.now_ns;
		answer(client, machine);
		rest(client);
	}
}

void clients_start(void)
{
	memset(lengths, 0, sizeof(lengths));
	moments = abandoned = 0;
	for (unsigned int i = 0; i < CLIENTS; i++)
		rest(&world.clients[i]);
}

void clients_check_history(void)
{
	for (unsigned int key = 0; key < KEYS; key++)
		REQUIRE(is_linearizable(history[key], lengths[key]),
			"linearizability: no order explains the %u operations on %s", lengths[key], paths[key]);
}
