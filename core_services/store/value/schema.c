/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths against a schema. Each check walks from the namespace's rule down the names of one path. No rule speaks of more than a
 * folder and its own keys, so a change can break nothing off that way.
 */
#include "value/rule.h"

#include <string.h>

struct walk {
	const char *path;
	size_t len;
	size_t at;        /* how much of the path is behind */
	struct rule rule; /* of that much */
	struct work *work;
};

static void begin(struct walk *walk, const struct weft_value *schema, const char *path, size_t len, struct work *work)
{
	walk->path = path;
	walk->len = len;
	walk->at = 0;
	walk->work = work;
	weft__rule_read(schema, &walk->rule);
	pulse_step(work->pulse);
	work->done += walk->rule.work;
}

static bool goes_on(const struct walk *walk)
{
	return walk->at < walk->len && walk->rule.kind == RULE_FOLDER;
}

static bool step(struct walk *walk, struct flaw *flaw)
{
	const char *name = walk->path + walk->at + (walk->path[walk->at] == '/'), *end = walk->path + walk->len;
	const char *slash = memchr(name, '/', (size_t)(end - name));

	if (slash)
		end = slash;
	walk->at = (size_t)(end - walk->path);
	if (!weft__rule_of_key(&walk->rule, name, (size_t)(end - name), &walk->rule, flaw))
		return false;
	walk->work->done += work_of_name((size_t)(end - name)) + walk->rule.work;
	return true;
}

int weft__schema_check(const struct weft_value *schema)
{
	struct flaw flaw;

	return weft__rule_check(schema, true, &flaw) ? 0 : weft__flaw_report(&flaw, "schema");
}

int weft__schema_check_mutable(const struct weft_value *schema, const char *path, size_t len, struct work *work)
{
	bool may_change = true;
	struct flaw flaw;
	struct walk walk;

	for (begin(&walk, schema, path, len, work);;) {
		if (walk.rule.says[KEYWORD_MUTABLE].type)
			may_change = walk.rule.says[KEYWORD_MUTABLE].boolean;
		if (!goes_on(&walk))
			break;
		if (!step(&walk, &flaw))
			return 0; /* it is unknown, and weft__schema_check_put has more to say of that */
	}
	if (may_change)
		return 0;
	return weft_set_error(WEFT_EPERM, "%.*s: may not change at run time, by the schema; force it if that is meant",
			      (int)(len < 160 ? len : 160), path);
}

static bool fits_at_end(struct walk *walk, const struct weft_value *value, struct flaw *flaw)
{
	while (goes_on(walk))
		if (!step(walk, flaw))
			return false;
	if (walk->rule.kind == RULE_FOLDER)
		return weft__flaw(flaw, "is a folder: it has no value, only paths below it");
	if (walk->rule.kind == RULE_VALUE && walk->at < walk->len)
		return weft__flaw(flaw, "is one value, with no paths below it%s",
				  walk->rule.types & TYPE_BIT(MAP) ? "; in a file, write !map before it" : "");
	return weft__rule_fits(&walk->rule, value, walk->work, flaw);
}

static bool fits(struct walk *walk, const struct weft_value *value, struct flaw *flaw)
{
	return fits_at_end(walk, value, flaw) || weft__flaw_at_path(flaw, walk->path, walk->at);
}

bool weft__schema_fits_path(const struct weft_value *schema, const char *path, size_t len,
			    const struct weft_value *value, struct flaw *flaw)
{
	struct work work = {.most = WORK_MAX};
	struct walk walk;

	begin(&walk, schema, path, len, &work);
	return fits(&walk, value, flaw);
}

int weft__schema_check_put(const struct weft_value *schema, const char *path, size_t len,
			   const struct weft_value *value, struct work *work)
{
	struct flaw flaw;
	struct walk walk;

	begin(&walk, schema, path, len, work);
	return fits(&walk, value, &flaw) ? 0 : weft__flaw_report(&flaw, NULL);
}

static bool has_passed(const struct walk *walk, const struct schema_keys *keys)
{
	size_t at = walk->at;

	return keys->passed &&
	       (!at || (at < keys->passed_len && keys->passed[at] == '/' && !memcmp(keys->passed, walk->path, at)));
}

/* The first key that the folder at which the walk stands requires and lacks; NULL if none, or if there is no such folder. */
static const char *missing_key(const struct walk *walk, const struct schema_keys *keys)
{
	const struct weft_value *required = &walk->rule.says[KEYWORD_REQUIRED];
	char path[SCHEMA_PATH_MAX + 1];
	size_t at = walk->at;

	if (!required->type || at > SCHEMA_PATH_MAX || has_passed(walk, keys))
		return NULL;
	if (at) {
		memcpy(path, walk->path, at);
		path[at++] = '/';
		if (!keys->exists(path, at, keys->user))
			return NULL;
	}
	for (size_t i = 0; i < weft_value_count(required); i++) {
		struct weft_value key = weft_value_at(required, i);
		size_t len = at + key.len_bytes;

		if (len > SCHEMA_PATH_MAX)
			return key.string;
		memcpy(path + at, key.string, key.len_bytes);
		path[len] = '/';
		if (!keys->exists(path, len, keys->user) && !keys->exists(path, len + 1, keys->user))
			return key.string;
	}
	return NULL;
}

static bool has_required(const struct weft_value *schema, const char *path, size_t len, struct schema_keys *keys,
			 struct work *work, struct flaw *flaw)
{
	struct walk walk;

	for (begin(&walk, schema, path, len, work); walk.rule.kind == RULE_FOLDER;) {
		const char *key = missing_key(&walk, keys);

		if (key) {
			weft__flaw(flaw, "the key '%.100s' is required", key);
			return weft__flaw_at_path(flaw, path, walk.at);
		}
		if (!goes_on(&walk) || !step(&walk, flaw))
			break;
	}
	keys->passed = path;
	keys->passed_len = len;
	return true;
}

bool weft__schema_has_required(const struct weft_value *schema, const char *path, size_t len, struct schema_keys *keys,
			       struct flaw *flaw)
{
	return has_required(schema, path, len, keys, WORK_UNLIMITED, flaw);
}

int weft__schema_check_required(const struct weft_value *schema, const char *path, size_t len, struct schema_keys *keys,
				struct work *work)
{
	struct flaw flaw;

	return has_required(schema, path, len, keys, work, &flaw) ? 0 : weft__flaw_report(&flaw, NULL);
}
