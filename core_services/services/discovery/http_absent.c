/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces http.c in a build without libcurl. Sources that use HTTP then fail, and the chain goes on to the next. */
#include "discovery/http.h"

static int absent(void)
{
	return weft_set_error(WEFT_ENOTSUP, "this source needs libcurl, and weft was built without it");
}

int weft__http_check(const char *url)
{
	(void)url;
	return 0;
}

int weft__http_open(const char *url, const struct weft__tls_files *files, struct weft__http **out)
{
	(void)url;
	(void)files;
	(void)out;
	return absent();
}

void weft__http_close(struct weft__http *http)
{
	(void)http;
}

int weft__http_call(struct weft__http *http, const struct weft__inquirer *who, struct weft__http_request *request,
		    json_t **out)
{
	(void)http;
	(void)who;
	(void)request;
	(void)out;
	return absent();
}
