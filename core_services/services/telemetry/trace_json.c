/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spans and errors as JSON.
 */
#include "telemetry/trace_export.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/version.h>

#define OTLP_STATUS_ERROR 2

#define FOR_EACH_ATTRIBUTE(key, value, span)                                                        \
	for (const char *key = (span)->attributes, *value; *key && (value = key + strlen(key) + 1); \
	     key = value + strlen(value) + 1)

/* The length of the character at text, or 0 if it is not UTF-8. */
static size_t character_bytes(const char *text)
{
	uint8_t lead = (uint8_t)*text;
	size_t len_bytes = strnlen(text, 1u + (lead >= 0xc0) + (lead >= 0xe0) + (lead >= 0xf0));
	json_t *character = json_stringn(text, len_bytes);

	json_decref(character);
	return character ? len_bytes : 0;
}

json_t *weft__json_text(const char *text)
{
	json_t *string = json_string(text);
	char *repaired, *at;

	if (string || !(at = repaired = malloc(3 * strlen(text) + 1)))
		return string;
	while (*text) {
		size_t len_bytes = character_bytes(text);

		at = len_bytes ? mempcpy(at, text, len_bytes) : stpcpy(at, "\xef\xbf\xbd");
		text += len_bytes ?: 1;
	}
	string = json_stringn(repaired, (size_t)(at - repaired));
	free(repaired);
	return string;
}

char *weft__trace_hex(const uint8_t *bytes, size_t len_bytes, char *out)
{
	for (size_t i = 0; i < 2 * len_bytes; i++)
		out[i] = "0123456789abcdef"[i % 2 ? bytes[i / 2] & 15 : bytes[i / 2] >> 4];
	out[2 * len_bytes] = '\0';
	return out;
}

static json_t *hex(const uint8_t *bytes, size_t len_bytes)
{
	char text[TRACE_ID_TEXT_BYTES];

	return json_string(weft__trace_hex(bytes, len_bytes, text));
}

static json_t *parent_id(const struct weft_span *span)
{
	return hex(span->parent.span_id, span->parent.state == WEFT_TRACE_VALID ? sizeof span->parent.span_id : 0);
}

static void set_text(json_t *object, const char *key, const char *value)
{
	json_t *name = weft__json_text(key);

	json_object_set_new(object, json_string_value(name), weft__json_text(value));
	json_decref(name);
}

/* An application's own code has only its number. */
static json_t *code_name(int code)
{
	const char *name = code > -10000 ? weft_error_name(code) : "?";

	return strchr(name, '?') ? json_sprintf("%d", code) : json_string(name);
}

/* Of keys that are set twice, the last counts. */
static json_t *attributes_of(const struct weft_span *span)
{
	json_t *attributes = json_object();

	FOR_EACH_ATTRIBUTE(key, value, span)
	set_text(attributes, key, value);
	if (span->status)
		json_object_set_new(attributes, "error.type", code_name(span->status));
	return attributes;
}

/* ---- OTLP: proto3's JSON mapping, but with ids in hex and enums as numbers ---- */

/* Takes an object of strings and integers. */
static json_t *key_values(json_t *object)
{
	json_t *array = json_array(), *value;
	const char *key;

	json_object_foreach(object, key, value) {
		json_t *any = json_is_string(value)
				      ? json_pack("{sO}", "stringValue", value)
				      : json_pack("{so}", "intValue", json_sprintf("%lld", json_integer_value(value)));

		json_array_append_new(array, json_pack("{ss so}", "key", key, "value", any));
	}
	json_decref(object);
	return array;
}

static json_t *otlp_span(const struct weft_span *span, const char *tracestate)
{
	json_t *attributes = attributes_of(span);
	json_t *message = json_object_get(attributes, "error.message") ?: json_object_get(attributes, "error.type");
	json_t *status = span->status ? json_pack("{si sO*}", "code", OTLP_STATUS_ERROR, "message", message)
				      : json_object();

	return json_pack("{so ss* so so so si so so so so}", "traceId", hex(span->context.trace_id, 16), "traceState",
			 *tracestate ? tracestate : NULL, "spanId", hex(span->context.span_id, 8), "parentSpanId",
			 parent_id(span), "name", weft__json_text(span->name), "kind", (int)span->kind,
			 "startTimeUnixNano", json_sprintf("%" PRIu64, span->start_ns), "endTimeUnixNano",
			 json_sprintf("%" PRIu64, span->end_ns), "attributes", key_values(attributes), "status",
			 status);
}

