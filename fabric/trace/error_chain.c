/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structured errors.
 */
#include "trace/error_chain.h"

#include "trace/trace.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define CAUSES_MAX 1024 /* beyond that, it is taken for a loop */

/* Little-endian. The service, the message and the context's strings follow. */
struct error_header {
	uint32_t code;
	uint8_t severity, retry, key_count, reserved;
	uint64_t retry_after_ns, time_ns;
};

const char *weft_severity_name(enum weft_severity severity)
{
	static const char *const names[] = {"error", "warning", "critical"};

	return (unsigned int)severity <= WEFT_SEVERITY_CRITICAL ? names[severity] : "?";
}

const char *weft_retry_name(enum weft_retry retry)
{
	static const char *const names[] = {"never", "now", "backoff", "elsewhere"};

	return (unsigned int)retry <= WEFT_RETRY_ELSEWHERE ? names[retry] : "?";
}

static size_t context_strings(const struct weft_error_info *error)
{
	size_t count = 0;

	while (error->context && error->context[count])
		count++;
	return count;
}

static bool is_valid(const struct weft_error_info *error)
{
	return error->size >= sizeof *error && error->code < 0 &&
	       (unsigned int)error->severity <= WEFT_SEVERITY_CRITICAL &&
	       (unsigned int)error->retry <= WEFT_RETRY_ELSEWHERE && context_strings(error) % 2 == 0 &&
	       context_strings(error) / 2 <= WEFT_ERROR_CONTEXT_MAX;
}

/* The strings of an error in their order, then NULL. */
static const char *string_at(const struct weft_error_info *error, size_t index)
{
	if (index == 0)
		return error->service ?: weft_service_name();
	if (index == 1)
		return error->message ?: weft_error_text(error->code);
	return error->context ? error->context[index - 2] : NULL;
}

static size_t encoded_bytes(const struct weft_error_info *error)
{
	size_t len_bytes = sizeof(struct error_header);
	const char *text;

	for (size_t i = 0; (text = string_at(error, i)); i++)
		len_bytes += strlen(text) + 1;
	return len_bytes;
}

static char *encode_one(const struct weft_error_info *error, char *at)
{
	const struct error_header header = {
		.code = htole32((uint32_t)error->code),
		.severity = (uint8_t)error->severity,
		.retry = (uint8_t)error->retry,
		.key_count = (uint8_t)(context_strings(error) / 2),
		.retry_after_ns = htole64(error->retry_after_ns),
		.time_ns = htole64(error->time_ns ?: weft__trace_now_ns()),
	};
	const char *text;

	at = mempcpy(at, &header, sizeof header);
	for (size_t i = 0; (text = string_at(error, i)); i++)
		at = stpcpy(at, text) + 1;
	return at;
}

int weft__error_encode(const struct weft_error_info *error, char out[WEFT_ERROR_CHAIN_BYTES])
{
	const struct weft_error_info *root = error;
	size_t root_bytes;
	char *at = out;

	for (unsigned int depth = 0;; depth++, root = root->cause) {
		if (!is_valid(root) || depth == CAUSES_MAX)
			return weft_set_error_static(
				WEFT_EINVAL, "an error and each cause need their size, a negative code, a known "
					     "severity and retry, and at most 16 keys, each with a value");
		if (!root->cause)
			break;
	}
	root_bytes = encoded_bytes(root);
	if (root_bytes + (error == root ? 0 : encoded_bytes(error)) > WEFT_ERROR_CHAIN_BYTES)
		return weft_set_error_static(WEFT_EMSGSIZE,
					     "an error and its root cause exceed 4096 bytes: shorten their texts");
	/* The root cause is always kept, because it says where a cascade began. */
	for (unsigned int count = 1; error != root && count < WEFT_ERROR_CHAIN_MAX; count++, error = error->cause) {
		if ((size_t)(at - out) + encoded_bytes(error) + root_bytes > WEFT_ERROR_CHAIN_BYTES)
			break;
		at = encode_one(error, at);
	}
	return (int)(encode_one(root, at) - out);
}

/* Takes the string at *at. False if it does not end before end. */
static bool decode_string(const char **at, const char *end, const char **out)
{
	const char *zero = memchr(*at, '\0', (size_t)(end - *at));

	if (!zero)
		return false;
	*out = *at;
	*at = zero + 1;
	return true;
}

static bool decode_one(const char **at, const char *end, struct weft_error_info *error, const char **context)
{
	struct error_header header;
	size_t string_count;

	if ((size_t)(end - *at) < sizeof header)
		return false;
	memcpy(&header, *at, sizeof header);
	*at += sizeof header;
	*error = (struct weft_error_info){
		.size = sizeof *error,
		.code = (int32_t)le32toh(header.code),
		.severity = (enum weft_severity)header.severity,
		.retry = (enum weft_retry)header.retry,
		.retry_after_ns = le64toh(header.retry_after_ns),
		.time_ns = le64toh(header.time_ns),
		.context = context,
	};
	if (header.key_count > WEFT_ERROR_CONTEXT_MAX || !decode_string(at, end, &error->service) ||
	    !decode_string(at, end, &error->message))
		return false;
	string_count = 2 * (size_t)header.key_count;
	for (size_t i = 0; i < string_count; i++)
		if (!decode_string(at, end, &context[i]))
			return false;
	context[string_count] = NULL;
	return is_valid(error);
}

bool weft__error_decode(const void *bytes, size_t len_bytes, struct weft__error_chain *out)
{
	const char *at = out->bytes, *end;

	if (!len_bytes || len_bytes > sizeof out->bytes)
		return false;
	end = mempcpy(out->bytes, bytes, len_bytes);
	for (size_t i = 0; at < end; i++) {
		if (i == WEFT_ERROR_CHAIN_MAX || !decode_one(&at, end, &out->errors[i], out->contexts[i]))
			return false;
		if (i)
			out->errors[i - 1].cause = &out->errors[i];
	}
	return true;
}

int weft_error_info_copy(const struct weft_error_info *error, struct weft_error_info **out)
{
	char bytes[WEFT_ERROR_CHAIN_BYTES];
	int len_bytes = weft__error_encode(error, bytes);
	struct weft__error_chain *chain;

	if (len_bytes < 0)
		return len_bytes;
	chain = malloc(sizeof *chain);
	if (!chain)
		return weft_set_error_static(WEFT_ENOMEM, "no memory to copy an error");
	weft__error_decode(bytes, (size_t)len_bytes, chain);
	*out = chain->errors;
	return 0;
}
