/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/consumer/store.h"

#include "replay/recordings.h"

#include <weft/registry.h>

#define PARTITION_PATH "partitions/%u"
#define FORMAT_VERSION 1
#define NUMBER "%016" PRIx64 " " /* of fixed width, so that a commit needs no more of the store's quota */
#define NUMBER_DIGITS 16
#define PARTITION_NUMBERS 13

static bool take_number(const char **text, uint64_t *out)
{
	if (strspn(*text, "0123456789abcdef") != NUMBER_DIGITS || (*text)[NUMBER_DIGITS] != ' ')
		return false;
	*out = strtoull(*text, NULL, 16);
	*text += NUMBER_DIGITS + 1;
	return true;
}

bool weft__consumer_definition_decode(const char *text, struct consumer_group *out)
{
	uint64_t version, count;
	size_t len;

	if (!take_number(&text, &version) || version != FORMAT_VERSION || !take_number(&text, &count) || !count ||
	    count > CONSUMER_PARTITIONS_MAX || !take_number(&text, &out->recording) || !out->recording)
		return false;
	len = strcspn(text, " ");
	if (len > WEFT_NAME_MAX || !text[len] || !weft__is_replay_pattern(text + len + 1, WEFT_REPLAY_PATTERN_MAX))
		return false;
	*(char *)mempcpy(out->recording_name, text, len) = '\0';
	stpcpy(out->pattern, text + len + 1);
	out->partition_count = (unsigned int)count;
	return true;
}

static uint64_t *number_at(struct consumer_partition *partition, size_t index)
{
	struct consumer_position *position = &partition->position, *skipped = &partition->skipped;
	struct consumer_failure *failure = &partition->failure;
	uint64_t *numbers[PARTITION_NUMBERS] = {&partition->owner,   &position->log,       &position->block,
						&position->offset,   &skipped->log,        &skipped->block,
						&skipped->offset,    &failure->attempts,   &failure->end.log,
						&failure->end.block, &failure->end.offset, &failure->publisher,
						&failure->sequence};

	return numbers[index];
}

bool weft__consumer_partition_decode(const char *text, struct consumer_partition *out)
{
	for (size_t i = 0; i < PARTITION_NUMBERS; i++)
		if (!take_number(&text, number_at(out, i)))
			return false;
	if (strlen(text) > WEFT_TOPIC_NAME_MAX)
		return false;
	stpcpy(out->failure.topic, text);
	return true;
}

/* A topic need not be UTF-8, so the value is bytes. */
static struct weft_value encode_partition(struct consumer_partition partition, char text[CONSUMER_VALUE_BYTES])
{
	char *end = text;

	for (size_t i = 0; i < PARTITION_NUMBERS; i++)
		end += sprintf(end, NUMBER, *number_at(&partition, i));
	return weft_value_bytes(text, (size_t)(stpcpy(end, partition.failure.topic) - text));
}

static const char *name_of(const struct consumer_group *group)
{
	return group->ns + strlen(CONSUMER_NAMESPACES);
}

static int not_found(const struct consumer_group *group)
{
	return weft_set_error(WEFT_ENOENT, "there is no consumer group \"%s\": see `weft topics groups ls`",
			      name_of(group));
}

static int malformed(const struct consumer_group *group)
{
	return weft_set_error(WEFT_EVERSION, "the namespace %s is damaged, or from a newer version of weft", group->ns);
}

static int read_key(struct weft_control *control, const struct consumer_group *group, const char *path,
		    char text[CONSUMER_VALUE_BYTES], uint64_t *revision)
{
	char buffer[CONSUMER_VALUE_BYTES];
	struct weft_config_entry entry;
	int rc = weft_config_get(control, group->ns, path, WEFT_CONFIG_LOCAL, buffer, sizeof buffer - 1, &entry);

	*text = '\0';
	if (rc < 0)
		return rc == -WEFT_ENOENT ? not_found(group) : rc == -WEFT_ETRUNCATED ? malformed(group) : rc;
	if (entry.value.type == WEFT_VALUE_BYTES)
		*(char *)mempcpy(text, entry.value.bytes, entry.value.len_bytes) = '\0';
	*revision = entry.revision;
	return 0;
}

/* The registration ends at once when a process dies, and the key's lease ends when it hangs. */
static int read_members(struct weft_control *control, struct consumer_group *group)
{
	const struct weft_filter any = {.tolerated = WEFT_ANY_CONDITION};
	unsigned int count = 0;
	int rc = weft_registry_tokens(control, group->registry_name, &any, group->members, &count);

	group->member_count = 0;
	for (unsigned int i = 0; (rc == 0 || rc == -WEFT_ENOENT) && i < count; i++) {
		struct weft_config_entry entry;
		char path[CONSUMER_PATH_BYTES];

		snprintf(path, sizeof path, CONSUMER_MEMBER_PATH, group->members[i]);
		rc = weft_config_get(control, group->ns, path, WEFT_CONFIG_LOCAL, NULL, 0, &entry);
		if (rc == 0)
			group->members[group->member_count++] = group->members[i];
	}
	return rc == -WEFT_ENOENT ? 0 : rc;
}