static json_t *configured_resource;

void weft__otlp_init(void)
{
	configured_resource = weft__otel_pairs(weft__otel_text("RESOURCE_ATTRIBUTES"));
	if (!configured_resource)
		weft_log(WEFT_LOG_WARN, "trace", "OTEL_RESOURCE_ATTRIBUTES is ignored: expected KEY=VALUE,...");
	if (weft_service_name() != program_invocation_short_name) /* a variable of its own takes precedence */
		json_object_del(configured_resource, "service.name");
}

char *weft__otlp_text(const struct trace_batch *batch)
{
	json_t *array = json_array(), *resource, *request;
	char host[HOST_NAME_MAX + 1] = "", *text;

	for (size_t i = 0; i < batch->count; i++)
		json_array_append_new(array, otlp_span(&batch->spans[i].span, batch->spans[i].tracestate));
	gethostname(host, sizeof host - 1);
	resource = json_pack("{so so si}", "service.name", weft__json_text(weft_service_name()), "host.name",
			     weft__json_text(host), "process.pid", (int)getpid());
	json_object_update_new(resource, json_deep_copy(configured_resource));
	request = json_pack("{s[{s{so} s[{s{ss ss} so}]}]}", "resourceSpans", "resource", "attributes",
			    key_values(resource), "scopeSpans", "scope", "name", "weft", "version", weft_version(),
			    "spans", array);
	text = json_dumps(request, JSON_COMPACT | JSON_ENSURE_ASCII);
	json_decref(request);
	if (!text)
		weft_set_error(WEFT_ENOMEM, "no memory to encode %zu spans", batch->count);
	return text;
}

/* ---- events ---- */

json_t *weft__span_json(const struct weft_span *span)
{
	static const char *const kinds[] = {"", "internal", "server", "client", "producer", "consumer"};

	return json_pack("{so so so ss so sI si so}", "span_id", hex(span->context.span_id, 8), "parent_id",
			 parent_id(span), "name", weft__json_text(span->name), "kind", kinds[span->kind], "service",
			 weft__json_text(weft_service_name()), "duration_ns",
			 (json_int_t)(span->end_ns - span->start_ns), "status", span->status, "attributes",
			 attributes_of(span));
}

/* Over the service, code and message of each error in the chain. Words with a digit are ids or amounts, and are left out. */
static uint64_t fingerprint(const struct weft_error_info *error)
{
	uint64_t hash = 0;

	for (; error; error = error->cause) {
		hash = weft_hash_u64(hash ^ weft_hash_string(error->service)) ^ (uint32_t)error->code;
		for (const char *word = error->message; *word; word += strspn(word, " ")) {
			size_t len = strcspn(word, " ");

			if (strcspn(word, "0123456789") >= len)
				hash = weft_hash_u64(hash ^ weft_hash_bytes(word, len));
			word += len;
		}
	}
	return hash;
}

static json_t *chain_link(const struct weft_error_info *error, json_t *context)
{
	return json_pack("{so si so ss ss sI so so sI}", "service", weft__json_text(error->service), "code",
			 error->code, "code_name", code_name(error->code), "severity",
			 weft_severity_name(error->severity), "retry", weft_retry_name(error->retry), "retry_after_ns",
			 (json_int_t)(error->retry_after_ns & INT64_MAX), "message", weft__json_text(error->message),
			 "context", context, "time_ns", (json_int_t)(error->time_ns & INT64_MAX));
}

json_t *weft__error_json(const struct weft_error_info *error)
{
	json_t *first = NULL, *last = NULL;

	for (const struct weft_error_info *at = error; at; at = at->cause) {
		json_t *context = json_object(), *next;

		for (const char *const *key = at->context; *key; key += 2)
			set_text(context, key[0], key[1]);
		next = chain_link(at, context);
		if (!first)
			first = next;
		else if (json_object_set_new(last, "cause", next) < 0)
			break;
		last = next;
	}
	json_object_set(first, "origin", json_object_get(last, "service"));
	json_object_set_new(first, "fingerprint", json_sprintf("%016" PRIx64, fingerprint(error)));
	return first;
}
