/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rules that turn patterns of events into new events (docs/observe/events.md). A pure state machine. It goes by the events' own times, so
 * the order in which they arrive from different hosts does not matter.
 */
#ifndef WEFT_EVENTS_RULES_H
#define WEFT_EVENTS_RULES_H

#include "events/record.h"

#include <weft/value.h>

struct event_rules;

/* The event has no id and no time yet. */
typedef void event_rule_fn(const struct weft_event *event, void *user);

/* Copies. Gives. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__event_rules_open(const struct weft_value *definitions, struct event_rules **out);
void weft__event_rules_close(struct event_rules **rules);
/* The types that any of them looks at; "" if there are no rules. */
const char *weft__event_rules_types(const struct event_rules *rules);
/* now_ns is monotonic. */
void weft__event_rules_feed(struct event_rules *rules, const struct weft_event *event, uint64_t now_ns,
			    event_rule_fn *emit, void *user);
/* How old an event can be and still bear on a future match. */
uint64_t weft__event_rules_horizon_ns(const struct event_rules *rules);
/* As feed, for an event that was stored age_ns before the rules began to run here. A match of only such events emits nothing. */
void weft__event_rules_replay(struct event_rules *rules, const struct weft_event *event, uint64_t age_ns,
			      uint64_t now_ns, event_rule_fn *emit, void *user);
/* Takes the partial matches of the rules that have not changed. Returns whether there is such a rule. */
bool weft__event_rules_inherit(struct event_rules *rules, struct event_rules *previous);
/* Emits the event that says that a match may be missing. subject, its correlation id, may be "". */
void weft__event_rules_report_gap(const char *reason, const char *subject, event_rule_fn *emit, void *user);

#endif
