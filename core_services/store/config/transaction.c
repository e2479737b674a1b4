/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares, then operations, then the rules, which look at the store as the operations have left it.
 */
#include "config/transaction.h"

#include "config/key.h"
#include "config/rules.h"
#include "state/lease.h"

#include <inttypes.h>
#include <weft/errors.h>

static int compare_prefix(const struct store *store, const char *ns, const Pb__Compare *compare, struct work *work)
{
	char room[KEY_MAX_BYTES];
	struct change change;
	struct key prefix;

	if (weft__config_prefix(ns, compare->path, room, &prefix))
		return -WEFT_EINVAL;
	if (compare->revision >= weft__store_revision(store))
		return 0;
	if (compare->revision < weft__store_compacted(store))
		return weft_set_error(WEFT_ECOMPACTED,
				      "the changes after revision %" PRIu64 " are no longer kept: read again",
				      compare->revision);
	for (uint64_t at = weft__history_seek(store, compare->revision + 1); !weft__history_at(store, at, &change);
	     at++) {
		if (weft__config_spend(work, WORK_CHANGE + prefix.len_bytes / 16))
			return -WEFT_EMSGSIZE;
		if (key_has_prefix(version_key(change.version), prefix))
			return weft_set_error(WEFT_ECONFLICT,
					      "%.300s has changed at revision %" PRIu64 ", after %" PRIu64,
					      weft__config_path(version_key(change.version)).data,
					      change.version->revision, compare->revision);
	}
	return 0;
}

static int compare_key(const struct store *store, const char *ns, const Pb__Compare *compare, struct work *work)
{
	bool by_value = compare->what == PB__COMPARE__WHAT__VALUE;
	const struct version *version;
	char room[KEY_MAX_BYTES];
	struct key key;

	if (weft__config_key(ns, compare->path, room, &key))
		return -WEFT_EINVAL;
	if (weft__config_spend(work, work_of_key(key.len_bytes)))
		return -WEFT_EMSGSIZE;
	version = weft__store_get(store, key, STORE_NOW);
	if (!version)
		return by_value || compare->revision
			       ? weft_set_error(WEFT_ECONFLICT, "%.300s is not there", compare->path)
			       : 0;
	if (by_value ? version_has_value(version, compare->value.data, compare->value.len)
		     : version->revision == compare->revision)
		return 0;
	if (by_value || !compare->revision)
		return weft_set_error(WEFT_ECONFLICT, "%.300s %s, at revision %" PRIu64, compare->path,
				      by_value ? "has another value" : "is there already", version->revision);
	return weft_set_error(WEFT_ECONFLICT, "%.300s is at revision %" PRIu64 ", not %" PRIu64, compare->path,
			      version->revision, compare->revision);
}

static int compare_all(struct state_command *command, const Pb__Transaction *transaction)
{
	unsigned int prefixes = 0;

	for (size_t i = 0; i < transaction->n_compares; i++) {
		const Pb__Compare *compare = transaction->compares[i];
		int rc;

		if (compare->what == PB__COMPARE__WHAT__REVISION || compare->what == PB__COMPARE__WHAT__VALUE)
			rc = compare_key(command->store, transaction->ns, compare, &command->work);
		else if (compare->what != PB__COMPARE__WHAT__UNCHANGED)
			rc = weft_set_error(WEFT_EINVAL, "compare %zu is of no known kind", i + 1);
		else if (prefixes++) /* each may read the whole history */
			rc = weft_set_error(WEFT_EINVAL,
					    "a transaction compares one prefix at most: give a shorter one");
		else
			rc = compare_prefix(command->store, transaction->ns, compare, &command->work);
		if (rc) {
			command->result->compare = (uint32_t)i + 1;
			return rc;
		}
	}
	return 0;
}

/* The key is found, linked in, and committed or undone. */
static int spend_on_write(struct state_command *command, struct key key)
{
	return weft__config_spend(&command->work, 3 * work_of_key(key.len_bytes));
}

static int put(struct state_command *command, struct key key, ProtobufCBinaryData value, uint64_t lease)
{
	if (spend_on_write(command, key))
		return -WEFT_EMSGSIZE;
	if (weft__config_check_value(key, value.data, value.len))
		return -WEFT_EINVAL;
	if (lease && !weft__lease_find(command->state, lease))
		return weft__lease_missing(lease);
	return weft__store_put(command->store, key, value.data, value.len, lease);
}

static int delete_key(struct state_command *command, struct key key)
{
	return spend_on_write(command, key) ? -WEFT_EMSGSIZE : weft__store_delete(command->store, key);
}

static int delete_prefix(struct state_command *command, struct key prefix)
{
	/* To learn that no key is left may take the way to any other. */
	int rc = weft__config_spend(&command->work, work_of_key(KEY_MAX_BYTES));
	const struct version *version;

	while (!rc && (version = weft__store_next(command->store, prefix, KEY_EMPTY)))
		rc = delete_key(command, version_key(version));
	return rc;
}

static int operate(struct state_command *command, const char *ns, const Pb__Operation *operation)
{
	char room[KEY_MAX_BYTES];
	struct key key;
	int rc;

	switch (operation->what) {
	case PB__OPERATION__WHAT__PUT:
		rc = weft__config_key(ns, operation->path, room, &key);
		return rc ? rc : put(command, key, operation->value, operation->lease);
	case PB__OPERATION__WHAT__DELETE:
		rc = weft__config_key(ns, operation->path, room, &key);
		return rc ? rc : delete_key(command, key);
	case PB__OPERATION__WHAT__DELETE_PREFIX:
		rc = weft__config_prefix(ns, operation->path, room, &key);
		return rc ? rc : delete_prefix(command, key);
	case PB__OPERATION__WHAT__SCHEMA:
		if (weft__config_schema_key(ns, room, &key))
			return -WEFT_EINVAL;
		pulse_beat(command->work.pulse);
		command->work.done += WORK_SCHEMA_BYTE * operation->value.len;
		return operation->value.len ? put(command, key, operation->value, 0) : delete_key(command, key);
	default:
		return weft_set_error(WEFT_EINVAL, "an operation is of no known kind");
	}
}

static int transact(struct state_command *command, const Pb__Transaction *transaction)
{
	struct store *store = command->store;
	int rc = compare_all(command, transaction);
	struct change change;

	for (size_t i = 0; !rc && i < transaction->n_operations; i++)
		rc = operate(command, transaction->ns, transaction->operations[i]);
	if (!rc)
		rc = weft__config_check_rules(store, transaction->ns, transaction->force, &command->work);
	if (!rc && !command->uses_reserve)
		rc = weft__store_check_quota(store);
	if (rc)
		return rc;
	for (size_t i = 0; i < weft__store_written(store); i++)
		command->result->changes += weft__store_pending(store, i, &change);
	if (transaction->force)
		command->cause = CHANGE_FORCED;
	if (transaction->dry_run)
		weft__store_abort(store);
	return 0;
}

static int apply(struct state_command *command, const Pb__Command *message)
{
	command->is_dry_run = message->transaction->dry_run;
	return transact(command, message->transaction);
}

static const struct command_handler handlers[] = {{PB__COMMAND__WHAT_TRANSACTION, COMMAND_FROM_SESSION, apply}, {0}};
static const char key_spaces[] = {KEY_CONFIG, KEY_SCHEMA, 0};

const struct state_service weft__config_service = {
	.handlers = handlers,
	.key_spaces = key_spaces,
	.is_sound = weft__config_is_sound,
};
