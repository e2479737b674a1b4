/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a value fits a rule.
 */
#include "value/encoding.h"
#include "value/rule.h"
#include "value/scalar.h"

bool weft__rule_fits_types(unsigned int types, const struct weft_value *value, struct flaw *flaw)
{
	static const char *const nouns[] = {"",         "an integer", "a float", "true or false",
					    "a string", "bytes",      "a list",  "a map"};
	char text[SCALAR_TEXT_BYTES];
	const char *joint = "";

	if (!types || types & 1u << value->type)
		return true;
	weft__flaw(flaw, "must be ");
	for (enum weft_value_type type = WEFT_VALUE_INTEGER; type <= WEFT_VALUE_MAP; type++)
		if (types & 1u << type) {
			weft__flaw_add(flaw, "%s%s", joint, nouns[type]);
			joint = " or ";
		}
	weft__flaw_add(flaw, ", not %s", weft__scalar_format(value, text));
	if (types & TYPE_BIT(FLOAT) && value->type == WEFT_VALUE_INTEGER)
		return weft__flaw_add(flaw, "; write %s.0", text);
	if (types == TYPE_BIT(STRING) && value->type < WEFT_VALUE_STRING)
		return weft__flaw_add(flaw, "; quote it");
	return false;
}

static bool fits_enum(const struct weft_value *choices, const struct weft_value *value, struct work *work,
		      struct flaw *flaw)
{
	size_t count = weft_value_count(choices);
	char text[SCALAR_TEXT_BYTES];
	struct weft_value choice;

	for (size_t i = 0; i < count; i++) {
		choice = weft_value_at(choices, i);
		pulse_step(work->pulse);
		work->done += WORK_ITEM + choice.len_bytes / 16;
		if (weft_value_equal(&choice, value))
			return true;
	}
	weft__flaw(flaw, "%s is not one of ", weft__scalar_format(value, text));
	for (size_t i = 0; i < count; i++) {
		choice = weft_value_at(choices, i);
		weft__flaw_add(flaw, "%s%s", i ? ", " : "", weft__scalar_format(&choice, text));
	}
	return false;
}

/* A NaN is within no bound. */
static bool fits_bounds(const struct weft_value *least, const struct weft_value *most, struct weft_value number,
			const char *unit, struct flaw *flaw)
{
	bool low = least->type && !(rule_number(&number) >= rule_number(least));
	bool high = most->type && !(rule_number(&number) <= rule_number(most));
	char bound[SCALAR_TEXT_BYTES], text[SCALAR_TEXT_BYTES];

	if (!low && !high)
		return true;
	return weft__flaw(flaw, "must %s at %s %s%s, not %s", unit[0] ? "have" : "be", low ? "least" : "most",
			  weft__scalar_format(low ? least : most, bound), unit, weft__scalar_format(&number, text));
}

static bool fits_list(const struct rule *rule, const struct weft_value *list, struct work *work, struct flaw *flaw)
{
	struct rule each;

	weft__rule_read(&rule->says[KEYWORD_ITEMS], &each);
	work->done += each.work;
	for (size_t i = 0; each.kind != RULE_ANYTHING && i < weft_value_count(list); i++) {
		struct weft_value item = weft_value_at(list, i);

		if (!weft__rule_fits(&each, &item, work, flaw))
			return weft__flaw_at_index(flaw, i);
	}
	return true;
}

/* Unknown keys first: one that is misspelled is also missing, and this way the error says where it stands. */
static bool fits_map(const struct rule *rule, const struct weft_value *map, struct work *work, struct flaw *flaw)
{
	bool any_key = !rule->says[KEYWORD_PROPERTIES].type && !rule->says[KEYWORD_ADDITIONAL].type;

	for (size_t i = 0; !any_key && i < weft_value_count(map); i++) {
		struct weft_value item = weft_value_at(map, i);
		const char *key = weft_value_key(map, i);
		struct rule its;

		if (!weft__rule_of_key(rule, key, strlen(key), &its, flaw))
			return weft__flaw_at_key(flaw, key);
		work->done += work_of_name(strlen(key)) + its.work;
		if (!weft__rule_fits(&its, &item, work, flaw))
			return weft__flaw_at_key(flaw, key);
	}
	for (size_t i = 0; i < weft_value_count(&rule->says[KEYWORD_REQUIRED]); i++) {
		const char *key = weft_value_at(&rule->says[KEYWORD_REQUIRED], i).string;

		work->done += 2 * work_of_name(strlen(key));
		if (!weft_value_find(map, key).type)
			return weft__flaw(flaw, "the key '%.100s' is required", key);
	}
	return true;
}

bool weft__rule_fits(const struct rule *rule, const struct weft_value *value, struct work *work, struct flaw *flaw)
{
	const struct weft_value *says = rule->says;

	pulse_step(work->pulse);
	work->done += WORK_ITEM;
	if (work_is_spent(work))
		return weft__flaw(flaw, "is too much work to check");
	if (rule->kind == RULE_ANYTHING)
		return true;
	if (!weft__rule_fits_types(rule->types, value, flaw))
		return false;
	if (says[KEYWORD_ENUM].type && !fits_enum(&says[KEYWORD_ENUM], value, work, flaw))
		return false;
	switch (value->type) {
	case WEFT_VALUE_INTEGER:
	case WEFT_VALUE_FLOAT:
		return fits_bounds(&says[KEYWORD_MINIMUM], &says[KEYWORD_MAXIMUM], *value, "", flaw);
	case WEFT_VALUE_STRING:
	case WEFT_VALUE_BYTES:
		return fits_bounds(&says[KEYWORD_MIN_LENGTH], &says[KEYWORD_MAX_LENGTH],
				   weft_value_integer((int64_t)value->len_bytes), " bytes", flaw);
	case WEFT_VALUE_LIST:
	case WEFT_VALUE_MAP:
		if (!fits_bounds(&says[KEYWORD_MIN_ITEMS], &says[KEYWORD_MAX_ITEMS],
				 weft_value_integer((int64_t)weft_value_count(value)), " items", flaw))
			return false;
		return value->type == WEFT_VALUE_LIST ? fits_list(rule, value, work, flaw)
						      : fits_map(rule, value, work, flaw);
	default:
		return true;
	}
}

bool weft__schema_fits(const struct weft_value *schema, const struct weft_value *value, struct flaw *flaw)
{
	struct rule rule;

	weft__rule_read(schema, &rule);
	return weft__rule_fits(&rule, value, WORK_UNLIMITED, flaw);
}

int weft_value_validate(const struct weft_value *value, const struct weft_value *schema)
{
	struct flaw flaw;

	if (!weft__rule_check(schema, false, &flaw))
		return weft__flaw_report(&flaw, "schema");
	return !value || weft__schema_fits(schema, value, &flaw) ? 0 : weft__flaw_report(&flaw, NULL);
}
