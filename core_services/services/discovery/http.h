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

struct weft__http_request {
	const char *method;
	const char *path;       /* is appended to the URL */
	const json_t *body;     /* may be NULL */
	const char *token_file; /* has a bearer token, and is read for each request since tokens rotate; may be NULL */
	/* Set by the call. */
	long status;      /* 0: there was no response */
	bool is_filtered; /* Consul says that its ACLs have left out results */
};

/* -WEFT_EINVAL unless it is a URL with a host and a usable port. Without libcurl any passes. */
int weft__http_check(const char *url);
/* Keeps url and the names of the files. */
int weft__http_open(const char *url, const struct weft__tls_files *files, struct weft__http **out);
void weft__http_close(struct weft__http *http);
/* Succeeds if the status is 200, and gives the answer unless out is NULL. Fails at once while a Retry-After lasts. */
int weft__http_call(struct weft__http *http, const struct weft__inquirer *who, struct weft__http_request *request,
		    json_t **out);

#endif
