/* SPDX-License-Identifier: Apache-2.0 */
#include "access/rules.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

static const char schema_text[] =
	"type: map\n"
	"required: [rules]\n"
	"properties:\n"
	"  rules:\n"
	"    type: list\n"
	"    items:\n"
	"      type: map\n"
	"      properties:\n"
	"        users: {type: list, items: {type: [integer, string], minimum: 0, maximum: 4294967294}}\n"
	"        certificates: {type: list, items: {type: string}}\n"
	"        read: {type: list, items: {type: string}}\n"
	"        write: {type: list, items: {type: string}}\n";

static const char *const prefixes[] = {"config:", "registry:", "topic:", "cache:", "event:", "state:"};

const char *rules_resource_prefix(enum weft_resource resource)
{
	return prefixes[resource];
}

/* As in subscriptions, where '*' is one token only. */
static char wildcard_of(enum weft_resource resource)
{
	return resource == WEFT_RESOURCE_TOPIC ? '>' : '*';
}

/* The pattern of a grant for that resource, or NULL. */
static const char *pattern_of(const char *grant, enum weft_resource resource)
{
	size_t len = strlen(prefixes[resource]);

	return strncmp(grant, prefixes[resource], len) == 0 ? grant + len : NULL;
}

bool rules_parse_request(const char *text, struct weft_access_request *request)
{
	for (request->resource = 0; request->resource < sizeof prefixes / sizeof *prefixes; request->resource++) {
		request->name = pattern_of(text, request->resource);
		if (request->name)
			return *request->name &&
			       (request->resource > WEFT_RESOURCE_REGISTRY || !strchr(request->name, '/'));
	}
	return false;
}

uint64_t rules_hash(const char *text)
{
	return weft_siphash((const uint64_t[2]){0}, text, strlen(text)) >> 1 | 1;
}

static bool is_pattern(const char *text, char wildcard)
{
	size_t len = strcspn(text, "*> ");

	return *text && (!text[len] || (text[len] == wildcard && !text[len + 1]));
}

/* Each of these returns what is wrong with an item, or NULL. */
static const char *check_grant(struct weft_value grant)
{
	for (enum weft_resource resource = 0; resource < sizeof prefixes / sizeof *prefixes; resource++) {
		const char *pattern = pattern_of(grant.string, resource);

		if (!pattern)
			continue;
		if (resource <= WEFT_RESOURCE_REGISTRY && strchr(pattern, '/'))
			return "grant a whole namespace, without a path";
		if (is_pattern(pattern, wildcard_of(resource)))
			return NULL;
		return "write a name, or its beginning and a final * (for topics, a final >)";
	}
	return "begin it with config:, registry:, topic:, cache:, event: or state:";
}

static const char *check_user(struct weft_value user)
{
	if (user.type == WEFT_VALUE_INTEGER || strcmp(user.string, "*") == 0)
		return NULL;
	return "write a user's number without quotes, which `id -u NAME` prints, or \"*\"";
}

static const char *check_certificate(struct weft_value name)
{
	return is_pattern(name.string, '*') ? NULL : "write a member's name, or its beginning and a final *";
}

static int check_rule(const char *file, size_t number, const struct weft_value *rule)
{
	static const struct {
		const char *key;
		const char *(*check)(struct weft_value item);
	} lists[] = {{"users", check_user},
		     {"certificates", check_certificate},
		     {"read", check_grant},
		     {"write", check_grant}};
	size_t subjects = 0;

	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
		struct weft_value list = weft_value_find(rule, lists[i].key);

		for (size_t j = 0; j < weft_value_count(&list); j++) {
			const char *advice = lists[i].check(weft_value_at(&list, j));

			if (advice)
				return weft_set_error(WEFT_EINVAL, "%s: rule %zu: %s: \"%.80s\": %s", file, number,
						      lists[i].key, weft_value_at(&list, j).string, advice);
			subjects += lists[i].check != check_grant;
		}
	}
	return subjects ? 0
			: weft_set_error(WEFT_EINVAL, "%s: rule %zu has no users and no certificates", file, number);
}

int rules_parse(const char *file, const char *text, size_t len_bytes, struct weft_value **out)
{
	struct weft_value *schema = NULL, *document = NULL, rules = {0};
	int rc = weft_value_from_yaml(schema_text, strlen(schema_text), NULL, NULL, &schema);

	if (rc == 0)
		rc = weft_value_from_yaml(text, len_bytes, file, schema, &document);
	if (rc == 0)
		rules = weft_value_find(document, "rules");
	for (size_t i = 0; rc == 0 && i < weft_value_count(&rules); i++) {
		struct weft_value rule = weft_value_at(&rules, i);

		rc = check_rule(file, i + 1, &rule);
	}
	if (rc == 0)
		rc = weft_value_copy(&rules, out);
	weft_value_free(&document);
	weft_value_free(&schema);
	return rc;
}

static bool matches(const char *pattern, char wildcard, const char *name, bool is_prefix)
{
	for (; *pattern != wildcard; pattern++, name++)
		if (!*name || *name != *pattern)
			return !*name && (is_prefix || !*pattern);
	return true;
}

