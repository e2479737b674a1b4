/* SPDX-License-Identifier: Apache-2.0 */
#include "events/rules.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/hash.h>
#include <weft/parse.h>
#include <weft/problem.h>

#define RULES_MAX 64
#define PENDING_MAX 4096 /* of one rule; then the oldest is forgotten */
#define COUNT_MAX 1000
#define WITHIN_MAX_NS UINT64_C(86400000000000)
#define LATENESS_NS UINT64_C(30000000000) /* for which events from a slow host are awaited */

/* An event that may yet be part of a match. */
struct rule_event {
	uint64_t key, time_ns, id, seen_ns;
	bool is_first, is_then;
	bool is_used;
};

struct event_rule {
	uint64_t problem_due_ns;
	const char *name, *types, *then, *emit; /* then is NULL in a rule that counts */
	uint64_t count, within_ns;
	bool is_per_correlation;
	size_t first, end; /* of pending, numbered without wrapping */
	struct rule_event pending[PENDING_MAX];
};

struct event_rules {
	struct weft_value *definitions;
	char types[WEFT_EVENT_TYPES_MAX + 1];
	struct rule_event *matches[PENDING_MAX]; /* scratch space */
	size_t count;
	struct event_rule rules[];
};

static int parse_field(struct event_rule *rule, const char *key, struct weft_value value)
{
	if (strcmp(key, "count") == 0) {
		if (value.type != WEFT_VALUE_INTEGER || value.integer < 1 || value.integer > COUNT_MAX)
			return weft_set_error(WEFT_EINVAL, "count must be a number from 1 to %d", COUNT_MAX);
		rule->count = (uint64_t)value.integer;
		return 0;
	}
	if (value.type != WEFT_VALUE_STRING)
		return weft_set_error(WEFT_EINVAL, "%.64s must be a string", key);
	if (strcmp(key, "type") == 0)
		return weft__event_types_check(rule->types = value.string);
	if (strcmp(key, "followed_by") == 0)
		return weft__event_types_check(rule->then = value.string);
	if (strcmp(key, "within") == 0)
		return weft_parse_duration(value.string, 0, 1, WITHIN_MAX_NS, &rule->within_ns);
	if (strcmp(key, "per") == 0) {
		rule->is_per_correlation = strcmp(value.string, "correlation") == 0;
		return rule->is_per_correlation ? 0 : weft_set_error(WEFT_EINVAL, "per can only be correlation");
	}
	if (strcmp(key, "emit") != 0)
		return weft_set_error(WEFT_EINVAL,
				      "unknown key \"%.64s\": use type, count, followed_by, within, per or emit", key);
	rule->emit = value.string;
	if (!weft__event_type_is_valid(rule->emit) || weft__event_class(rule->emit) != EVENT_CLASS_APPLICATION)
		return weft_set_error(WEFT_EINVAL, "emit must be one type that does not begin with \"weft.\"");
	return 0;
}

static int add_types(struct event_rules *rules, const char *types)
{
	size_t len = strlen(rules->types), room = sizeof rules->types - len;

	if (types && strchr(types, '!'))
		return weft_set_error(WEFT_EINVAL, "a rule cannot exclude types");
	if (types && (size_t)snprintf(rules->types + len, room, "%s%s", len ? "," : "", types) >= room)
		return weft_set_error(WEFT_EINVAL, "the types of all rules exceed %d bytes", WEFT_EVENT_TYPES_MAX);
	return 0;
}

static int parse_rule(struct event_rules *rules, struct event_rule *rule, struct weft_value fields)
{
	if (!weft__event_type_is_valid(rule->name))
		return weft_set_error(WEFT_EINVAL, "its name must be 1 to 64 letters, digits, '.', '_' or '-'");
	for (size_t i = 0; fields.type == WEFT_VALUE_MAP && i < weft_value_count(&fields); i++) {
		int rc = parse_field(rule, weft_value_key(&fields, i), weft_value_at(&fields, i));

		if (rc < 0)
			return rc;
	}
	if (!rule->types || !rule->within_ns || !rule->emit || !rule->count == !rule->then)
		return weft_set_error(WEFT_EINVAL, "it needs type, within, emit, and either count or followed_by");
	return add_types(rules, rule->types) ?: add_types(rules, rule->then);
}

int weft__event_rules_open(const struct weft_value *definitions, struct event_rules **out)
{
	size_t count = weft_value_count(definitions);
	struct event_rules *rules;
	int rc;

	if (definitions->type != WEFT_VALUE_MAP || count > RULES_MAX)
		return weft_set_error(WEFT_EINVAL, "the rules must be a map from names to at most %d rules", RULES_MAX);
	rules = calloc(1, sizeof *rules + count * sizeof *rules->rules);
	if (!rules)
		return weft_set_error(WEFT_ENOMEM, "no memory for %zu event rules", count);
	rc = weft_value_copy(definitions, &rules->definitions);
	for (; rc == 0 && rules->count < count; rules->count++) {
		struct event_rule *rule = &rules->rules[rules->count];

		rule->name = weft_value_key(rules->definitions, rules->count);
		if (parse_rule(rules, rule, weft_value_at(rules->definitions, rules->count)) < 0)
			rc = weft_set_error(WEFT_EINVAL, "rule \"%.64s\": %s", rule->name, weft_last_error());
	}
	if (rc < 0)
		weft__event_rules_close(&rules);
	else
		*out = rules;
	return rc;
}

