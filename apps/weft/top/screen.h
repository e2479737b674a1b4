/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An overview as text.
 */
#ifndef TOP_SCREEN_H
#define TOP_SCREEN_H

#include <jansson.h>
#include <stdbool.h>

struct screen {
	bool is_terminal; /* it is redrawn in place, and must fit */
	bool has_colour;
	size_t width, height;
};

void screen_draw(const struct screen *screen, const json_t *view);

#endif