static bool has_grant(const struct weft_value *rule, const char *key, const struct weft_access_request *request)
{
	struct weft_value grants = weft_value_find(rule, key);

	for (size_t i = 0; i < weft_value_count(&grants); i++) {
		const char *pattern = pattern_of(weft_value_at(&grants, i).string, request->resource);

		if (pattern && matches(pattern, wildcard_of(request->resource), request->name, request->is_prefix))
			return true;
	}
	return false;
}

size_t rules_find(const struct weft_value *rules, const char *certificate, uint32_t uid,
		  const struct weft_access_request *request)
{
	for (size_t i = 0; i < weft_value_count(rules); i++) {
		struct weft_value rule = weft_value_at(rules, i);
		struct weft_value subjects = weft_value_find(&rule, certificate ? "certificates" : "users");
		bool applies = false;

		for (size_t j = 0; !applies && j < weft_value_count(&subjects); j++) {
			struct weft_value subject = weft_value_at(&subjects, j);

			applies = certificate ? matches(subject.string, '*', certificate, false)
					      : subject.type == WEFT_VALUE_STRING || subject.integer == uid;
		}
		if (applies &&
		    (has_grant(&rule, "write", request) || (!request->is_write && has_grant(&rule, "read", request))))
			return i + 1;
	}
	return 0;
}

bool rules_allow_user(const struct weft_value *rules, uint32_t uid, const struct weft_access_request *request)
{
	return rules_find(rules, NULL, uid, request) != 0;
}

bool rules_allow_certificate(const struct weft_value *rules, const char *name,
			     const struct weft_access_request *request)
{
	return !rules_have_certificates(rules) || rules_find(rules, name, 0, request) != 0;
}

static bool has_subjects(struct weft_value rule, const char *key)
{
	struct weft_value subjects = weft_value_find(&rule, key);

	return weft_value_count(&subjects) > 0;
}

static bool has_certificates(struct weft_value rule)
{
	return has_subjects(rule, "certificates");
}

static bool any_has_subjects(const struct weft_value *rules, const char *key)
{
	for (size_t i = 0; rules && i < weft_value_count(rules); i++)
		if (has_subjects(weft_value_at(rules, i), key))
			return true;
	return false;
}

bool rules_have_certificates(const struct weft_value *rules)
{
	return any_has_subjects(rules, "certificates");
}

bool rules_bind_users(bool has_file, const struct weft_value *applied)
{
	return !has_file || any_has_subjects(applied, "users");
}

const struct weft_value *rule_sets_for_users(const struct rule_sets *sets)
{
	return sets->is_applied && rules_bind_users(sets->file, sets->stored) ? sets->stored : NULL;
}

/* Certificate rules that came from some member's file yield to those of this host's file. */
const struct weft_value *rule_sets_for_hosts(const struct rule_sets *sets)
{
	return rules_have_certificates(sets->stored) && (sets->is_applied || !rules_have_certificates(sets->file))
		       ? sets->stored
		       : NULL;
}

static bool is_same_for_certificates(struct weft_value a, struct weft_value b)
{
	static const char *const keys[] = {"certificates", "read", "write"};

	for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
		struct weft_value x = weft_value_find(&a, keys[i]), y = weft_value_find(&b, keys[i]);

		if ((weft_value_count(&x) || weft_value_count(&y)) && !weft_value_equal(&x, &y))
			return false;
	}
	return true;
}

static bool includes_certificates(const struct weft_value *rules, const struct weft_value *wanted)
{
	for (size_t i = 0; i < weft_value_count(wanted); i++) {
		bool is_found = !has_certificates(weft_value_at(wanted, i));

		for (size_t j = 0; !is_found && j < weft_value_count(rules); j++) /* from i, where it usually is */
			is_found = is_same_for_certificates(weft_value_at(wanted, i),
							    weft_value_at(rules, (i + j) % weft_value_count(rules)));
		if (!is_found)
			return false;
	}
	return true;
}

bool rules_equal_certificates(const struct weft_value *a, const struct weft_value *b)
{
	return includes_certificates(a, b) && includes_certificates(b, a);
}

int rules_format_certificates(const struct weft_value *rules, char **out)
{
	struct weft_value *chosen = calloc(weft_value_count(rules) + 1, sizeof *chosen), *list = NULL, *file = NULL;
	size_t count = 0;
	int rc;

	if (!chosen)
		return weft_set_error(WEFT_ENOMEM, "no memory for the rules");
	for (size_t i = 0; i < weft_value_count(rules); i++)
		if (has_certificates(weft_value_at(rules, i)))
			chosen[count++] = weft_value_at(rules, i);
	rc = weft_value_list(chosen, count, &list);
	rc = rc ?: weft_value_map(&(struct weft_field){"rules", *list}, 1, &file);
	rc = rc ?: weft_value_to_yaml(file, WEFT_YAML_BLOCK, out);
	weft_value_free(&file);
	weft_value_free(&list);
	free(chosen);
	return rc;
}
