/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member of a consumer group, as a state machine without I/O or a clock. It reads the group from the store, and proposes
 * changes that compare each partition's revision. It learns their result only from later reads. Two invariants make it safe:
 *
 *   - Only the member that a partition's key names moves its position.
 *   - A position passes only messages that were acknowledged or skipped, and losses whose report was acknowledged.
 *
 * Sets of partitions are bit masks.
 */
#ifndef WEFT_REPLAY_ASSIGNMENT_H
#define WEFT_REPLAY_ASSIGNMENT_H

#include <weft_internal/consumer_groups.h>

enum assigned_state {
	ASSIGNED_NO,
	ASSIGNED_ACTIVE,
	ASSIGNED_PAUSED, /* after a rejection, or before a skipped message until the earlier ones are acknowledged */
	ASSIGNED_REVOKING, /* it is released once its messages are acknowledged. That is final, as the release may be in flight */
};

struct assigned_partition {
	enum assigned_state state;
	struct consumer_position delivered, acked; /* both also pass the messages of other partitions */
	struct consumer_position handled;          /* the end of its last acknowledged message */
	struct consumer_failure failure;
	uint64_t resume_ns;
};

/* Begins as zeros. */
struct consumer_assignment {
	uint64_t token; /* the caller sets these two before weft__assignment_update */
	struct consumer_group group;

	struct assigned_partition partitions[CONSUMER_PARTITIONS_MAX];
	uint64_t reading, unacked;
	struct consumer_position scanned; /* how far the log has been read for `reading` */
	uint64_t commit_ns;               /* when positions are next stored */
	uint64_t retry_ns;                /* until when retries leave the member to the other partitions */
	bool needs_seek, was_fenced;
};

void weft__assignment_update(struct consumer_assignment *member, uint64_t now_ns);
/* Returns the partitions to change in one transaction, and writes their values to changes. */
uint64_t weft__assignment_propose(struct consumer_assignment *member, uint64_t now_ns,
				  struct consumer_partition changes[CONSUMER_PARTITIONS_MAX]);
bool weft__assignment_is_committed(const struct consumer_assignment *member);

/* When needs_seek is set: selects `reading`, and returns where to read the log from. */
struct consumer_position weft__assignment_seek(struct consumer_assignment *member);
/* Before anything from that log is passed on. True: it replaces a partition's log, which must be reported. */
bool weft__assignment_enter_log(struct consumer_assignment *member, uint64_t log);
/* The log has no further message for `reading` before that position. */
void weft__assignment_advance(struct consumer_assignment *member, struct consumer_position position);
/* Returns whether to deliver the log's next message. */
bool weft__assignment_take(struct consumer_assignment *member, unsigned int partition, struct consumer_position end);
/* A report about all partitions is delivered. */
void weft__assignment_take_report(struct consumer_assignment *member, struct consumer_position end);
void weft__assignment_ack(struct consumer_assignment *member);
/* failure describes the last message taken, apart from its attempts. It was taken at taken_ns. */
void weft__assignment_reject(struct consumer_assignment *member, unsigned int partition,
			     const struct consumer_failure *failure, uint64_t taken_ns, uint64_t now_ns);

#endif
