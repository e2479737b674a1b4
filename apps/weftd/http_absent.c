/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes the place of the HTTP server in a build without libmicrohttpd.
 */
#include "http.h"

int http_open(const struct setup *setup, struct weft_member *member, struct http **out)
{
	(void)member;
	(void)out;
	weft_set_error(WEFT_ENOSYS, "this weftd was built without libmicrohttpd: leave the setting out, or rebuild");
	return settings_blame(setup->settings, SETTING_HTTP, -WEFT_ENOSYS);
}

void http_set_status(struct http *http, bool is_ready, const char *text)
{
	(void)http;
	(void)is_ready;
	(void)text;
}

void http_close(struct http **http)
{
	(void)http;
}
