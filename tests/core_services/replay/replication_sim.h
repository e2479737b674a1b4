/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulation's models of a record, of a recorder with its disk, and of a packet.
 */
#ifndef WEFT_TESTS_REPLICATION_SIM_H
#define WEFT_TESTS_REPLICATION_SIM_H

#include "replay/replication/replica.h"

enum { NODES = 4, PUBLISHERS = 2, OFFSETS = 1 << 15, RANGE_BLOCKS = 3, PACKETS = 256, RETAINED = 24, SEGMENT = 6 };
enum { STEP_NS = 10000000, WINDOW = 4 }; /* a publisher has so many unacknowledged messages */

#define CHECK(condition) ((condition) ? (void)0 : fail(#condition, __func__))
#define FOR_EACH_RECORDER(each) for (struct node *each = world.nodes; (each) < world.nodes + world.count; (each)++)

struct record {
	unsigned int publisher, sequence, progress[PUBLISHERS];
	bool is_checkpoint, is_destroyed; /* destroyed: a fault has taken what may have been the last copy */
};

struct node {
	struct log_replica replica;
	uint64_t id, start, end, read_floor;
	struct replica_log saved;
	uint16_t blocks[OFFSETS];                             /* indexes of records; 0: unreadable */
	unsigned int progress[PUBLISHERS], taken[PUBLISHERS]; /* as a primary */
	uint16_t scanned[OFFSETS];        /* the blocks that `progress` covers, whatever has happened to them since */
	uint64_t due[PUBLISHERS][WINDOW]; /* the commit offset that acknowledges each message that it has taken */
	bool is_torn[OFFSETS];
	uint64_t led_epoch;
	bool is_up, has_bad_disk, has_lost_power, is_reading, lacks_store;
	unsigned int side;
};

struct packet {
	enum { STATUS, RANGE, PROPOSAL } kind;
	uint64_t due_ns, to, version;
	union {
		struct replica_status status;
		struct replica_range range;
		struct replica_view view;
	};
	uint16_t blocks[RANGE_BLOCKS];
};

struct world {
	uint64_t seed, random, now_ns, last_id;
	uint64_t commit, base, least_copies;
	uint64_t restored_base; /* of the last unclean election that followed a restore */
	bool is_faulty, may_lose_all, has_lost_all, has_had_one_copy;
	bool is_serial; /* the recorders announce no pipelining, as in version 0.4.0 */
	unsigned int count, packet_count, record_count, acknowledged[PUBLISHERS];
	struct replica_config store, backup;
	struct node nodes[NODES];
	struct packet packets[PACKETS];
	struct record records[OFFSETS];
	uint16_t committed[OFFSETS];
	uint16_t offsets[PUBLISHERS][OFFSETS]; /* after each committed message */
	bool is_repeated[OFFSETS];             /* its message is recorded again, so the block must not reappear */
	struct message_faults {
		unsigned int damaged; /* copies of the message */
	} faults[PUBLISHERS][OFFSETS];
};

struct totals {
	uint64_t messages, pipelined, elections, unclean, torn, repairs, restores;
};

/* replication_model.c */
extern struct world world;
extern struct totals totals;
extern const struct replica_ops model_ops;

void fail(const char *condition, const char *function);
unsigned int draw(uint64_t bound);
/* Never once the faults have ended. */
bool strikes(unsigned int one_in);
struct message_faults *faults_of(uint16_t block);
void destroy_block(struct node *node, uint64_t at);
bool forward_block(void *user, uint64_t recorder, const struct replica_range *range, const void *block);
bool write_range(void *user, const struct replica_range *range, const void *blocks);
void scan(struct node *node);
void swap_view(const struct replica_view *view);

#endif
