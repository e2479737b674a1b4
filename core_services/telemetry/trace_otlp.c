/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The two destinations of OTLP JSON: a file, and a collector over HTTP. libcurl is loaded only for the collector, because it
 * brings dozens of libraries with it.
 */
#include "telemetry/trace_export.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>

static struct {
	int fd;
	bool is_torn; /* the last line was written only in part */
} file;

/* Gives a string, or NULL with the last error. */
static char *otlp_text(const struct weft_span *spans, size_t count)
{
	json_t *request = weft__otlp_json(spans, count);
	char *text = json_dumps(request, JSON_COMPACT | JSON_ENSURE_ASCII);

	json_decref(request);
	if (!text)
		weft_set_error(WEFT_ENOMEM, "no memory to encode %zu spans", count);
	return text;
}

int weft__trace_file_open(const char *path)
{
	/* O_NONBLOCK only so that a FIFO without a reader fails instead of hanging. */
	file.fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY | O_NONBLOCK, 0666);
	if (file.fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot open %s for spans: %m", path);
	fcntl(file.fd, F_SETFL, O_APPEND);
	return 0;
}

/* One write for each line, so that several processes can share the file. */
int weft__trace_file_send(const struct weft_span *spans, size_t count)
{
	char *line = otlp_text(spans, count);
	size_t len_bytes, done = 0;
	ssize_t written = 0;
	int rc = 0;

	if (!line)
		return -WEFT_ENOMEM;
	len_bytes = strlen(line);
	line[len_bytes++] = '\n';
	if (file.is_torn && (written = write(file.fd, "\n", 1)) == 1)
		file.is_torn = false;
	while (written >= 0 && done < len_bytes && (written = write(file.fd, line + done, len_bytes - done)) > 0)
		done += (size_t)written;
	if (done < len_bytes) {
		file.is_torn |= done > 0;
		rc = weft_set_error(WEFT_EIO, "cannot write spans: %m");
	}
	free(line);
	return rc;
}

#ifdef WEFT_HAVE_CURL

#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>

#define LIBCURL "libcurl.so.4"
#define TIMEOUT_MS 10000L

static struct {
	__typeof__(curl_easy_setopt) *set;
	__typeof__(curl_easy_perform) *perform;
	__typeof__(curl_easy_getinfo) *get;
	CURL *easy;
	char error[CURL_ERROR_SIZE];
} http;

static size_t discard(const char *data, size_t one, size_t len_bytes, void *user)
{
	(void)data, (void)one, (void)user;
	return len_bytes;
}

#define LOAD(library, name) ((__typeof__(name) *)dlsym(library, #name))

int weft__trace_collector_open(const char *url)
{
	static char type[] = "Content-Type: application/json", no_expect[] = "Expect:";
	static struct curl_slist second = {.data = no_expect}, headers = {.data = type, .next = &second};
	void *library;

	if (strncmp(url, "http://", 7) != 0 && strncmp(url, "https://", 8) != 0)
		return weft_set_error(WEFT_EINVAL,
				      "the endpoint for spans must be a URL such as http://HOST:4318/v1/traces");
	library = dlopen(LIBCURL, RTLD_NOW | RTLD_NODELETE);
	if (!library)
		return weft_set_error(WEFT_ENOTSUP, "OTLP/HTTP needs libcurl: install it, or export to a file (%s)",
				      dlerror());
	http.set = LOAD(library, curl_easy_setopt);
	http.perform = LOAD(library, curl_easy_perform);
	http.get = LOAD(library, curl_easy_getinfo);
	if (!http.easy)
		http.easy = LOAD(library, curl_easy_init)();
	if (!http.easy || http.set(http.easy, CURLOPT_URL, url) != CURLE_OK ||
	    http.set(http.easy, CURLOPT_PROXY, "") != CURLE_OK)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection to the collector");
	http.set(http.easy, CURLOPT_NOSIGNAL, 1L);
	http.set(http.easy, CURLOPT_TIMEOUT_MS, TIMEOUT_MS);
	http.set(http.easy, CURLOPT_HTTPHEADER, &headers);
	http.set(http.easy, CURLOPT_ERRORBUFFER, http.error);
	http.set(http.easy, CURLOPT_WRITEFUNCTION, discard);
	return 0;
}

int weft__trace_collector_send(const struct weft_span *spans, size_t count)
{
	char *body = otlp_text(spans, count);
	CURLcode result;
	long status = 0;

	if (!body)
		return -WEFT_ENOMEM;
	http.set(http.easy, CURLOPT_POSTFIELDS, body);
	result = http.perform(http.easy);
	free(body);
	if (result != CURLE_OK)
		return weft_set_error(WEFT_EAGAIN, "%s", http.error);
	http.get(http.easy, CURLINFO_RESPONSE_CODE, &status);
	if (status / 100 == 2)
		return 0;
	/* These four are the ones that OTLP allows to be retried. */
	return weft_set_error(status == 429 || (status >= 502 && status <= 504) ? WEFT_EAGAIN : WEFT_EIO,
			      "the collector answers with HTTP status %ld", status);
}

#else

int weft__trace_collector_open(const char *url)
{
	(void)url;
	return weft_set_error(WEFT_ENOTSUP,
			      "this build has no OTLP/HTTP: build with libcurl's headers, or export to a file");
}

int weft__trace_collector_send(const struct weft_span *spans, size_t count)
{
	(void)spans, (void)count;
	return weft__trace_collector_open(NULL);
}

#endif
