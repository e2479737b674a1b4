/* SPDX-License-Identifier: Apache-2.0 */
/* Loads libcurl. A failure is not remembered, so installing it needs no restart. */
#include "discovery/libcurl.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <weft/errors.h>

#define RESOLVE(name) &&(curl->name = dlsym(library, "curl_" #name))

static bool load(struct weft__curl *curl)
{
	void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
	bool is_complete = library WEFT__CURL_FUNCTIONS(RESOLVE);

	if (is_complete && curl->global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK)
		return true;
	if (is_complete)
		weft_set_error(WEFT_EIO, "libcurl cannot be initialised");
	else
		weft_set_error(WEFT_ENOTSUP, "this source needs libcurl 7.66 or later (Debian: libcurl4): %s",
			       dlerror());
	if (library)
		dlclose(library);
	return false;
}

const struct weft__curl *weft__curl_load(void)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static struct weft__curl curl;
	static bool is_loaded;
	const struct weft__curl *loaded;

	pthread_mutex_lock(&lock);
	is_loaded = is_loaded || load(&curl);
	loaded = is_loaded ? &curl : NULL;
	pthread_mutex_unlock(&lock);
	return loaded;
}
