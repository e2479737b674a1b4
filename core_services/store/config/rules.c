/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A namespace that was valid is valid again if each change passes the checks of value/schema.h. Only a new schema has all keys
 * looked at.
 */
#include "config/rules.h"

#include "config/key.h"
#include "value/encoding.h"
#include "value/schema.h"

#include <weft/errors.h>

_Static_assert(CONFIG_PATH_MAX <= SCHEMA_PATH_MAX, "the schema takes any path");

struct rules {
	const struct store *store;
	const char *ns;
	struct weft_value schema;
	struct schema_keys keys;
	struct work *work;
	bool only_leased; /* the last thing that was missed is there, but may go */
};

int weft__config_spend(struct work *work, uint64_t more)
{
	pulse_step(work->pulse);
	work->done += more;
	if (!work_is_spent(work))
		return 0;
	return weft_set_error(WEFT_EMSGSIZE, "the transaction is too much work for the members to do at once: "
					     "split it, with fewer keys or smaller values");
}

int weft__config_check_value(struct key key, const void *data, size_t len_bytes)
{
	struct weft_value value;
	int rc = weft__value_check(data, len_bytes);

	if (rc || key.data[0] != KEY_SCHEMA)
		return rc;
	value = weft__value_read(data, len_bytes);
	return weft__schema_check(&value);
}

bool weft__config_is_sound(struct key key, const void *data, size_t len_bytes)
{
	char text[KEY_MAX_BYTES], room[KEY_MAX_BYTES], *path;
	struct key made;
	int rc;

	memcpy(text, key.data + 1, key.len_bytes - 1);
	text[key.len_bytes - 1] = '\0';
	path = strchr(text, '/');
	if (!path)
		return false;
	*path++ = '\0';
	rc = key.data[0] == KEY_SCHEMA ? weft__config_schema_key(text, room, &made)
				       : weft__config_key(text, path, room, &made);
	return !rc && !key_compare(made, key) && !weft__config_check_value(key, data, len_bytes);
}

static struct weft_value value_of(const struct version *version)
{
	return weft__value_read(version_value(version), version->value_bytes);
}

static const struct version *next_key(struct rules *rules, struct key prefix, struct key after)
{
	const struct version *version = weft__store_next(rules->store, prefix, after);

	rules->work->done += work_of_key(version ? version->key_bytes : prefix.len_bytes);
	return version;
}

/* A key with a lease cannot be one that is required: its end asks no schema. */
static bool exists(const char *path, size_t len, void *user)
{
	struct rules *rules = user;
	const struct version *version;
	char room[KEY_MAX_BYTES];
	struct key key;

	pulse_step(rules->work->pulse);
	if (len > CONFIG_PATH_MAX || weft__config_prefix(rules->ns, "", room, &key))
		return false;
	memcpy(room + key.len_bytes, path, len);
	key.len_bytes += len;
	if (room[key.len_bytes - 1] == '/')
		return next_key(rules, key, KEY_EMPTY);
	rules->work->done += work_of_key(key.len_bytes);
	version = weft__store_get(rules->store, key, STORE_NOW);
	rules->only_leased = version && version->owner;
	return version && !version->owner;
}

static int check_required(struct rules *rules, struct key path)
{
	int rc = weft__schema_check_required(&rules->schema, path.data, path.len_bytes, &rules->keys, rules->work);
	char sentence[400] = "";

	if (!rc || !rules->only_leased)
		return rc;
	memccpy(sentence, weft_last_error(), '\0', sizeof sentence - 1);
	return weft_set_error(WEFT_EINVAL, "%s; what is required cannot have a lease", sentence);
}

static int check_valid(struct rules *rules, const struct version *version, const struct version *before)
{
	struct key path = weft__config_path(version_key(version));

	if (version_is_live(version)) {
		struct weft_value value = value_of(version);
		int rc = weft__schema_check_put(&rules->schema, path.data, path.len_bytes, &value, rules->work);

		if (rc || (before && before->owner == version->owner))
			return rc;
	}
	return check_required(rules, path);
}

static int check_allowed(const struct rules *rules, const struct version *version, const struct version *before)
{
	struct key path = weft__config_path(version_key(version));

	if (before && before->owner == version->owner &&
	    version_has_value(before, version_value(version), version->value_bytes))
		return 0;
	return weft__schema_check_mutable(&rules->schema, path.data, path.len_bytes, rules->work);
}

static int check_changes(struct rules *rules, bool forced)
{
	struct change change;
	int rc = 0;

	for (size_t i = 0; !rc && !work_is_spent(rules->work) && i < weft__store_written(rules->store); i++) {
		if (!weft__store_pending(rules->store, i, &change))
			continue;
		rc = check_valid(rules, change.version, change.before);
		if (!rc && !forced)
			rc = check_allowed(rules, change.version, change.before);
	}
	return weft__config_spend(rules->work, 0) ? -WEFT_EMSGSIZE : rc;
}

static int check_all(struct rules *rules)
{
	struct key prefix, after = KEY_EMPTY;
	const struct version *version;
	char room[KEY_MAX_BYTES];
	int rc = weft__config_prefix(rules->ns, "", room, &prefix);

	for (; !rc && (version = next_key(rules, prefix, after)); after = version_key(version))
		rc = check_valid(rules, version, NULL);
	if (!rc)
		rc = check_required(rules, KEY_EMPTY);
	if (!work_is_spent(rules->work))
		return rc;
	return weft_set_error(WEFT_EMSGSIZE,
			      "checking all of namespace %s is too much work for the members to do at once: "
			      "set the schema first and import in parts, or divide the namespace",
			      rules->ns);
}

int weft__config_check_rules(const struct store *store, const char *ns, bool forced, struct work *work)
{
	const struct version *schema;
	char room[KEY_MAX_BYTES];
	struct rules rules;
	struct key key;

	if (weft__config_schema_key(ns, room, &key))
		return -WEFT_EINVAL;
	schema = weft__store_get(store, key, STORE_NOW);
	if (!schema)
		return 0;
	rules = (struct rules){.store = store, .ns = ns, .schema = value_of(schema), .work = work};
	rules.keys = (struct schema_keys){.exists = exists, .user = &rules};
	return schema->revision > weft__store_revision(store) ? check_all(&rules) : check_changes(&rules, forced);
}
