/* SPDX-License-Identifier: Apache-2.0 */
/*
 * OTLP/HTTP requests. libcurl and zlib are loaded only for them, because libcurl brings dozens of libraries with it.
 */
#include "telemetry/trace_export.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/version.h>

#ifdef WEFT_HAVE_CURL

#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#ifdef WEFT_HAVE_ZLIB
#include <zlib.h>
#endif

#define TIMEOUT_MS 10000
#define RETRY_AFTER_MAX_S 300
#define REDIRECTS_MAX 5
#define RESPONSE_MAX_BYTES (4 << 20)
#define GZIP_WINDOW_BITS (MAX_WBITS + 16) /* 16 selects the gzip header */
#define GZIP_MEMORY_LEVEL 8
#define RESOLVER_STACK_BYTES ((size_t)256 << 10)
#define LOAD(library, name) ((__typeof__(name) *)dlsym(library, #name))

static struct {
	__typeof__(curl_easy_setopt) *set;
	__typeof__(curl_easy_perform) *perform;
	__typeof__(curl_easy_getinfo) *get;
	CURL *easy;
	bool is_other_server; /* than the one that the OTEL_ variables describe */
	void *zlib;           /* NULL: no compression */
	uint64_t timeout_ms;
	struct curl_slist *headers;
	char url[8192], error[CURL_ERROR_SIZE], *response;
	size_t response_bytes;
} http;

/* Anything but len_bytes ends the transfer with CURLE_WRITE_ERROR. */
static size_t keep_response(const char *data, size_t one, size_t len_bytes, void *user)
{
	size_t total_bytes = http.response_bytes + len_bytes;
	char *larger = total_bytes <= RESPONSE_MAX_BYTES ? realloc(http.response, total_bytes + 1) : NULL;

	(void)one, (void)user;
	if (!larger)
		return 0;
	memcpy(larger + http.response_bytes, data, len_bytes);
	http.response = larger;
	http.response_bytes = total_bytes;
	return len_bytes;
}

/* libcurl resolves names on a thread with the default stack. Enlarges that if thread-local storage leaves too little of it. */
static int before_resolver(void *resolver, void *reserved, void *user)
{
	size_t size_bytes, needed_bytes;
	pthread_attr_t attributes;
	void *bottom;

	(void)resolver, (void)reserved, (void)user;
	if (pthread_getattr_np(pthread_self(), &attributes) != 0)
		return 1;
	pthread_attr_getstack(&attributes, &bottom, &size_bytes);
	pthread_attr_destroy(&attributes);
	needed_bytes = (uintptr_t)bottom + size_bytes - (uintptr_t)__builtin_frame_address(0) + RESOLVER_STACK_BYTES;
	if (pthread_getattr_default_np(&attributes) != 0)
		return 1;
	pthread_attr_getstacksize(&attributes, &size_bytes);
	if (size_bytes < needed_bytes && pthread_attr_setstacksize(&attributes, needed_bytes) == 0)
		pthread_setattr_default_np(&attributes);
	return pthread_attr_destroy(&attributes);
}

static bool is_same_origin(const char *url)
{
	size_t len = (size_t)(strchrnul(http.url + strlen("https://"), '/') - http.url);

	return strncmp(url, http.url, len) == 0 && (!url[len] || url[len] == '/');
}

/* Another server must not get the credentials, nor be checked against the CA. */
static const char *server_setting(const char *name)
{
	return http.is_other_server ? NULL : weft__otel_text(name);
}

static int set_url(const char *url)
{
	const char *whole = url ?: weft__otel_text("EXPORTER_OTLP_TRACES_ENDPOINT");
	const char *otel_url = weft__otel_text("OTLP_ENDPOINT"), *base = whole ?: otel_url ?: "http://localhost:4318";
	const char *path = whole ? "" : base[strlen(base) - 1] == '/' ? "v1/traces" : "/v1/traces";

	if (!url && weft__otel_is("OTLP_PROTOCOL", "grpc"))
		return weft_set_error(WEFT_ENOTSUP,
				      "gRPC is not supported: set WEFT_TRACE_ENDPOINT to an OTLP/HTTP URL");
	if ((strncmp(base, "http://", 7) != 0 && strncmp(base, "https://", 8) != 0) ||
	    snprintf(http.url, sizeof http.url, "%s%s", base, path) >= (int)sizeof http.url)
		return weft_set_error(WEFT_EINVAL,
				      "the endpoint for spans must be a URL such as http://HOST:4318/v1/traces");
	http.is_other_server = otel_url && !is_same_origin(otel_url);
	return 0;
}

