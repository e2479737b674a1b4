/* SPDX-License-Identifier: Apache-2.0 */
#include "events/rules.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/parse.h>
#include <weft/problem.h>
#include <weft_internal/hash_table.h>

#define RULES_MAX 64
#define PENDING_MAX 262144u   /* of all rules; then they take no more */
#define PENDING_RESERVE 4096u /* each rule may have so many anyway */
#define COUNT_MAX 1000
#define NEAR_MAX (2 * COUNT_MAX + 1) /* more would have matched */
#define WITHIN_MAX_NS UINT64_C(86400000000000)
#define LATENESS_NS UINT64_C(30000000000) /* for which events from a slow host are awaited */

enum rule_role { RULE_FIRST, RULE_THEN, RULE_ROLES };

/* The pending events of a rule that have one correlation id, by role and in the order of their arrival. */
struct rule_group {
	struct weft_hash_node node;
	struct weft_list events[RULE_ROLES];
};

/* An event that may yet be part of a match. */
struct rule_event {
	uint64_t time_ns, id, seen_ns;
	bool is_replayed;
	struct rule_group *group;
	struct weft_list in_rule, in_group[RULE_ROLES];
};

struct event_rule {
	uint64_t problem_due_ns;
	const char *name, *types, *then, *emit; /* then is NULL in a rule that counts */
	uint64_t count, within_ns;
	bool is_per_correlation;
	struct weft_hash_table groups;
	struct weft_list pending;
	size_t pending_count;
};

struct event_rules {
	struct weft_value *definitions;
	char types[WEFT_EVENT_TYPES_MAX + 1];
	struct rule_event *matches[NEAR_MAX]; /* scratch space */
	size_t count, pending_count;
	struct event_rule rules[];
};

static void forget(struct event_rules *rules, struct event_rule *rule, struct rule_event *event)
{
	struct rule_group *group = event->group;

	weft_list_remove(&event->in_rule);
	weft_list_remove(&event->in_group[RULE_FIRST]);
	weft_list_remove(&event->in_group[RULE_THEN]);
	free(event);
	rule->pending_count--;
	rules->pending_count--;
	if (!weft_list_empty(&group->events[RULE_FIRST]) || !weft_list_empty(&group->events[RULE_THEN]))
		return;
	weft_hash_table_remove(&rule->groups, &group->node);
	free(group);
}

/* Forgets the events that arrived before that time. */
static void expire(struct event_rules *rules, struct event_rule *rule, uint64_t before_ns)
{
	WEFT_LIST_FOR_EACH(at, &rule->pending) {
		struct rule_event *event = WEFT_CONTAINER_OF(at, struct rule_event, in_rule);

		if (event->seen_ns >= before_ns)
			return;
		forget(rules, rule, event);
	}
}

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

		weft_list_init(&rule->pending);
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
	for (size_t i = 0; *rules && i < (*rules)->count; i++) {
		expire(*rules, &(*rules)->rules[i], UINT64_MAX);
		weft_hash_table_fini(&(*rules)->rules[i].groups, NULL);
	}
	if (*rules)
		weft_value_free(&(*rules)->definitions);
	free(*rules);
	*rules = NULL;
}

const char *weft__event_rules_types(const struct event_rules *rules)
{
	return rules->types;
}

/* An event that waits for a match lies within one window, and those that may have used it up already within two. */
static uint64_t horizon_of(const struct event_rule *rule)
{
	return 2 * rule->within_ns + LATENESS_NS;
}

uint64_t weft__event_rules_horizon_ns(const struct event_rules *rules)
{
	uint64_t horizon_ns = 0;

	for (size_t i = 0; i < rules->count; i++)
		horizon_ns = MAX(horizon_ns, horizon_of(&rules->rules[i]));
	return horizon_ns;
}

static void move_pending(struct event_rule *to, struct event_rule *from)
{
	struct weft_list *link;

	WEFT_ASSERT(!to->pending_count);
	while ((link = weft_list_pop_front(&from->pending)))
		weft_list_push_back(&to->pending, link);
	to->groups = from->groups;
	to->pending_count = from->pending_count;
	from->groups = (struct weft_hash_table){0};
	from->pending_count = 0;
}

