/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What weftd needs of the event service beyond weft/event_service.h. Not installed.
 */
#ifndef WEFT_INTERNAL_EVENT_RULES_H
#define WEFT_INTERNAL_EVENT_RULES_H

#include <weft/event_service.h>

/* As weft_event_service_set_rules, for rules that another member has applied so far. It rebuilds their partial matches. */
WEFT_API int weft__event_service_take_over_rules(struct weft_event_service *service, const struct weft_value *rules);

#endif
