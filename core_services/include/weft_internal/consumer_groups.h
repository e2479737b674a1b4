/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Consumer groups as the store has them, and their administration. Not installed. Thread: owner of control.
 */
#ifndef WEFT_INTERNAL_CONSUMER_GROUPS_H
#define WEFT_INTERNAL_CONSUMER_GROUPS_H

#include <weft/consumer.h>
#include <weft/instance.h>

#define CONSUMER_NAMESPACES "weft.consumers." /* and the group's name; in the configuration and the registry */
#define CONSUMER_NAME_MAX 48
#define CONSUMER_PARTITIONS_MAX 64u

/* Between two records of a replicated log. Any position in another log, or zeros, stands for the start. */
struct consumer_position {
	uint64_t log, block, offset;
};

struct consumer_failure {
	uint64_t attempts;            /* 0: there is none */
	struct consumer_position end; /* of the message */
	uint64_t publisher, sequence;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
};

struct consumer_partition {
	uint64_t revision;                 /* of its key, which each change compares */
	uint64_t owner;                    /* a member's token, or 0 */
	struct consumer_position position; /* all its messages before this are acknowledged */
	struct consumer_position skipped;  /* the end of a message that is not to be delivered */
	struct consumer_failure failure;
};

struct consumer_group {
	char ns[WEFT_NAME_MAX + 1], registry_name[WEFT_NAME_MAX + 16];
	char pattern[WEFT_REPLAY_PATTERN_MAX + 1], recording_name[WEFT_NAME_MAX + 1];
	uint64_t revision;  /* of its definition */
	uint64_t recording; /* the hash of its name */
	unsigned int partition_count, member_count;
	struct consumer_partition partitions[CONSUMER_PARTITIONS_MAX];
	uint64_t members[WEFT_INSTANCES_MAX]; /* their tokens in the registry, oldest first */
};

/* Reads the group linearizably. -WEFT_EINVAL, -WEFT_ENOENT, -WEFT_EVERSION, and the errors of weft_control_sync. */
WEFT_API int weft__consumer_group_load(struct weft_control *control, const char *name, uint64_t deadline_ns,
				       struct consumer_group *out);
/* Asks the recorders for the position of a time, or with UINT64_MAX of the log's end and, unless log_start is NULL, of its
 * start. Errors as weft_consumer_open. */
WEFT_API int weft__consumer_group_locate(struct weft_topics *topics, const struct consumer_group *group,
					 uint64_t since_ns, uint64_t deadline_ns, struct consumer_position *out,
					 uint64_t *log_start);
/* Moves all partitions and fences their owners. It creates a group whose revision is 0. Errors of weft_config_commit. */
WEFT_API int weft__consumer_group_reset(struct weft_control *control, struct consumer_group *group,
					struct consumer_position position, uint64_t deadline_ns);
/* Skips the partition's failing message. -WEFT_ENOENT if it has none. */
WEFT_API int weft__consumer_group_skip(struct weft_control *control, struct consumer_group *group,
				       unsigned int partition, uint64_t deadline_ns);
/* -WEFT_ECONFLICT if it has members. */
WEFT_API int weft__consumer_group_delete(struct weft_control *control, const struct consumer_group *group,
					 uint64_t deadline_ns);
/* Whether the member has an unacknowledged message of a partition that it still owns, as far as it knows. */
WEFT_API bool weft__consumer_has_unacked(const struct weft_consumer *consumer);

static inline bool consumer_is_member(const struct consumer_group *group, uint64_t token)
{
	for (unsigned int i = 0; i < group->member_count; i++)
		if (group->members[i] == token)
			return true;
	return false;
}

static inline uint64_t consumer_lag_bytes(struct consumer_position position, uint64_t log_start,
					  struct consumer_position end)
{
	uint64_t passed = position.log == end.log ? position.block + (uint32_t)position.offset : 0;

	passed = passed > log_start ? passed : log_start;
	return end.block > passed ? end.block - passed : 0;
}

#endif
