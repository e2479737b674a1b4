/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The page's data. One thread collects it once a second for all viewers, and only while there are any.
 */
#ifndef WEFTD_HTTP_OVERVIEW_H
#define WEFTD_HTTP_OVERVIEW_H

#include "setup.h"

struct http_overview;

/* Keeps setup. */
int http_overview_open(const struct setup *setup, struct http_overview **out);
/* Gives the latest JSON, for free(3), without waiting. -WEFT_EAGAIN: it is being collected. Thread: any. */
int http_overview_get(struct http_overview *collector, char **out);
/* Accepts NULL. */
void http_overview_close(struct http_overview **collector);

#endif
