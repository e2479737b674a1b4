/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests by libcurl. Its multi interface is for waiting on a descriptor of ours too, so that they can be called off.
 */
#include "discovery/http.h"

#include <curl/curl.h>
#include <stdlib.h>
#include <string.h>

#define ANSWER_MAX_BYTES (256u << 10)

struct weft__http {
	CURLM *multi;
	CURL *easy;
	char error[CURL_ERROR_SIZE];
	size_t len_bytes;
	char answer[ANSWER_MAX_BYTES];
};

static size_t on_data(char *data, size_t one, size_t len_bytes, void *user)
{
	struct weft__http *http = user;

	(void)one;
	if (len_bytes > sizeof http->answer - http->len_bytes)
		return 0;
	memcpy(http->answer + http->len_bytes, data, len_bytes);
	http->len_bytes += len_bytes;
	return len_bytes;
}

static bool configure(struct weft__http *http, const char *ca, const char *cert, const char *key)
{
	CURL *easy = http->easy;

	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L); /* a getaddrinfo that hangs is not waited for */
	curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, http->error);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_data);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, http);
	if (ca) /* and none of the system's */
		curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
	return curl_easy_setopt(easy, CURLOPT_PROXY, "") == CURLE_OK &&
	       (!ca || curl_easy_setopt(easy, CURLOPT_CAINFO, ca) == CURLE_OK) &&
	       curl_easy_setopt(easy, CURLOPT_SSLCERT, cert) == CURLE_OK &&
	       curl_easy_setopt(easy, CURLOPT_SSLKEY, key) == CURLE_OK;
}

int weft__http_open(const char *ca, const char *cert, const char *key, struct weft__http **out)
{
	struct weft__http *http = calloc(1, sizeof *http);

	if (!http || curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
		free(http);
		return weft_set_error(WEFT_ENOMEM, "libcurl cannot be started");
	}
	http->multi = curl_multi_init();
	http->easy = curl_easy_init();
	if (!http->multi || !http->easy || !configure(http, ca, cert, key)) {
		weft__http_close(http);
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	}
	*out = http;
	return 0;
}

void weft__http_close(struct weft__http *http)
{
	curl_easy_cleanup(http->easy);
	curl_multi_cleanup(http->multi);
	curl_global_cleanup();
	free(http);
}

static int transfer(struct weft__http *http, int stop_fd)
{
	struct curl_waitfd stop = {.fd = stop_fd, .events = CURL_WAIT_POLLIN};
	CURLMcode code = curl_multi_add_handle(http->multi, http->easy);
	const CURLMsg *done;
	int running;

	while (code == CURLM_OK && (code = curl_multi_perform(http->multi, &running)) == CURLM_OK && running) {
		code = curl_multi_poll(http->multi, &stop, stop_fd >= 0, 1000, NULL);
		if (stop.revents)
			return -WEFT_ECANCELED;
	}
	done = curl_multi_info_read(http->multi, &running);
	if (!done)
		return weft_set_error(WEFT_EIO, "%s", curl_multi_strerror(code));
	if (done->data.result == CURLE_WRITE_ERROR)
		return weft_set_error(WEFT_EMSGSIZE, "the answer is longer than %u bytes", ANSWER_MAX_BYTES);
	if (done->data.result != CURLE_OK)
		return weft_set_error(WEFT_EUNREACHABLE, "%s",
				      *http->error ? http->error : curl_easy_strerror(done->data.result));
	return 0;
}

static int read_answer(struct weft__http *http, json_t **out)
{
	char begin[160] = "";
	long status = 0;
	json_t *answer;

	curl_easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &status);
	answer = status == 200 ? json_loadb(http->answer, http->len_bytes, 0, NULL) : NULL;
	if (answer) {
		*out = answer;
		return 0;
	}
	for (size_t i = 0; i < http->len_bytes && i < sizeof begin - 1; i++)
		begin[i] = (char)(http->answer[i] >= ' ' && http->answer[i] <= '~' ? http->answer[i] : ' ');
	return weft_set_error(WEFT_EPROTO, "HTTP status %ld%s: %s", status, status == 200 ? ", but no JSON" : "",
			      begin);
}

int weft__http_post(struct weft__http *http, const struct weft__inquirer *who, const char *url, const json_t *request,
		    json_t **out)
{
	char *body = json_dumps(request, JSON_COMPACT);
	int rc;

	if (!body || curl_easy_setopt(http->easy, CURLOPT_URL, url) != CURLE_OK) {
		free(body);
		return weft_set_error(WEFT_ENOMEM, "no memory for a request");
	}
	curl_easy_setopt(http->easy, CURLOPT_POSTFIELDS, body);
	curl_easy_setopt(http->easy, CURLOPT_TIMEOUT_MS, (long)(who->timeout_ns / 1000000) + 1);
	http->len_bytes = 0;
	*http->error = 0;
	rc = transfer(http, who->stop_fd);
	curl_multi_remove_handle(http->multi, http->easy);
	free(body);
	return rc < 0 ? rc : read_answer(http, out);
}
