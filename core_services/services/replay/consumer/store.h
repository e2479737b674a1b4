/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A consumer group's keys. docs/internals/replay.md has their format.
 */
#ifndef WEFT_REPLAY_CONSUMER_STORE_H
#define WEFT_REPLAY_CONSUMER_STORE_H

#include <inttypes.h>
#include <weft/config.h>
#include <weft_internal/consumer_groups.h>

#define CONSUMER_DEFINITION_PATH "group"
#define CONSUMER_MEMBER_PATH "members/%" PRIu64
#define CONSUMER_PATH_BYTES 32
#define CONSUMER_VALUE_BYTES 512

struct consumer_txn {
	struct weft_config_txn txn;
	struct weft_config_compare compares[CONSUMER_PARTITIONS_MAX];
	struct weft_config_op ops[CONSUMER_PARTITIONS_MAX + 1];
	char paths[CONSUMER_PARTITIONS_MAX][CONSUMER_PATH_BYTES], values[CONSUMER_PARTITIONS_MAX][CONSUMER_VALUE_BYTES];
};

/* False: the text is malformed, or of a newer version. */
bool weft__consumer_definition_decode(const char *text, struct consumer_group *out);
bool weft__consumer_partition_decode(const char *text, struct consumer_partition *out);
/* Reads a loaded group again, from the member's copy. After an error it is partly updated. */
int weft__consumer_group_refresh(struct weft_control *control, struct consumer_group *group);
/* Makes a transaction that sets the changed partitions, unless their revisions differ. It keeps group. */
void weft__consumer_txn_init(struct consumer_txn *out, const struct consumer_group *group,
			     const struct consumer_partition *partitions, uint64_t changed);

#endif
