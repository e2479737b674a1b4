/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests by libcurl. Its multi interface is for waiting on a descriptor of ours too, so that they can be called off.
 */
#include "discovery/http.h"

#include "discovery/libcurl.h"
#include "discovery/lookup.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/address.h>

#define ANSWER_MAX_BYTES (8u << 20)
#define TOKEN_MAX_BYTES 8192
#define RETRY_AFTER_MAX_S 60
#define BEARER "Authorization: Bearer "
#define FILTERED "X-Consul-Results-Filtered-By-ACLs: true"

struct weft__http {
	const struct weft__curl *curl;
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
	uint64_t retry_ns; /* before which the server wants no request */
	/* During a request. */
	struct weft__http_request *request;
	char *answer;
	size_t len_bytes;
};

static size_t on_data(char *data, size_t one, size_t len_bytes, void *user)
{
	struct weft__http *http = user;
	char *longer;

	(void)one;
	longer = len_bytes <= ANSWER_MAX_BYTES - http->len_bytes
			 ? realloc(http->answer, http->len_bytes + len_bytes + 1)
			 : NULL;
	if (!longer)
		return 0;
	http->answer = longer;
	memcpy(http->answer + http->len_bytes, data, len_bytes);
	http->len_bytes += len_bytes;
	http->answer[http->len_bytes] = '\0';
	return len_bytes;
}

static size_t on_header(char *line, size_t one, size_t len_bytes, void *user)
{
	struct weft__http *http = user;

	(void)one;
	if (len_bytes >= strlen(FILTERED) && strncasecmp(line, FILTERED, strlen(FILTERED)) == 0)
		http->request->is_filtered = true;
	return len_bytes;
}

static bool configure(struct weft__http *http)
{
	const char *ca = http->files.ca;
	CURL *easy = http->easy;

	http->curl->easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	http->curl->easy_setopt(easy, CURLOPT_RESOLVE, http->addresses);
	http->curl->easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	http->curl->easy_setopt(easy, CURLOPT_ERRORBUFFER, http->error);
	http->curl->easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_data);
	http->curl->easy_setopt(easy, CURLOPT_WRITEDATA, http);
	http->curl->easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_header);
	http->curl->easy_setopt(easy, CURLOPT_HEADERDATA, http);
	if (ca) /* and none of the system's */
		http->curl->easy_setopt(easy, CURLOPT_CAPATH, NULL);
	return http->curl->easy_setopt(easy, CURLOPT_PROXY, "") == CURLE_OK &&
	       (!ca || http->curl->easy_setopt(easy, CURLOPT_CAINFO, ca) == CURLE_OK) &&
	       http->curl->easy_setopt(easy, CURLOPT_SSLCERT, http->files.cert) == CURLE_OK &&
	       http->curl->easy_setopt(easy, CURLOPT_SSLKEY, http->files.key) == CURLE_OK;
}

/* With the client go all of libcurl's caches: connections, TLS sessions, trusted authorities and addresses. */
static void close_client(struct weft__http *http)
{
	http->curl->easy_cleanup(http->easy);
	http->curl->multi_cleanup(http->multi);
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
	http->multi = http->curl->multi_init();
	http->easy = http->curl->easy_init();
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
	http->curl->slist_free_all(http->addresses);
	http->addresses = http->curl->slist_append(NULL, entry);
	return http->addresses ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a connection");
}

