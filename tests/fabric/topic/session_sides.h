/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Three nodes of one process with a session each, which one thread turns.
 */
#ifndef SESSION_SIDES_H
#define SESSION_SIDES_H

#include "patience.h"

#include <CUnit/CUnit.h>
#include <weft/topic.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), condition))
#define SIDES 3

extern struct side {
	struct weft_node *node;
	struct weft_topics *topics;
	struct weft_subscriber *subscriber;
	uint64_t messages, bytes, close_after;
	struct weft_trace_context trace; /* during the last message */
} sides[SIDES];
extern struct weft_topics_opts session_opts;
extern const struct weft_publisher *counted;
extern unsigned int writables; /* of that publisher */

void turn(void);
void open_sides(void);
void close_sides(void);
void subscribe(struct side *side, const char *pattern);
struct weft_publisher *open_publisher(const char *topic, unsigned int subscribers);

#endif
