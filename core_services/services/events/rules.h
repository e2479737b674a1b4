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

#endif