void weft__event_rules_close(struct event_rules **rules)
{
	if (*rules)
		weft_value_free(&(*rules)->definitions);
	free(*rules);
	*rules = NULL;
}

const char *weft__event_rules_types(const struct event_rules *rules)
{
	return rules->types;
}

static struct rule_event *remember(struct event_rule *rule, const struct rule_event *event)
{
	for (; rule->first < rule->end; rule->first++) {
		const struct rule_event *oldest = &rule->pending[rule->first % PENDING_MAX];

		if (oldest->is_used || event->seen_ns - oldest->seen_ns > rule->within_ns + LATENESS_NS)
			continue;
		if (rule->end - rule->first < PENDING_MAX)
			break;
		if (event->seen_ns - oldest->seen_ns > rule->within_ns || event->seen_ns < rule->problem_due_ns)
			continue;
		rule->problem_due_ns = event->seen_ns + WEFT_PROBLEM_RECENT_NS / 2;
		weft_problem_raise(WEFT_PROBLEM_WARNING, "event rule", rule->name, WEFT_PROBLEM_RECENT_NS,
				   "may miss matches: more than %d events wait for one", (int)PENDING_MAX);
	}
	rule->pending[rule->end % PENDING_MAX] = *event;
	return &rule->pending[rule->end++ % PENDING_MAX];
}

/* The unused events that have its key and are near enough in time, itself included, in the order of their arrival. */
static size_t find_near(struct event_rule *rule, const struct rule_event *event, struct rule_event **near)
{
	size_t count = 0;

	for (size_t i = rule->first; i < rule->end; i++) {
		struct rule_event *other = &rule->pending[i % PENDING_MAX];

		if (other->key == event->key && !other->is_used && other->time_ns + rule->within_ns >= event->time_ns &&
		    event->time_ns + rule->within_ns >= other->time_ns)
			near[count++] = other;
	}
	return count;
}

static int compare_times(const void *left, const void *right)
{
	const struct rule_event *a = *(struct rule_event *const *)left, *b = *(struct rule_event *const *)right;

	return (a->time_ns > b->time_ns) - (a->time_ns < b->time_ns);
}

/* Each of these uses up the events of a match, and gives its first and its last. */
static bool match_count(const struct event_rule *rule, struct rule_event **near, size_t count,
			struct rule_event *ends[2])
{
	if (count >= rule->count)
		qsort(near, count, sizeof *near, compare_times);
	for (size_t i = 0; i + rule->count <= count; i++) {
		ends[0] = near[i];
		ends[1] = near[i + rule->count - 1];
		if (ends[1]->time_ns - ends[0]->time_ns > rule->within_ns)
			continue;
		for (size_t j = 0; j < rule->count; j++)
			near[i + j]->is_used = true;
		return true;
	}
	return false;
}

static bool match_sequence(struct rule_event *event, struct rule_event **near, size_t count, struct rule_event *ends[2])
{
	for (size_t i = 0; i < count; i++) {
		bool is_later = near[i]->time_ns > event->time_ns;

		ends[0] = is_later ? event : near[i];
		ends[1] = is_later ? near[i] : event;
		if (near[i] != event && ends[0]->is_first && ends[1]->is_then) {
			ends[0]->is_used = ends[1]->is_used = true;
			return true;
		}
	}
	return false;
}

static void fire(const struct event_rule *rule, const char *correlation, struct rule_event *const ends[2],
		 event_rule_fn *emit, void *user)
{
	char source[EVENT_SOURCE_MAX], data[256];
	struct weft_event event = {.type = rule->emit,
				   .source = source,
				   .data = data,
				   .parent = ends[1]->id,
				   .correlation = rule->is_per_correlation ? correlation : NULL};

	snprintf(source, sizeof source, EVENT_RULE_SOURCE "%s", rule->name);
	event.len_bytes = (size_t)snprintf(data, sizeof data,
					   "{\"rule\":\"%s\",\"first\":\"%016" PRIx64 "\",\"elapsed_ns\":%" PRIu64 "}",
					   rule->name, ends[0]->id, ends[1]->time_ns - ends[0]->time_ns);
	emit(&event, user);
}

void weft__event_rules_feed(struct event_rules *rules, const struct weft_event *event, uint64_t now_ns,
			    event_rule_fn *emit, void *user)
{
	if (strncmp(event->source, EVENT_RULE_SOURCE, strlen(EVENT_RULE_SOURCE)) == 0) /* or rules could loop */
		return;
	for (struct event_rule *rule = rules->rules; rule < rules->rules + rules->count; rule++) {
		struct rule_event seen = {.time_ns = event->time_ns, .id = event->id, .seen_ns = now_ns}, *added,
				  *ends[2];
		size_t count;

		seen.is_first = weft__event_types_match(rule->types, event->type);
		seen.is_then = rule->then && weft__event_types_match(rule->then, event->type);
		if ((!seen.is_first && !seen.is_then) || (rule->is_per_correlation && !*event->correlation))
			continue;
		seen.key = rule->is_per_correlation ? weft_hash_string(event->correlation) : 0;
		added = remember(rule, &seen);
		count = find_near(rule, added, rules->matches);
		if (rule->then ? match_sequence(added, rules->matches, count, ends)
			       : match_count(rule, rules->matches, count, ends))
			fire(rule, event->correlation, ends, emit, user);
	}
}
