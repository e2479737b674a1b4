/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The simulation's models of a record, of a recorder with its disk, and of a packet.
 */
#ifndef WEFT_TESTS_REPLICATION_SIM_H
#define WEFT_TESTS_REPLICATION_SIM_H

#include "replay/replication/replica.h"

enum { NODES = 4, PUBLISHERS = 2, OFFSETS = 1 << 15, RANGE_BLOCKS = 3, PACKETS = 256, RETAINED = 24, SEGMENT = 6 };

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
	uint16_t scanned[OFFSETS]; /* the blocks that `progress` covers, whatever has happened to them since */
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
	bool is_faulty, may_lose_all, has_lost_all;
	unsigned int count, packet_count, record_count, acknowledged[PUBLISHERS];
	struct replica_config store, backup;
	struct node nodes[NODES];
	struct packet packets[PACKETS];
	struct record records[OFFSETS];
	uint16_t committed[OFFSETS];
	uint16_t offsets[PUBLISHERS][OFFSETS]; /* after each committed message */
	bool is_repeated[OFFSETS];             /* its message is recorded again, so the block must not reappear */
};

#endif