int weft__consumer_group_refresh(struct weft_control *control, struct consumer_group *group)
{
	char path[CONSUMER_PATH_BYTES], text[CONSUMER_VALUE_BYTES] = "";
	uint64_t revision = 0;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < group->partition_count; i++) {
		snprintf(path, sizeof path, PARTITION_PATH, i);
		rc = read_key(control, group, path, text, &revision);
		if (rc == 0 && revision != group->partitions[i].revision &&
		    !weft__consumer_partition_decode(text, &group->partitions[i]))
			return malformed(group);
		group->partitions[i].revision = rc == 0 ? revision : 0;
	}
	/* The members are read after the partitions, or a new owner could be taken for a dead one. */
	rc = rc ?: read_members(control, group) ?: read_key(control, group, CONSUMER_DEFINITION_PATH, text, &revision);
	return rc == 0 && revision != group->revision ? not_found(group) : rc;
}

int weft__consumer_group_load(struct weft_control *control, const char *name, uint64_t deadline_ns,
			      struct consumer_group *out)
{
	char text[CONSUMER_VALUE_BYTES] = "";
	int rc;

	memset(out, 0, sizeof *out);
	if (weft__recording_check(name, 1) < 0 || strlen(name) > CONSUMER_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "a group's name is 1 to %d letters, digits, '.', '_' or '-'",
				      CONSUMER_NAME_MAX);
	stpcpy(stpcpy(out->ns, CONSUMER_NAMESPACES), name);
	stpcpy(stpcpy(stpcpy(out->registry_name, CONSUMER_NAMESPACES), name), "/members");
	do {
		rc = weft_control_sync(control, deadline_ns)
			     ?: read_key(control, out, CONSUMER_DEFINITION_PATH, text, &out->revision);
		if (rc == 0)
			rc = weft__consumer_definition_decode(text, out) ? weft__consumer_group_refresh(control, out)
									 : malformed(out);
	} while ((rc == -WEFT_EAGAIN || rc == -WEFT_ESTALE) && replay_now() < deadline_ns);
	return rc;
}

void weft__consumer_txn_init(struct consumer_txn *out, const struct consumer_group *group,
			     const struct consumer_partition *partitions, uint64_t changed)
{
	size_t count = 0;

	for (unsigned int i = 0; i < group->partition_count; i++) {
		if (!(changed >> i & 1))
			continue;
		snprintf(out->paths[i], sizeof out->paths[i], PARTITION_PATH, i);
		out->compares[count] = (struct weft_config_compare){WEFT_CONFIG_IF_REVISION, out->paths[i],
								    .revision = partitions[i].revision};
		out->ops[count++] = (struct weft_config_op){WEFT_CONFIG_SET, out->paths[i],
							    .value = encode_partition(partitions[i], out->values[i])};
	}
	out->txn = (struct weft_config_txn){group->ns, out->compares, count, out->ops, count, 0};
}

int weft__consumer_group_reset(struct weft_control *control, struct consumer_group *group,
			       struct consumer_position position, uint64_t deadline_ns)
{
	char text[CONSUMER_VALUE_BYTES] = "";
	struct consumer_txn change;

	for (unsigned int i = 0; i < group->partition_count; i++)
		group->partitions[i] = (struct consumer_partition){.position = position};
	weft__consumer_txn_init(&change, group, group->partitions, UINT64_MAX);
	change.compares[0] = (struct weft_config_compare){WEFT_CONFIG_IF_REVISION, CONSUMER_DEFINITION_PATH,
							  .revision = group->revision};
	change.txn.compare_count = 1;
	if (!group->revision) {
		snprintf(text, sizeof text, NUMBER NUMBER NUMBER "%s %s", (uint64_t)FORMAT_VERSION,
			 (uint64_t)group->partition_count, group->recording, group->recording_name, group->pattern);
		change.ops[change.txn.op_count++] = (struct weft_config_op){WEFT_CONFIG_SET, CONSUMER_DEFINITION_PATH,
									    .value = weft_value_bytes(text,
												      strlen(text))};
	}
	return weft_config_commit(control, &change.txn, deadline_ns, NULL);
}

int weft__consumer_group_skip(struct weft_control *control, struct consumer_group *group, unsigned int partition,
			      uint64_t deadline_ns)
{
	struct consumer_partition *stored = &group->partitions[partition % CONSUMER_PARTITIONS_MAX];
	const struct consumer_position end = stored->failure.end;
	struct consumer_txn change;
	int rc;

	do { /* each further attempt changes the key */
		if (partition >= group->partition_count || !stored->failure.attempts ||
		    memcmp(&stored->failure.end, &end, sizeof end) != 0)
			return weft_set_error(WEFT_ENOENT,
					      "partition %u has no failing message: see `weft topics groups show %s`",
					      partition, name_of(group));
		stored->skipped = end;
		weft__consumer_txn_init(&change, group, group->partitions, UINT64_C(1) << partition);
		rc = weft_config_commit(control, &change.txn, deadline_ns, NULL);
	} while (rc == -WEFT_ECONFLICT &&
		 (rc = weft_control_sync(control, deadline_ns) ?: weft__consumer_group_refresh(control, group)) == 0);
	return rc;
}

int weft__consumer_group_delete(struct weft_control *control, const struct consumer_group *group, uint64_t deadline_ns)
{
	const struct weft_config_compare same = {WEFT_CONFIG_IF_REVISION, CONSUMER_DEFINITION_PATH,
						 .revision = group->revision};
	const struct weft_config_op all = {WEFT_CONFIG_DELETE_PREFIX, .path = ""};

	if (group->member_count)
		return weft_set_error(WEFT_ECONFLICT, "the consumer group \"%s\" has members: stop them first",
				      name_of(group));
	return weft_config_commit(control, &(struct weft_config_txn){group->ns, &same, 1, &all, 1, 0}, deadline_ns,
				  NULL);
}
