/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/records.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/clock.h>
#include <weft/random.h>

#define SECOND_NS UINT64_C(1000000000)
#define TASK_NS (4 * SECOND_NS)
#define OPS_MAX 4
#define SEEDS_MAX 16

int records_open(struct own_connection *connection, struct enrollment_records *out)
{
	int rc;

	*out = (struct enrollment_records){.connection = connection, .control = own_connection_begin_task(connection)};
	out->deadline_ns = weft_clock_now(weft_clock_real()) + TASK_NS;
	rc = out->control ? weft_control_sync(out->control, out->deadline_ns) : -WEFT_EUNREACHABLE;
	return rc ?: weft_raft_status(out->control, out->deadline_ns, &out->status);
}

void records_close(struct enrollment_records *records)
{
	if (records->status)
		weft_raft_status_free(&records->status);
	if (records->control)
		own_connection_end_task(records->connection);
	records->control = NULL;
}

const char *records_path(const char *folder, const char *name, char out[RECORDS_PATH_BYTES])
{
	snprintf(out, RECORDS_PATH_BYTES, "%s%.*s", folder, WEFT_NAME_MAX, name);
	for (char *at = out; *at; at++)
		*at = (char)tolower((unsigned char)*at);
	return out;
}

int records_get(struct enrollment_records *records, const char *path, struct weft_config_entry **out)
{
	struct weft_config_entry *entry = NULL;
	int rc = weft_config_fetch(records->control, RECORDS_NAMESPACE, path, WEFT_CONFIG_LOCAL, records->deadline_ns,
				   &entry);

	if (rc == 0 && entry->value.type != WEFT_VALUE_STRING) {
		free(entry);
		return weft_set_error(WEFT_EINVAL, "the key %s in " RECORDS_NAMESPACE " is not a string: delete it",
				      path);
	}
	*out = entry;
	return rc == -WEFT_ENOENT ? 0 : rc;
}

static int collect(const struct weft_config_entry *entry, void *all)
{
	if (entry->value.type == WEFT_VALUE_STRING)
		json_object_set_new(all, strchr(entry->path, '/') + 1, json_string(entry->value.string));
	return 0;
}

int records_list(struct enrollment_records *records, const char *folder, json_t **out)
{
	const struct weft_config_range range = {.ns = RECORDS_NAMESPACE, .prefix = folder};
	json_t *all = json_object();
	int rc = weft_config_list(records->control, &range, records->deadline_ns, collect, all, NULL);

	if (rc < 0)
		json_decref(all);
	else
		*out = all;
	return rc;
}

int records_commit(struct enrollment_records *records, const struct weft_config_op *ops, size_t count,
		   const char *guarded, uint64_t revision, bool notify)
{
	const struct weft_config_compare compare = {.test = WEFT_CONFIG_IF_REVISION,
						    .path = guarded,
						    .revision = revision};
	struct weft_config_op all[OPS_MAX + 1];
	const struct weft_config_txn txn = {RECORDS_NAMESPACE, &compare, guarded ? 1 : 0, all, count + notify, 0};
	uint64_t random = 0;

	WEFT_ASSERT(count <= OPS_MAX);
	memcpy(all, ops, count * sizeof *ops);
	if (notify && weft_random_system(&random) < 0)
		return -WEFT_EIO;
	all[count] = (struct weft_config_op){WEFT_CONFIG_SET, RECORDS_CHANGED,
					     weft_value_integer((int64_t)(random >> 32)), 0};
	return weft_config_commit(records->control, &txn, records->deadline_ns, NULL);
}

int records_add_token(struct enrollment_records *records, const struct token *token)
{
	char digest[DIGEST_TEXT_BYTES], path[RECORDS_PATH_BYTES], text[DIGEST_TEXT_BYTES + 24];
	int64_t ttl_s = token->expires_s - time(NULL);
	struct weft_config_op op = {.action = WEFT_CONFIG_SET, .path = path};

	if (ttl_s <= 0)
		return 0;
	token_digest(token->secret, token->expires_s, digest);
	snprintf(path, sizeof path, RECORDS_TOKENS "%.*s", TOKEN_ID_DIGITS, digest);
	snprintf(text, sizeof text, "%s %" PRId64, digest, token->expires_s);
	op.value = weft_value_string(text);
	return weft_config_lease_grant(records->control,
				       (uint64_t)(ttl_s < TOKEN_TTL_MAX_S ? ttl_s : TOKEN_TTL_MAX_S) * SECOND_NS,
				       records->deadline_ns, &op.lease)
		       ?: records_commit(records, &op, 1, NULL, 0, false);
}

int records_has_pins(struct enrollment_records *records, const char *name)
{
	char path[RECORDS_PATH_BYTES];
	struct weft_config_entry *entry = NULL;
	int rc = records_get(records, records_path(RECORDS_PINS, name, path), &entry) ?: entry != NULL;

	free(entry);
	return rc;
}

int records_set_pins(struct enrollment_records *records, const char *name, bool has_any)
{
	char path[RECORDS_PATH_BYTES];
	struct weft_config_op op = {.action = has_any ? WEFT_CONFIG_SET : WEFT_CONFIG_DELETE,
				    .path = records_path(RECORDS_PINS, name, path)};

	if (has_any)
		op.value = weft_value_string("");
	return records_commit(records, &op, 1, NULL, 0, false);
}

const struct weft_raft_member *records_member(const struct enrollment_records *records, const char *name)
{
	for (unsigned int i = 0; i < records->status->member_count; i++)
		if (strcasecmp(records->status->members[i].name, name) == 0)
			return &records->status->members[i];
	return NULL;
}

bool records_is_voter(const struct enrollment_records *records, const char *name)
{
	const struct weft_raft_member *member = records_member(records, name);

	return member && member->role == WEFT_MEMBER_VOTER;
}

static bool is_working_voter(const struct enrollment_records *records, const char *name)
{
	enum weft_raft_health health = records_is_voter(records, name) ? records_member(records, name)->health
								       : WEFT_RAFT_UNKNOWN;

	return health != WEFT_RAFT_UNKNOWN && health != WEFT_RAFT_SILENT;
}

int records_servers(struct enrollment_records *records, const char *except, struct servers *out)
{
	json_t *all = NULL, *address;
	const char *name;
	int others = records_list(records, RECORDS_SERVERS, &all);

	out->count = 0;
	for (int wants_working = 1; others >= 0 && wants_working >= 0; wants_working--)
		json_object_foreach(all, name, address) {
			if (out->count == SERVERS_MAX || is_working_voter(records, name) != wants_working ||
			    ip_address_parse(json_string_value(address), &out->addresses[out->count]) < 0)
				continue;
			out->count++;
			others += wants_working && strcasecmp(name, except) != 0;
		}
	json_decref(all);
	return others;
}

json_t *records_seeds(const struct enrollment_records *records, const char *first)
{
	json_t *seeds = json_array();

	for (int rank = 0; rank <= 2; rank++)
		for (unsigned int i = 0; i < records->status->member_count && json_array_size(seeds) < SEEDS_MAX; i++) {
			const struct weft_raft_member *member = &records->status->members[i];

			if (*member->address && rank == (strcmp(member->name, first) == 0    ? 0
							 : member->role == WEFT_MEMBER_VOTER ? 1
											     : 2))
				json_array_append_new(seeds,
						      json_stringn(member->address, strcspn(member->address, "+")));
		}
	return seeds;
}
