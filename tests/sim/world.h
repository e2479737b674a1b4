/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One run of a whole group: the real Raft and the real state, with machines, disks, a network and clients that are made up from
 * a seed. Members are seen only through raft/raft.h and their messages. There is one world at a time.
 */
#ifndef WORLD_H
#define WORLD_H

#include "linearizable.h"
#include "raft/message.h"
#include "raft/raft.h"
#include "state/state.h"

#include <setjmp.h>
#include <sys/param.h>
#include <weft/random.h>

#define US UINT64_C(1000)
#define MS (1000 * US)
#define MACHINES_MAX 7
#define IDS_MAX 64 /* so that a set of members is a word */
#define INDEX_MAX 16384
#define TERM_MAX 2048
#define CLIENTS 5
#define KEYS 3
#define HISTORY_MAX 2048 /* of a key */

/* What a run is to reach; many seeds that never do are a failure. */
#define TALLIES(X)                                                  \
	X(STEPS, "steps")                                           \
	X(OPERATIONS, "operations answered")                        \
	X(REPEATS, "requests repeated")                             \
	X(SESSIONS, "sessions opened")                              \
	X(LEADERS, "leaders elected")                               \
	X(TRANSFERS, "orders to take over")                         \
	X(CHANGES, "changes of the voters committed")               \
	X(CHANGES_UNDONE, "changes of the voters cut off")          \
	X(TRUNCATIONS, "logs truncated")                            \
	X(TRUNCATIONS_IN_FLIGHT, "of them under unsynced writes")   \
	X(COMMITS_AHEAD, "commits without the leader's disk")       \
	X(FULL, "replies that a backlog is full")                   \
	X(TAKEN, "snapshots taken")                                 \
	X(INSTALLED, "snapshots installed")                         \
	X(DISCARDED, "snapshots discarded")                         \
	X(FAILED, "snapshots that could not be stored")             \
	X(QUIET, "quiet spells")                                    \
	X(CRASHES, "crashes")                                       \
	X(CRASHES_AMID, "of them between an action and its effect") \
	X(LOST, "writes lost")                                      \
	X(TORN, "writes torn")                                      \
	X(REORDERED, "writes that overtook one of those")           \
	X(WIPED, "disks lost")                                      \
	X(PARTITIONS, "partitions")

enum tally {
#define X(name, text) TALLY_##name,
	TALLIES(X)
#undef X
		TALLY_COUNT
};

/* Each run has faults of its own kinds and rates: all of them at once would hide each other. Rates are per mille. */
struct weather {
	unsigned int loss, repeats, stragglers, crashes, ambushes, haste, laziness, snapshot_failures;
	uint64_t latency_ns, sync_ns, fault_ns, think_ns, downtime_ns;
	int voters;      /* below which the operator seldom goes */
	uint64_t faults; /* a bit for each kind */
};

/* An entry, as far as the checks care. */
struct print {
	uint64_t term;
	uint64_t chain;  /* a hash of it and all before it */
	uint64_t voters; /* with it */
};

/* What a sequence of writes comes to. */
struct image {
	uint64_t term, voted_for, last_index;
	struct print *log;
	const struct blob *snapshot;
};

/* A snapshot's file. */
struct blob {
	uint64_t index, term;
	const void *membership;
	size_t membership_bytes, len_bytes, size_bytes;
	char *data;
};

struct record {
	struct record *next;
	struct raft_write write;
	const struct blob *snapshot;
};

struct disk {
	struct record *first, **unsynced, **end;
	struct image issued, durable;
	uint64_t stalled_until_ns;
	bool syncing;
};

struct machine {
	uint64_t id, life;
	struct raft *raft; /* NULL: it is down */
	struct state *state;
	struct disk disk;
	uint64_t clock_rate, clock_offset_ns; /* the rate in 1024ths */
	uint64_t tick_ns, stopped_until_ns;
	uint64_t applied_index, reads;
	struct blob *aside; /* the snapshot that is being written */
	bool saving, turn_due, was_quiet;
};

struct client {
	enum { CLIENT_IDLE, CLIENT_OPENS, CLIENT_LIMITS, CLIENT_READS, CLIENT_WRITES, CLIENT_CLOSES } phase;
	uint64_t ticket, session, sequence, attachment;
	struct operation *operation;
	unsigned int key;
	uint64_t seen[KEYS];
	uint64_t reader_life, read_number;
	uint64_t wrote_ns, read_ns;
};

struct event;
typedef void event_fn(const struct event *event);

