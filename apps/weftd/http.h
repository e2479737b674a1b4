/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The read-only HTTP server. It has its own threads on the control cores, so no client can hold up a worker or the runner.
 * The functions belong to the runner, and accept NULL: the server is off.
 */
#ifndef WEFTD_HTTP_H
#define WEFTD_HTTP_H

#include "setup.h"

struct http;

/* Keeps setup and member. */
int http_open(const struct setup *setup, struct weft_member *member, struct http **out);
/* The member has entered a phase, which text describes. Keeps text. */
void http_set_status(struct http *http, bool is_ready, const char *text);
void http_close(struct http **http);

#endif