/* Headers hold credentials, so no message quotes them. */
static void set_headers(__typeof__(curl_slist_append) *append)
{
	json_t *pairs = weft__otel_pairs(server_setting("OTLP_HEADERS")), *value;
	bool is_valid = pairs;
	const char *key;
	char line[16384];

	http.headers = append(append(NULL, "Content-Type: application/json"), "Expect:");
	if (http.zlib)
		http.headers = append(http.headers, "Content-Encoding: gzip");
	json_object_foreach(pairs, key, value) {
		const char *text = json_string_value(value);

		if (strcasecmp(key, "Content-Type") == 0 || strcasecmp(key, "Content-Encoding") == 0)
			continue;
		/* libcurl takes "KEY:" as an order to remove the header. */
		if (snprintf(line, sizeof line, "%s%s%s", key, *text ? ": " : ";", text) < (int)sizeof line &&
		    !strpbrk(line, "\r\n"))
			http.headers = append(http.headers, line);
		else
			is_valid = false;
	}
	json_decref(pairs);
	if (!is_valid)
		weft_log(WEFT_LOG_WARN, "trace",
			 "malformed OTLP headers are ignored: expected KEY=VALUE,... on one line");
	http.set(http.easy, CURLOPT_HTTPHEADER, http.headers);
	snprintf(line, sizeof line, "weft-OTLP-Exporter-C/%s", weft_version());
	http.set(http.easy, CURLOPT_USERAGENT, line);
}

int weft__trace_collector_open(const char *url)
{
	int rc = set_url(url);
	void *library = rc == 0 ? dlopen("libcurl.so.4", RTLD_NOW | RTLD_NODELETE) : NULL;
	const char *compression;

	if (!library)
		return rc
			       ?: weft_set_error(WEFT_ENOTSUP,
						 "OTLP/HTTP needs libcurl: install it, or export to a file (%s)",
						 dlerror());
	http.set = LOAD(library, curl_easy_setopt);
	http.perform = LOAD(library, curl_easy_perform);
	http.get = LOAD(library, curl_easy_getinfo);
	if (!http.easy)
		http.easy = LOAD(library, curl_easy_init)();
	if (!http.easy || http.set(http.easy, CURLOPT_PROXY, "") != CURLE_OK)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection to the collector");
	compression = server_setting("OTLP_COMPRESSION") ?: "none";
#ifdef WEFT_HAVE_ZLIB
	http.zlib = strcasecmp(compression, "gzip") == 0 ? dlopen("libz.so.1", RTLD_NOW | RTLD_NODELETE) : NULL;
#endif
	if (!http.zlib && strcasecmp(compression, "none") != 0)
		weft_log(WEFT_LOG_WARN, "trace",
			 "spans are sent uncompressed: only gzip is supported, and it needs zlib");
	LOAD(library, curl_slist_free_all)(http.headers);
	set_headers(LOAD(library, curl_slist_append));
	if (server_setting("OTLP_CERTIFICATE")) {
		http.set(http.easy, CURLOPT_CAINFO, server_setting("OTLP_CERTIFICATE"));
		http.set(http.easy, CURLOPT_CAPATH, NULL);
	}
	http.set(http.easy, CURLOPT_SSLCERT, server_setting("OTLP_CLIENT_CERTIFICATE"));
	http.set(http.easy, CURLOPT_SSLKEY, server_setting("OTLP_CLIENT_KEY"));
	http.timeout_ms = weft__otel_number("OTLP_TIMEOUT", 0, INT32_MAX, TIMEOUT_MS);
	http.set(http.easy, CURLOPT_ACCEPT_ENCODING, "gzip");
	http.set(http.easy, CURLOPT_RESOLVER_START_FUNCTION, before_resolver);
	http.set(http.easy, CURLOPT_NOSIGNAL, 1L);
	http.set(http.easy, CURLOPT_ERRORBUFFER, http.error);
	http.set(http.easy, CURLOPT_WRITEFUNCTION, keep_response);
	return 0;
}

