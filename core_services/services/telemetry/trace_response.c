/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A collector's response: https://opentelemetry.io/docs/specs/otlp/#otlphttp-response.
 */
#include "telemetry/trace_export.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>

#define MESSAGE_BYTES 256

int weft__otlp_response(struct trace_batch *batch, long status, const char *body, size_t len_bytes)
{
	static char last_warning[MESSAGE_BYTES];
	json_t *response = json_loadb(body, len_bytes, JSON_ALLOW_NUL, NULL);
	json_t *partial = json_object_get(response, "partialSuccess");
	json_t *count = json_object_get(partial, "rejectedSpans");
	json_t *text = status / 100 == 2 ? json_object_get(partial, "errorMessage")
					 : json_object_get(response, "message");
	double rejected = json_is_string(count) ? strtod(json_string_value(count), NULL) : json_number_value(count);
	/* Such as a proxy's login page. Some receivers answer with nothing or a plain "OK", which will do. */
	bool is_foreign = !response && (memchr(body, '<', len_bytes) || memchr(body, '{', len_bytes));
	char message[MESSAGE_BYTES] = "";

	if (json_string_length(text))
		snprintf(message, sizeof message, ": %s", json_string_value(text));
	json_decref(response);
	for (char *at = message; *at; at++)
		if (*at < ' ' || *at > '~')
			*at = '?';
	if (status / 100 != 2)
		return weft_set_error(status == 429 || (status >= 502 && status <= 504) ? WEFT_EAGAIN : WEFT_EIO,
				      "the collector answers with HTTP status %ld%s", status, message);
	if (is_foreign)
		return weft_set_error(WEFT_EPROTO, "the response is not OTLP JSON: check the endpoint");
	if (rejected >= 1) {
		batch->accepted = rejected < (double)batch->count ? batch->count - (size_t)rejected : 0;
		return weft_set_error(WEFT_EIO, "the collector rejects spans%s", message);
	}
	if (*message && strcmp(message, last_warning) != 0) {
		weft_log(WEFT_LOG_WARN, "trace", "the collector warns%s", message);
		memcpy(last_warning, message, sizeof message);
	}
	return 0;
}
