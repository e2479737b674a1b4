/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a rule, and checking that it is one. A keyword that is unknown or could have no effect is an error: otherwise a slip
 * in a schema would quietly allow what it was written to forbid.
 */
#include "value/rule.h"

#include "value/encoding.h"

#include <math.h>

#define NUMBER (TYPE_BIT(INTEGER) | TYPE_BIT(FLOAT))
#define TEXT (TYPE_BIT(STRING) | TYPE_BIT(BYTES))
#define COLLECTION (TYPE_BIT(LIST) | TYPE_BIT(MAP))

static const struct {
	const char *name;
	unsigned int takes; /* the types of its own value */
	unsigned int about; /* those of which the rule must allow one; 0: any rule may have it */
} keywords[KEYWORD_COUNT] = {
	[KEYWORD_ADDITIONAL] = {"additionalProperties", TYPE_BIT(BOOLEAN) | TYPE_BIT(MAP), TYPE_BIT(MAP)},
	[KEYWORD_DESCRIPTION] = {"description", TYPE_BIT(STRING), 0},
	[KEYWORD_ENUM] = {"enum", TYPE_BIT(LIST), 0},
	[KEYWORD_ITEMS] = {"items", TYPE_BIT(MAP), TYPE_BIT(LIST)},
	[KEYWORD_MAX_ITEMS] = {"maxItems", TYPE_BIT(INTEGER), COLLECTION},
	[KEYWORD_MAX_LENGTH] = {"maxLength", TYPE_BIT(INTEGER), TEXT},
	[KEYWORD_MAXIMUM] = {"maximum", NUMBER, NUMBER},
	[KEYWORD_MIN_ITEMS] = {"minItems", TYPE_BIT(INTEGER), COLLECTION},
	[KEYWORD_MIN_LENGTH] = {"minLength", TYPE_BIT(INTEGER), TEXT},
	[KEYWORD_MINIMUM] = {"minimum", NUMBER, NUMBER},
	[KEYWORD_MUTABLE] = {"mutable", TYPE_BIT(BOOLEAN), 0},
	[KEYWORD_PROPERTIES] = {"properties", TYPE_BIT(MAP), TYPE_BIT(MAP)},
	[KEYWORD_REQUIRED] = {"required", TYPE_BIT(LIST), TYPE_BIT(MAP)},
	[KEYWORD_TYPE] = {"type", TYPE_BIT(STRING) | TYPE_BIT(LIST), 0},
};

/* KEYWORD_COUNT if it is none. */
static enum keyword keyword_named(const char *name, enum keyword from)
{
	while (from < KEYWORD_COUNT && (name[0] != keywords[from].name[0] || strcmp(name, keywords[from].name) != 0))
		from++;
	return from;
}

/* 0 if it names none. */
static unsigned int types_named(const struct weft_value *name)
{
	if (name->type != WEFT_VALUE_STRING)
		return 0;
	for (enum weft_value_type type = WEFT_VALUE_INTEGER; type <= WEFT_VALUE_MAP; type++)
		if (strcmp(name->string, weft_value_type_name(type)) == 0)
			return 1u << type;
	return strcmp(name->string, "number") == 0 ? NUMBER : 0;
}

/* Of a name or a list of names; 0 if one of them is wrong. */
static unsigned int types_of(const struct weft_value *names)
{
	unsigned int types = types_named(names);

	for (size_t i = 0; i < weft_value_count(names); i++) {
		struct weft_value name = weft_value_at(names, i);
		unsigned int more = types_named(&name);

		if (!more)
			return 0;
		types |= more;
	}
	return types;
}

void weft__rule_read(const struct weft_value *source, struct rule *out)
{
	const struct weft_value *says = out->says;
	enum keyword keyword = 0;

	*out = (struct rule){.kind = RULE_ANYTHING};
	for (size_t i = 0; i < weft_value_count(source); i++) {
		keyword = keyword_named(weft_value_key(source, i), keyword);
		if (keyword < KEYWORD_COUNT)
			out->says[keyword] = weft_value_at(source, i);
	}
	out->work = WORK_ITEM * (1 + weft_value_count(source) + 2 * weft_value_count(&says[KEYWORD_TYPE]));
	if (says[KEYWORD_TYPE].type || says[KEYWORD_ENUM].type) {
		out->kind = RULE_VALUE;
		out->types = types_of(&says[KEYWORD_TYPE]);
	} else if (says[KEYWORD_PROPERTIES].type || says[KEYWORD_ADDITIONAL].type || says[KEYWORD_REQUIRED].type) {
		out->kind = RULE_FOLDER;
		out->types = TYPE_BIT(MAP);
	}
}