static int transfer_error(struct trace_batch *batch, CURLcode result)
{
	bool is_permanent = result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE ||
			    result == CURLE_SSL_CERTPROBLEM || result == CURLE_URL_MALFORMAT;

	if (result == CURLE_WRITE_ERROR)
		return weft_set_error(WEFT_EMSGSIZE, "the response is too long to read, so the spans may be lost");
	batch->is_unreachable = result != CURLE_GOT_NOTHING;
	return weft_set_error(is_permanent ? WEFT_EIO : WEFT_EAGAIN, "%s", http.error);
}

/* Follows redirects only on the same server, because libcurl would pass the headers on to any other. */
static int post(struct trace_batch *batch)
{
	curl_off_t wait_s = 0;
	char *url = http.url;
	long status = 0;

	for (int redirects = 0; url; redirects++) {
		CURLcode result;

		if (redirects > REDIRECTS_MAX || status == 303 || !is_same_origin(url))
			return weft_set_error(WEFT_EIO,
					      "HTTP status %ld redirects to another server, or not to a collector: "
					      "correct the endpoint",
					      status);
		http.response_bytes = 0;
		result = http.set(http.easy, CURLOPT_URL, url) ?: http.perform(http.easy);
		if (result != CURLE_OK)
			return transfer_error(batch, result);
		http.get(http.easy, CURLINFO_RESPONSE_CODE, &status);
		http.get(http.easy, CURLINFO_REDIRECT_URL, &url);
	}
	http.get(http.easy, CURLINFO_RETRY_AFTER, &wait_s);
	batch->retry_after_ns = (uint64_t)MAX(0, MIN(wait_s, RETRY_AFTER_MAX_S)) * 1000000000;
	return weft__otlp_response(batch, status, http.response ?: "", http.response_bytes);
}

#ifdef WEFT_HAVE_ZLIB
/* Takes text. NULL: no memory. */
static char *gzip(char *text, size_t *len_bytes)
{
	z_stream stream = {.next_in = (Bytef *)text, .avail_in = (uInt)*len_bytes};
	char *out = NULL;

	if (LOAD(http.zlib, deflateInit2_)(&stream, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW_BITS, GZIP_MEMORY_LEVEL,
					   Z_DEFAULT_STRATEGY, ZLIB_VERSION, sizeof stream) == Z_OK) {
		/* With that much room, one call always finishes. */
		stream.avail_out = (uInt)LOAD(http.zlib, deflateBound)(&stream, *len_bytes);
		out = malloc(stream.avail_out);
		stream.next_out = (Bytef *)out;
		if (out)
			LOAD(http.zlib, deflate)(&stream, Z_FINISH);
		*len_bytes = stream.total_out;
		LOAD(http.zlib, deflateEnd)(&stream);
	}
	free(text);
	return out;
}
#endif

int weft__trace_collector_send(struct trace_batch *batch)
{
	uint64_t left_ms = (batch->timeout_ns + 999999) / 1000000;
	char *body = weft__otlp_text(batch);
	size_t len_bytes = body ? strlen(body) : 0;
	int rc;

#ifdef WEFT_HAVE_ZLIB
	if (body && http.zlib)
		body = gzip(body, &len_bytes);
#endif
	if (!body)
		return weft_set_error(WEFT_ENOMEM, "no memory for a request to the collector");
	/* 0 means no limit, for both. */
	http.set(http.easy, CURLOPT_TIMEOUT_MS, (long)MIN(left_ms ?: http.timeout_ms, http.timeout_ms ?: left_ms));
	http.set(http.easy, CURLOPT_POSTFIELDSIZE, (long)len_bytes);
	http.set(http.easy, CURLOPT_POSTFIELDS, body);
	rc = post(batch);
	free(body);
	return rc;
}

#else

int weft__trace_collector_open(const char *url)
{
	(void)url;
	return weft_set_error(WEFT_ENOTSUP,
			      "this build has no OTLP/HTTP: build with libcurl's headers, or export to a file");
}

int weft__trace_collector_send(struct trace_batch *batch)
{
	(void)batch;
	return weft__trace_collector_open(NULL);
}

#endif