/* host is "" if it needs no lookup. */
static int split_url(const struct weft__curl *curl, const char *url, char host[WEFT_HOST_MAX + 1], unsigned int *port)
{
	char *host_part = NULL, *port_part = NULL, text[WEFT__SEED_MAX + 8];
	struct weft_net_address address;
	CURLU *parsed = curl->url();
	CURLUcode code = parsed ? curl->url_set(parsed, CURLUPART_URL, url, 0) : CURLUE_OUT_OF_MEMORY;
	int rc = -WEFT_EINVAL;

	if (code == CURLUE_OK)
		code = curl->url_get(parsed, CURLUPART_HOST, &host_part, 0);
	if (code == CURLUE_OK)
		code = curl->url_get(parsed, CURLUPART_PORT, &port_part, CURLU_DEFAULT_PORT);
	if (code == CURLUE_OK && !(*port = weft__source_number(port_part, UINT16_MAX)))
		code = CURLUE_BAD_PORT_NUMBER;
	if (code == CURLUE_OK) {
		snprintf(text, sizeof text, "%s:1", host_part);
		rc = *text == '[' ? 0 : weft_address_read(weft_net_addresses("udp"), text, &address);
		snprintf(host, WEFT_HOST_MAX + 1, "%s", rc == WEFT_ADDRESS_IS_NAME ? host_part : "");
	}
	curl->free(host_part);
	curl->free(port_part);
	curl->url_cleanup(parsed);
	if (rc >= 0)
		return 0;
	return weft_set_error(WEFT_EINVAL, "\"%.100s\" is not a URL: %s", url,
			      code == CURLUE_BAD_PORT_NUMBER ? "its port is not 1 to 65535" : "it has no valid host");
}

int weft__http_check(const char *url)
{
	char host[WEFT_HOST_MAX + 1];
	const struct weft__curl *curl = weft__curl_load();
	unsigned int port;

	return curl ? split_url(curl, url, host, &port) : 0;
}

int weft__http_open(const char *url, const struct weft__tls_files *files, struct weft__http **out)
{
	const struct weft__curl *curl = weft__curl_load();
	struct weft__http *http;

	if (!curl)
		return -WEFT_ENOTSUP;
	http = calloc(1, sizeof *http);
	if (!http)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	if (split_url(curl, url, http->host, &http->port) < 0) {
		free(http);
		return -WEFT_EINVAL;
	}
	http->curl = curl;
	http->url = url;
	http->files = *files;
	*out = http;
	return 0;
}

void weft__http_close(struct weft__http *http)
{
	close_client(http);
	http->curl->slist_free_all(http->addresses);
	weft__lookup_abandon(&http->lookup);
	free(http);
}

static int transfer(struct weft__http *http, int stop_fd)
{
	struct curl_waitfd stop = {.fd = stop_fd, .events = CURL_WAIT_POLLIN};
	CURLMcode code = http->curl->multi_add_handle(http->multi, http->easy);
	const CURLMsg *done;
	int running;

	while (code == CURLM_OK && (code = http->curl->multi_perform(http->multi, &running)) == CURLM_OK && running) {
		code = http->curl->multi_poll(http->multi, &stop, stop_fd >= 0, 1000, NULL);
		if (stop.revents)
			return -WEFT_ECANCELED;
	}
	done = http->curl->multi_info_read(http->multi, &running);
	if (!done)
		return weft_set_error(WEFT_EIO, "%s", http->curl->multi_strerror(code));
	if (done->data.result == CURLE_WRITE_ERROR)
		return weft_set_error(WEFT_EMSGSIZE, "the answer is longer than %u bytes", ANSWER_MAX_BYTES);
	if (done->data.result != CURLE_OK)
		return weft_set_error(WEFT_EUNREACHABLE, "%s",
				      *http->error ? http->error : http->curl->easy_strerror(done->data.result));
	return 0;
}

/* Kubernetes and etcd explain a failure in JSON, Consul in plain text. */
static int refused(const struct weft__http *http, const json_t *answer)
{
	const char *text = json_string_value(json_object_get(answer, "message")) ?: http->answer ?: "";
	long status = http->request->status;
	char begin[280] = "";

	for (size_t i = 0; text[i] && i < sizeof begin - 1; i++)
		begin[i] = (char)(text[i] >= ' ' && text[i] <= '~' ? text[i] : ' ');
	return weft_set_error(status == 401 || status == 403 ? WEFT_EACCES : WEFT_EPROTO, "HTTP status %ld%s: %s",
			      status, status == 200 ? ", but no JSON" : "", begin);
}