bool weft__event_rules_inherit(struct event_rules *rules, struct event_rules *previous)
{
	bool has_any = false;

	for (size_t i = 0; i < rules->count; i++) {
		const struct weft_value fields = weft_value_at(rules->definitions, i);

		for (size_t j = 0; j < previous->count; j++) {
			const struct weft_value previous_fields = weft_value_at(previous->definitions, j);

			if (strcmp(rules->rules[i].name, previous->rules[j].name) != 0 ||
			    !weft_value_equal(&fields, &previous_fields))
				continue;
			rules->pending_count += previous->rules[j].pending_count;
			previous->pending_count -= previous->rules[j].pending_count;
			move_pending(&rules->rules[i], &previous->rules[j]);
			has_any = true;
		}
	}
	return has_any;
}

static struct rule_group *find_group(const struct event_rule *rule, uint64_t key)
{
	struct weft_hash_node *node = weft_hash_table_first(&rule->groups, key);

	return node ? WEFT_CONTAINER_OF(node, struct rule_group, node) : NULL;
}

/* False: there is no room. The older events stay, since they have been waiting for their matches for longer. */
static bool remember(struct event_rules *rules, struct event_rule *rule, const struct rule_event *event, uint64_t key,
		     const bool has_role[RULE_ROLES])
{
	bool is_full = rules->pending_count >= PENDING_MAX && rule->pending_count >= PENDING_RESERVE;
	struct rule_event *copy = is_full ? NULL : malloc(sizeof *copy);
	struct rule_group *group = find_group(rule, key);

	if (copy && !group && weft_hash_table_reserve(&rule->groups, rule->groups.count + 1) &&
	    (group = malloc(sizeof *group))) {
		weft_list_init(&group->events[RULE_FIRST]);
		weft_list_init(&group->events[RULE_THEN]);
		weft_hash_table_insert(&rule->groups, &group->node, key);
	}
	if (!copy || !group) {
		free(copy);
		return false;
	}
	*copy = *event;
	copy->group = group;
	weft_list_push_back(&rule->pending, &copy->in_rule);
	for (int role = 0; role < RULE_ROLES; role++) {
		weft_list_init(&copy->in_group[role]);
		if (has_role[role])
			weft_list_push_back(&group->events[role], &copy->in_group[role]);
	}
	rule->pending_count++;
	rules->pending_count++;
	return true;
}

static struct rule_event *event_at(struct weft_list *link, int role)
{
	return WEFT_CONTAINER_OF(link - role, struct rule_event, in_group);
}

static bool is_near(const struct event_rule *rule, const struct rule_event *a, const struct rule_event *b)
{
	return a->time_ns + rule->within_ns >= b->time_ns && b->time_ns + rule->within_ns >= a->time_ns;
}

static int compare_times(const void *left, const void *right)
{
	const struct rule_event *a = *(struct rule_event *const *)left, *b = *(struct rule_event *const *)right;

	return (a->time_ns > b->time_ns) - (a->time_ns < b->time_ns);
}

/* Each of these puts the events of a match with the new one into `out`, in the order of their times, and returns their number. */
static size_t match_count(const struct event_rule *rule, struct rule_group *group, struct rule_event *event,
			  struct rule_event **out)
{
	size_t count = 0;

	if (group)
		WEFT_LIST_FOR_EACH(at, &group->events[RULE_FIRST])
			if (count < NEAR_MAX - 1 && is_near(rule, event, event_at(at, RULE_FIRST)))
				out[count++] = event_at(at, RULE_FIRST);
	out[count++] = event;
	if (count >= rule->count)
		qsort(out, count, sizeof *out, compare_times);
	for (size_t i = 0; i + rule->count <= count; i++) {
		if (out[i + rule->count - 1]->time_ns - out[i]->time_ns > rule->within_ns)
			continue;
		memmove(out, out + i, rule->count * sizeof *out);
		return rule->count;
	}
	return 0;
}