/* Not inlined: its list would be on the stack once for each level of a value. */
static __attribute__((noinline)) bool unknown_key(const struct weft_value *properties, const char *key, size_t len,
						  struct flaw *flaw)
{
	const char *known[RULE_PROPERTIES_MAX] = {0};
	size_t count = weft_value_count(properties);
	char word[64] = "";

	memcpy(word, key, len < sizeof word ? len : sizeof word - 1);
	for (size_t i = 0; i < count; i++)
		known[i] = weft_value_key(properties, i);
	return weft__flaw_unknown(flaw, "key", word, known, count);
}

bool weft__rule_of_key(const struct rule *rule, const char *key, size_t len, struct rule *out, struct flaw *flaw)
{
	const struct weft_value *properties = &rule->says[KEYWORD_PROPERTIES];
	struct weft_value source = weft__value_find(properties, key, len);

	if (!source.type)
		source = rule->says[KEYWORD_ADDITIONAL];
	if (source.type == WEFT_VALUE_BOOLEAN ? !source.boolean : !source.type && properties->type)
		return unknown_key(properties, key, len, flaw);
	weft__rule_read(&source, out);
	return true;
}

/* What a rule is about. */
enum subject {
	OF_VALUE,
	OF_PATH,
	OF_PART, /* of the value at a path */
};

static bool check(const struct weft_value *source, enum subject subject, struct flaw *flaw);

static bool check_form(const char *name, struct weft_value value, struct flaw *flaw)
{
	enum keyword keyword = keyword_named(name, 0);
	const char *known[KEYWORD_COUNT];

	if (keyword == KEYWORD_COUNT) {
		for (size_t i = 0; i < KEYWORD_COUNT; i++)
			known[i] = keywords[i].name;
		return weft__flaw_unknown(flaw, "keyword", name, known, KEYWORD_COUNT);
	}
	if (!weft__rule_fits_types(keywords[keyword].takes, &value, flaw))
		return false;
	if (value.type == WEFT_VALUE_LIST && weft_value_count(&value) > RULE_LIST_MAX)
		return weft__flaw(flaw, "has more than %d items", RULE_LIST_MAX);
	if (weft_value_count(&value) > RULE_PROPERTIES_MAX)
		return weft__flaw(flaw, "has more than %d keys", RULE_PROPERTIES_MAX);
	if (value.type == WEFT_VALUE_FLOAT && isnan(value.real))
		return weft__flaw(flaw, "must be a number");
	if (keywords[keyword].takes == TYPE_BIT(INTEGER) && value.integer < 0)
		return weft__flaw(flaw, "must not be negative");
	if (keyword == KEYWORD_TYPE && (!types_of(&value) || weft_value_count(&value) > RULE_TYPES_MAX))
		return weft__flaw(flaw,
				  "must be integer, float, number, boolean, string, bytes, list or map, or a list of "
				  "these; a folder of paths has no type");
	return true;
}

static bool check_name(const char *name, enum subject subject, struct flaw *flaw)
{
	if (subject == OF_PATH && (!name[0] || strchr(name, '/')))
		return weft__flaw(flaw, "must be one name of a path; what is below it goes into properties of its own");
	return true;
}

static bool check_properties(const struct weft_value *properties, enum subject subject, struct flaw *flaw)
{
	for (size_t i = 0; i < weft_value_count(properties); i++) {
		struct weft_value source = weft_value_at(properties, i);
		const char *key = weft_value_key(properties, i);

		if (!check_name(key, subject, flaw) || !check(&source, subject, flaw))
			return weft__flaw_at_key(flaw, key);
	}
	return true;
}

static bool check_once(const struct weft_value *names, size_t index, struct flaw *flaw)
{
	const char *name = weft_value_at(names, index).string;

	while (index--)
		if (strcmp(name, weft_value_at(names, index).string) == 0)
			return weft__flaw(flaw, "'%.100s' comes twice", name);
	return true;
}

