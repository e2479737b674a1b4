/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests by libcurl. Its multi interface is for waiting on a descriptor of ours too, so that they can be called off.
 */
#include "discovery/http.h"

#include "discovery/lookup.h"

#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/address.h>

#define ANSWER_MAX_BYTES (256u << 10)

struct weft__http {
	const char *url;
	struct weft__tls_files files;
	uint64_t files_stamp;         /* when the client was made */
	char host[WEFT_HOST_MAX + 1]; /* "": the URL has an IP address */
	unsigned int port;
	struct weft__lookup *lookup;
	struct curl_slist *addresses; /* "HOST:PORT:IP,IP" for CURLOPT_RESOLVE; NULL: none are known yet */
	CURLM *multi;                 /* NULL: there is no client */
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

static bool configure(struct weft__http *http)
{
	const char *ca = http->files.ca;
	CURL *easy = http->easy;

	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_RESOLVE, http->addresses);
	curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, http->error);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_data);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, http);
	if (ca) /* and none of the system's */
		curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
	return curl_easy_setopt(easy, CURLOPT_PROXY, "") == CURLE_OK &&
	       (!ca || curl_easy_setopt(easy, CURLOPT_CAINFO, ca) == CURLE_OK) &&
	       curl_easy_setopt(easy, CURLOPT_SSLCERT, http->files.cert) == CURLE_OK &&
	       curl_easy_setopt(easy, CURLOPT_SSLKEY, http->files.key) == CURLE_OK;
}

/* With the client go all of libcurl's caches: connections, TLS sessions, trusted authorities and addresses. */
static void close_client(struct weft__http *http)
{
	curl_easy_cleanup(http->easy);
	curl_multi_cleanup(http->multi);
	http->easy = NULL;
	http->multi = NULL;
}

static int open_client(struct weft__http *http)
{
	const struct weft__tls_files *files = &http->files;
	uint64_t stamp = weft__file_stamp(files->ca) + weft__file_stamp(files->cert) + weft__file_stamp(files->key);

	if (http->multi && stamp == http->files_stamp)
		return 0;
	close_client(http);
	http->files_stamp = stamp;
	http->multi = curl_multi_init();
	http->easy = curl_easy_init();
	return http->multi && http->easy && configure(http) ? 0
							    : weft_set_error(WEFT_ENOMEM, "no memory for a connection");
}

/*
 * libcurl would begin a lookup with each request and give it up at the time limit, which a dead name server exceeds. Here only
 * the first answer is waited for; later ones are picked up by the next request.
 */
static int locate(struct weft__http *http, const struct weft__inquirer *who)
{
	struct weft__question question = {.name = http->host, .port = http->port};
	char entry[WEFT_HOST_PORT_MAX + WEFT_DISCOVERY_SEEDS_MAX * WEFT_NET_TEXT_MAX];
	struct weft__seeds found = {0};
	int len, rc;

	if (!*http->host)
		return 0;
	rc = weft__lookup(&http->lookup, &question, http->addresses ? 0 : who->timeout_ns, who->stop_fd, &found);
	if (rc < 0)
		return http->addresses ? 0 : rc;
	len = snprintf(entry, sizeof entry, "%s:%u", http->host, http->port);
	for (unsigned int i = 0; i < found.count; i++) {
		*strrchr(found.texts[i], ':') = '\0';
		len += snprintf(entry + len, sizeof entry - (size_t)len, "%c%.70s", i ? ',' : ':', found.texts[i]);
	}
	if (http->addresses && strcmp(http->addresses->data, entry) == 0)
		return 0;
	close_client(http);
	curl_slist_free_all(http->addresses);
	http->addresses = curl_slist_append(NULL, entry);
	return http->addresses ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a connection");
}

/* host is "" if it needs no lookup. */
static int split_url(const char *url, char host[WEFT_HOST_MAX + 1], unsigned int *port)
{
	char *host_part = NULL, *port_part = NULL, text[WEFT__SEED_MAX + 8];
	struct weft_net_address address;
	CURLU *parsed = curl_url();
	CURLUcode code = parsed ? curl_url_set(parsed, CURLUPART_URL, url, 0) : CURLUE_OUT_OF_MEMORY;
	int rc = -WEFT_EINVAL;

	if (code == CURLUE_OK)
		code = curl_url_get(parsed, CURLUPART_HOST, &host_part, 0);
	if (code == CURLUE_OK)
		code = curl_url_get(parsed, CURLUPART_PORT, &port_part, CURLU_DEFAULT_PORT);
	if (code == CURLUE_OK && !(*port = weft__source_number(port_part, UINT16_MAX)))
		code = CURLUE_BAD_PORT_NUMBER;
	if (code == CURLUE_OK) {
		snprintf(text, sizeof text, "%s:1", host_part);
		rc = *text == '[' ? 0 : weft_address_read(weft_net_addresses("udp"), text, &address);
		snprintf(host, WEFT_HOST_MAX + 1, "%s", rc == WEFT_ADDRESS_IS_NAME ? host_part : "");
	}
	curl_free(host_part);
	curl_free(port_part);
	curl_url_cleanup(parsed);
	if (rc >= 0)
		return 0;
	return weft_set_error(WEFT_EINVAL, "\"%.100s\" is no URL: %s", url,
			      curl_url_strerror(code == CURLUE_OK ? CURLUE_BAD_HOSTNAME : code));
}

int weft__http_check(const char *url)
{
	char host[WEFT_HOST_MAX + 1];
	unsigned int port;

	return split_url(url, host, &port);
}

int weft__http_open(const char *url, const struct weft__tls_files *files, struct weft__http **out)
{
	struct weft__http *http = calloc(1, sizeof *http);

	if (!http || split_url(url, http->host, &http->port) < 0 || curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
		free(http);
		return weft_set_error(WEFT_ENOMEM, "libcurl cannot be started");
	}
	http->url = url;
	http->files = *files;
	*out = http;
	return 0;
}

void weft__http_close(struct weft__http *http)
{
	close_client(http);
	curl_slist_free_all(http->addresses);
	weft__lookup_abandon(&http->lookup);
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

static int post(struct weft__http *http, const struct weft__inquirer *who, const char *path, const json_t *request,
		json_t **out)
{
	char *body = json_dumps(request, JSON_COMPACT), url[WEFT__SEED_MAX + 32];
	int rc;

	snprintf(url, sizeof url, "%s%s%s", http->url, http->url[strlen(http->url) - 1] == '/' ? "" : "/", path);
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

int weft__http_post(struct weft__http *http, const struct weft__inquirer *who, const char *path, const json_t *request,
		    json_t **out)
{
	int rc = locate(http, who);

	if (rc == 0)
		rc = open_client(http);
	if (rc == 0)
		rc = post(http, who, path, request, out);
	if (rc < 0)
		close_client(http);
	return rc;
}