static size_t match_sequence(const struct event_rule *rule, struct rule_group *group, struct rule_event *event,
			     const bool has_role[RULE_ROLES], struct rule_event **out)
{
	for (int role = 0; group && role < RULE_ROLES; role++) {
		if (!has_role[!role])
			continue;
		out[!role] = event;
		WEFT_LIST_FOR_EACH(at, &group->events[role]) {
			out[role] = event_at(at, role);
			if (is_near(rule, event, out[role]) &&
			    (out[role]->time_ns > event->time_ns) == (role == RULE_THEN))
				return 2;
		}
	}
	return 0;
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

void weft__event_rules_report_gap(const char *reason, const char *subject, event_rule_fn *emit, void *user)
{
	char data[64];
	struct weft_event event = {.type = "weft.rules.gap",
				   .source = EVENT_RULE_SOURCE,
				   .correlation = subject,
				   .data = data};

	event.len_bytes = (size_t)snprintf(data, sizeof data, "{\"reason\":\"%s\"}", reason);
	emit(&event, user);
}

static void report_full(struct event_rule *rule, uint64_t now_ns, event_rule_fn *emit, void *user)
{
	if (now_ns < rule->problem_due_ns)
		return;
	rule->problem_due_ns = now_ns + WEFT_PROBLEM_RECENT_NS / 2;
	weft_problem_raise(WEFT_PROBLEM_WARNING, "event rule", rule->name, WEFT_PROBLEM_RECENT_NS,
			   "may miss matches: it refuses new events, since %u wait for one", PENDING_MAX);
	weft__event_rules_report_gap("limit", rule->name, emit, user);
}

/* The previous leader has reported a match of replayed events. */
static bool is_new_match(struct rule_event *const *matches, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (!matches[i]->is_replayed)
			return true;
	return false;
}

/* age_ns 0: the event is new. */
static void feed(struct event_rules *rules, const struct weft_event *event, uint64_t age_ns, uint64_t now_ns,
		 event_rule_fn *emit, void *user)
{
	struct rule_event seen = {.time_ns = event->time_ns, .id = event->id, .seen_ns = now_ns, .is_replayed = age_ns};
	struct rule_event **matches = rules->matches;

	if (strncmp(event->source, EVENT_RULE_SOURCE, strlen(EVENT_RULE_SOURCE)) == 0) /* or rules could loop */
		return;
	for (struct event_rule *rule = rules->rules; rule < rules->rules + rules->count; rule++) {
		const bool has_role[RULE_ROLES] = {weft__event_types_match(rule->types, event->type),
						   rule->then && weft__event_types_match(rule->then, event->type)};
		uint64_t key;
		size_t count;

		expire(rules, rule, now_ns - MIN(now_ns, rule->within_ns + LATENESS_NS));
		if ((!has_role[RULE_FIRST] && !has_role[RULE_THEN]) || age_ns > horizon_of(rule) ||
		    (rule->is_per_correlation && !*event->correlation))
			continue;
		key = rule->is_per_correlation ? weft_hash_string(event->correlation) : 0;
		count = rule->then ? match_sequence(rule, find_group(rule, key), &seen, has_role, matches)
				   : match_count(rule, find_group(rule, key), &seen, matches);
		if (is_new_match(matches, count))
			fire(rule, event->correlation, (struct rule_event *[]){matches[0], matches[count - 1]}, emit,
			     user);
		else if (!count && !remember(rules, rule, &seen, key, has_role))
			report_full(rule, now_ns, emit, user);
		for (size_t i = 0; i < count; i++)
			if (matches[i] != &seen)
				forget(rules, rule, matches[i]);
	}
}

void weft__event_rules_feed(struct event_rules *rules, const struct weft_event *event, uint64_t now_ns,
			    event_rule_fn *emit, void *user)
{
	feed(rules, event, 0, now_ns, emit, user);
}

void weft__event_rules_replay(struct event_rules *rules, const struct weft_event *event, uint64_t age_ns,
			      uint64_t now_ns, event_rule_fn *emit, void *user)
{
	feed(rules, event, MAX(age_ns, 1), now_ns, emit, user);
}
