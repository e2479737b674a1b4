/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON over HTTP or HTTPS to one server, one request at a time. No proxy, no redirection. The connection is kept until a
 * request fails, a TLS file changes, or the server's name gets other addresses.
 */
#ifndef DISCOVERY_HTTP_H
#define DISCOVERY_HTTP_H

#include "discovery/source.h"

#include <jansson.h>

struct weft__http;

/* Files for TLS, each of which may be NULL: whom to trust, and who we are. */
struct weft__tls_files {
	const char *ca, *cert, *key;
};

/* -WEFT_EINVAL unless it is a URL with a host and a usable port. */
int weft__http_check(const char *url);
/* Keeps url and the names of the files. */
int weft__http_open(const char *url, const struct weft__tls_files *files, struct weft__http **out);
void weft__http_close(struct weft__http *http);
/* path is appended to the URL. Gives the answer, if its status is 200. */
int weft__http_post(struct weft__http *http, const struct weft__inquirer *who, const char *path, const json_t *request,
		    json_t **out);

#endif
