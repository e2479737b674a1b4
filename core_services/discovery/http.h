/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON over HTTP or HTTPS, one request at a time, on a connection that is kept. No proxy, no redirection.
 */
#ifndef DISCOVERY_HTTP_H
#define DISCOVERY_HTTP_H

#include "discovery/source.h"

#include <jansson.h>

struct weft__http;

/* Files for TLS, each of which may be NULL: whom to trust, and who we are. Copies. */
int weft__http_open(const char *ca, const char *cert, const char *key, struct weft__http **out);
void weft__http_close(struct weft__http *http);
/* Gives the answer, if its status is 200. */
int weft__http_post(struct weft__http *http, const struct weft__inquirer *who, const char *url, const json_t *request,
		    json_t **out);

#endif