static bool check_required(const struct rule *rule, enum subject subject, struct flaw *flaw)
{
	for (size_t i = 0; i < weft_value_count(&rule->says[KEYWORD_REQUIRED]); i++) {
		struct weft_value key = weft_value_at(&rule->says[KEYWORD_REQUIRED], i);
		struct rule its;

		if (!weft__rule_fits_types(TYPE_BIT(STRING), &key, flaw) || !check_name(key.string, subject, flaw) ||
		    !check_once(&rule->says[KEYWORD_REQUIRED], i, flaw) ||
		    !weft__rule_of_key(rule, key.string, key.len_bytes, &its, flaw))
			return weft__flaw_at_index(flaw, i);
	}
	return true;
}

static bool check_enum(const struct rule *rule, struct flaw *flaw)
{
	size_t count = weft_value_count(&rule->says[KEYWORD_ENUM]);

	for (size_t i = 0; i < count; i++) {
		struct weft_value choice = weft_value_at(&rule->says[KEYWORD_ENUM], i);

		if (!weft__rule_fits_types(rule->types, &choice, flaw))
			return weft__flaw_at_index(flaw, i);
	}
	return count || weft__flaw(flaw, "is empty, so nothing would fit");
}

static bool check_bounds(const struct rule *rule, enum keyword least, enum keyword most, struct flaw *flaw)
{
	if (rule->says[most].type && rule_number(&rule->says[least]) > rule_number(&rule->says[most]))
		return weft__flaw(flaw, "is above %s, so nothing would fit", keywords[most].name);
	return true;
}

static bool check_sense(const struct rule *rule, enum keyword keyword, enum subject subject, struct flaw *flaw)
{
	enum subject inner = subject == OF_PATH && rule->kind != RULE_FOLDER ? OF_PART : subject;
	const struct weft_value *value = &rule->says[keyword];
	unsigned int about = keywords[keyword].about;

	if (about && (inner == OF_PATH ? about != TYPE_BIT(MAP) : !(about & rule->types)))
		return weft__flaw(flaw, "needs a type that it applies to, such as %s",
				  weft_value_type_name(__builtin_ctz(about)));
	switch (keyword) {
	case KEYWORD_ADDITIONAL:
	case KEYWORD_ITEMS:
		return value->type == WEFT_VALUE_BOOLEAN || check(value, inner, flaw);
	case KEYWORD_PROPERTIES:
		return check_properties(value, inner, flaw);
	case KEYWORD_REQUIRED: /* comes after the rules that it reads have been checked */
		return check_required(rule, inner, flaw);
	case KEYWORD_ENUM:
		return check_enum(rule, flaw);
	case KEYWORD_MIN_ITEMS:
		return check_bounds(rule, keyword, KEYWORD_MAX_ITEMS, flaw);
	case KEYWORD_MIN_LENGTH:
		return check_bounds(rule, keyword, KEYWORD_MAX_LENGTH, flaw);
	case KEYWORD_MINIMUM:
		return check_bounds(rule, keyword, KEYWORD_MAXIMUM, flaw);
	case KEYWORD_MUTABLE:
		return subject != OF_PART ||
		       weft__flaw(flaw, "applies to paths, and a list or a map changes as a whole");
	default:
		return true;
	}
}

static bool check(const struct weft_value *source, enum subject subject, struct flaw *flaw)
{
	struct rule rule;

	if (source->type != WEFT_VALUE_MAP)
		return weft__flaw(flaw, "must be a rule, such as {type: integer}");
	for (size_t i = 0; i < weft_value_count(source); i++)
		if (!check_form(weft_value_key(source, i), weft_value_at(source, i), flaw))
			return weft__flaw_at_key(flaw, weft_value_key(source, i));
	weft__rule_read(source, &rule);
	for (enum keyword keyword = 0; keyword < KEYWORD_COUNT; keyword++)
		if (rule.says[keyword].type && !check_sense(&rule, keyword, subject, flaw))
			return weft__flaw_at_key(flaw, keywords[keyword].name);
	return true;
}

bool weft__rule_check(const struct weft_value *source, bool of_namespace, struct flaw *flaw)
{
	if (!of_namespace)
		return check(source, OF_VALUE, flaw);
	if (weft_value_encode(source, NULL, 0) > SCHEMA_BYTES_MAX)
		return weft__flaw(flaw, "is longer than %u bytes, encoded; divide the namespace", SCHEMA_BYTES_MAX);
	if (weft_value_find(source, "type").type || weft_value_find(source, "enum").type)
		return weft__flaw(flaw, "a namespace is a folder of paths: it has properties, and no type or enum");
	return check(source, OF_PATH, flaw);
}