static int read_answer(struct weft__http *http, json_t **out)
{
	json_t *answer = http->answer ? json_loadb(http->answer, http->len_bytes, 0, NULL) : NULL;
	curl_off_t retry_s = 0;
	int rc;

	http->curl->easy_getinfo(http->easy, CURLINFO_RESPONSE_CODE, &http->request->status);
	if (http->request->status == 200 && out && answer) {
		*out = answer;
		return 0;
	}
	rc = http->request->status == 200 && !out ? 0 : refused(http, answer);
	json_decref(answer);
	http->curl->easy_getinfo(http->easy, CURLINFO_RETRY_AFTER, &retry_s);
	if (rc < 0 && retry_s > 0)
		http->retry_ns = weft_clock_now(weft_clock_real()) +
				 (uint64_t)MIN(retry_s, RETRY_AFTER_MAX_S) * WEFT__SECOND_NS;
	return rc;
}

static int make_headers(const struct weft__http *http, struct curl_slist **out)
{
	char line[sizeof BEARER + TOKEN_MAX_BYTES] = BEARER;
	int rc;

	if (!http->request->token_file)
		return 0;
	rc = weft__read_word(http->request->token_file, line + strlen(BEARER), TOKEN_MAX_BYTES + 1);
	if (rc == 0 && !(*out = http->curl->slist_append(NULL, line)))
		return weft_set_error(WEFT_ENOMEM, "no memory for a request");
	return rc;
}

static bool set_url(const struct weft__http *http)
{
	const char *slash = http->url[strlen(http->url) - 1] == '/' ? "" : "/";
	bool is_set;
	char *url;

	if (asprintf(&url, "%s%s%s", http->url, slash, http->request->path) < 0)
		return false;
	is_set = http->curl->easy_setopt(http->easy, CURLOPT_URL, url) == CURLE_OK;
	free(url);
	return is_set;
}

static int send_request(struct weft__http *http, const struct weft__inquirer *who)
{
	const struct weft__http_request *request = http->request;
	char *body = request->body ? json_dumps(request->body, JSON_COMPACT) : NULL;
	struct curl_slist *headers = NULL;
	int rc = make_headers(http, &headers);

	if (rc == 0 && ((request->body && !body) || !set_url(http) ||
			http->curl->easy_setopt(http->easy, CURLOPT_CUSTOMREQUEST, request->method) != CURLE_OK))
		rc = weft_set_error(WEFT_ENOMEM, "no memory for a request");
	if (body)
		http->curl->easy_setopt(http->easy, CURLOPT_POSTFIELDS, body);
	else
		http->curl->easy_setopt(http->easy, CURLOPT_HTTPGET, 1L);
	http->curl->easy_setopt(http->easy, CURLOPT_HTTPHEADER, headers);
	http->curl->easy_setopt(http->easy, CURLOPT_TIMEOUT_MS, (long)(who->timeout_ns / 1000000) + 1);
	*http->error = 0;
	rc = rc ?: transfer(http, who->stop_fd);
	http->curl->multi_remove_handle(http->multi, http->easy);
	http->curl->slist_free_all(headers);
	free(body);
	return rc;
}

int weft__http_call(struct weft__http *http, const struct weft__inquirer *who, struct weft__http_request *request,
		    json_t **out)
{
	int rc;

	if (weft_clock_now(weft_clock_real()) < http->retry_ns)
		return weft_set_error(WEFT_EBUSY, "the server has asked for a pause, with Retry-After");
	http->request = request;
	rc = locate(http, who) ?: open_client(http) ?: send_request(http, who) ?: read_answer(http, out);
	if (rc < 0)
		close_client(http);
	free(http->answer);
	http->answer = NULL;
	http->len_bytes = 0;
	return rc;
}