struct event {
	event_fn *happen;
	struct machine *machine; /* if there is one: not while it is stopped */
	uint64_t life;           /* if not 0: only in that life of it */
	uint64_t number;
	void *data;
};

struct world {
	bool tracing, healed;
	bool pulses; /* members send heartbeats from within commands */
	struct weft_random random;
	uint64_t now_ns;
	struct weather weather;
	struct raft_opts opts;
	unsigned int count;
	struct machine machines[MACHINES_MAX], *home[IDS_MAX];
	uint64_t last_id, lives;
	bool cut[MACHINES_MAX][MACHINES_MAX];
	uint64_t arrival_ns[MACHINES_MAX][MACHINES_MAX][2];
	struct event last_sent[MACHINES_MAX][RAFT_MSG_WAKE + 1]; /* to each machine, of each type */
	struct client clients[CLIENTS];
	uint64_t lull_until_ns;
	uint64_t tallies[TALLY_COUNT];
	jmp_buf end;
	char violation[256];
};

extern struct world world;

#define FOR_EACH_MACHINE(each) for (struct machine *each = world.machines; each < world.machines + world.count; each++)
#define COUNT(name) (world.tallies[TALLY_##name]++)
#define TRACE(...) (world.tracing ? trace(__VA_ARGS__) : (void)0)
#define REQUIRE(condition, ...) ((condition) ? (void)0 : violate(__VA_ARGS__))

/* run.c. false: world.violation says what is wrong. members 0: by the seed. */
bool run_seed(uint64_t seed, unsigned int members, bool tracing);

/* world.c */
uint64_t below(uint64_t bound);
bool chance(unsigned int per_mille);
void *allocate(size_t len_bytes); /* until the world ends; not cleared */
void *duplicate(const void *data, size_t len_bytes);
void after(uint64_t delay_ns, struct event event);
void world_run(uint64_t span_ns);
void world_end(void);
_Noreturn void violate(const char *format, ...) WEFT_PRINTF(1, 2);

/* trace.c */
void trace(const struct machine *machine, const char *format, ...) WEFT_PRINTF(2, 3);
void trace_message(const struct machine *machine, const char *verb, const struct raft_head *head);
void trace_write(const struct machine *machine, const struct raft_write *write);
void trace_status(const struct machine *machine);

/* machine.c */
void machine_install(struct machine *machine); /* an empty disk, and a new id */
void machine_boot(struct machine *machine);
void machine_halt(struct machine *machine);
void machine_crash(struct machine *machine);
int machine_step(struct machine *machine, struct raft_event event);
void machine_after(struct machine *machine, uint64_t delay_ns, event_fn *happen, uint64_t number, void *data);
struct raft_status machine_status(const struct machine *machine);
struct machine *any_machine(void);
struct machine *latest_leader(void); /* or NULL */

/* network.c */
void network_send(struct machine *from, const struct raft_action *action);
void network_tell(struct machine *machine, const struct machine *of, bool up);

/* disk.c */
void disk_format(struct disk *disk);
uint64_t disk_delay(const struct disk *disk);
void disk_write(struct machine *machine, const struct raft_write *write);
void disk_lose_power(struct machine *machine);
const struct record *disk_replay_from(const struct disk *disk);

/* snapshot.c */
void snapshot_describe(const struct blob *blob, struct raft_snapshot *out);
void snapshot_take(struct machine *machine);
void snapshot_abandon(struct machine *machine);
void snapshot_store(struct machine *machine, const struct raft_action *action);
void snapshot_load(struct machine *machine, const struct blob *blob);

/* client.c */
void clients_start(void);
void clients_applied(struct machine *machine, const struct raft_entry *entry, const struct state_result *result);
void clients_readable(struct machine *machine, uint64_t number);
uint64_t clients_digest(const struct state *state);
void clients_check_history(void);

/* nemesis.c */
void nemesis_start(void);
void nemesis_ambush(struct machine *machine);
void nemesis_heal(void);

/* check.c */
uint64_t voters_of(const struct raft_membership *membership);
struct print print_of(const struct print *previous, const struct raft_entry *entry);
const struct print *committed_log(void);
void check_begin(void);
void check_step(const struct machine *machine);
void check_write(const struct machine *machine, const struct raft_write *write);
void check_send(const struct machine *machine, const struct raft_head *head);
void check_log(const struct machine *machine);
void check_applied(const struct machine *machine, const struct raft_entry *entry, const struct state_result *result);
void check_snapshot(const struct machine *machine, const struct raft_snapshot *snapshot);
void check_state(const struct machine *machine);

#endif
