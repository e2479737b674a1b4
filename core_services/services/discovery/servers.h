/* SPDX-License-Identifier: Apache-2.0 */
/* The equivalent HTTP servers that a source lists as its targets. After a failure the next request goes to the next one. */
#ifndef DISCOVERY_SERVERS_H
#define DISCOVERY_SERVERS_H

#include "discovery/http.h"

/* Begins as zeros. */
struct weft__servers {
	struct weft__http *clients[WEFT_DISCOVERY_SEEDS_MAX]; /* of each that has been used */
	unsigned int current;
};

/* Whether url is usable with these files. port is for the example in the error. -WEFT_EINVAL. */
int weft__server_check(const struct weft__seed_source *source, const char *url, const struct weft__tls_files *files,
		       unsigned int port);
/* As weft__http_call. */
int weft__servers_call(struct weft__servers *servers, const struct weft__seed_source *source,
		       const struct weft__tls_files *files, const struct weft__inquirer *who,
		       struct weft__http_request *request, json_t **out);
void weft__servers_close(struct weft__servers *servers);

/* Percent-encodes text for a path segment or a query. out has room for three times its length, and a NUL. Returns out. */
char *weft__url_escape(const char *text, char *out);

#endif
