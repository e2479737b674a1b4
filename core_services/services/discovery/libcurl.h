/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libcurl, loaded at its first use. So a host without it loses only the sources that use HTTP, and a member with other sources
 * does not map the dozens of libraries that it needs.
 */
#ifndef DISCOVERY_LIBCURL_H
#define DISCOVERY_LIBCURL_H

#include <curl/curl.h>

/* clang-format off */
#define WEFT__CURL_FUNCTIONS(F) \
	F(global_init) F(free) F(slist_append) F(slist_free_all) \
	F(easy_init) F(easy_cleanup) F(easy_setopt) F(easy_getinfo) F(easy_strerror) \
	F(multi_init) F(multi_cleanup) F(multi_add_handle) F(multi_remove_handle) F(multi_perform) F(multi_poll) \
	F(multi_info_read) F(multi_strerror) F(url) F(url_cleanup) F(url_set) F(url_get)
/* clang-format on */
#define WEFT__CURL_POINTER(name) __typeof__(curl_##name) *(name);

struct weft__curl {
	WEFT__CURL_FUNCTIONS(WEFT__CURL_POINTER)
};

/* NULL: it is missing or too old, as the last error says. It is never unloaded. */
const struct weft__curl *weft__curl_load(void);

#endif
