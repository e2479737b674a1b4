/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A context is a small value that nobody frees, so its tracestate lives in a ring, and its reserved bytes hold the position.
 * A checksum over the text and the trace id detects an overwritten record without a lock.
 */
#include "trace/trace.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/problem.h>

#define RING_WORDS (1u << 16) /* counts against the data limit of every program that links weft */
#define WORDS(bytes) (((bytes) + 7) / 8)
#define ENTRIES_MAX 32
#define FIELD_MAX 256  /* of a key or value */
#define LONG_ENTRY 128 /* longer entries are the first to be dropped */
#define KEY_START "abcdefghijklmnopqrstuvwxyz0123456789"

static _Atomic uint64_t ring[RING_WORDS];
static _Atomic uint32_t ring_head;

static uint64_t checksum(const struct weft_trace_context *context, uint32_t at, const void *bytes, size_t len_bytes)
{
	uint64_t key[2];

	memcpy(key, context->trace_id, sizeof key);
	return weft_siphash(key, bytes, len_bytes) ^ at;
}

/* Reports only at powers of two, because that takes a lock. */
void weft__tracestate_count_loss(enum tracestate_loss cause)
{
	static const char *const reasons[TRACESTATE_LOSS_COUNT] = {
		[TRACESTATE_OVERWRITTEN] = "a context was held for so long",
		[TRACESTATE_NO_ROOM] = "an overlay message was so large",
		[TRACESTATE_CROWDED_OUT] = "an overlay message was so late",
	};
	static _Atomic size_t losses[TRACESTATE_LOSS_COUNT];
	size_t count = atomic_fetch_add_explicit(&losses[cause], 1, memory_order_relaxed) + 1;

	if (count & (count - 1))
		return;
	weft_log(WEFT_LOG_WARN, "trace", "%s that it lost its tracestate (%zu so far)", reasons[cause], count);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "tracing", "tracestate", WEFT_PROBLEM_RECENT_NS,
			   "was lost, because %s", reasons[cause]);
}

size_t weft__tracestate_load(const struct weft_trace_context *context, void *out)
{
	uint64_t words[1 + WORDS(WEFT_TRACESTATE_BYTES)];
	uint16_t len_bytes;
	uint32_t at;

	memcpy(&at, context->reserved, sizeof at);
	memcpy(&len_bytes, context->reserved + sizeof at, sizeof len_bytes);
	if (!len_bytes || len_bytes > WEFT_TRACESTATE_BYTES || context->state != WEFT_TRACE_VALID)
		return 0;
	for (size_t i = 0; i <= WORDS((size_t)len_bytes); i++)
		words[i] = atomic_load_explicit(&ring[(at + i) % RING_WORDS], memory_order_relaxed);
	if (words[0] != checksum(context, at, words + 1, len_bytes)) {
		weft__tracestate_count_loss(TRACESTATE_OVERWRITTEN);
		return 0;
	}
	memcpy(out, words + 1, len_bytes);
	return len_bytes;
}

void weft__tracestate_append(struct weft_trace_context *context, const void *bytes, size_t len_bytes)
{
	uint64_t words[1 + WORDS(WEFT_TRACESTATE_BYTES)] = {0};
	size_t old_bytes = weft__tracestate_load(context, words + 1), total = old_bytes + len_bytes;
	uint32_t at;

	if (!len_bytes || total > WEFT_TRACESTATE_BYTES)
		return;
	memcpy((char *)(words + 1) + old_bytes, bytes, len_bytes);
	at = atomic_fetch_add_explicit(&ring_head, (uint32_t)(1 + WORDS(total)), memory_order_relaxed);
	words[0] = checksum(context, at, words + 1, total);
	for (size_t i = 0; i <= WORDS(total); i++)
		atomic_store_explicit(&ring[(at + i) % RING_WORDS], words[i], memory_order_relaxed);
	memcpy(context->reserved, &at, sizeof at);
	memcpy(context->reserved + sizeof at, &(uint16_t){(uint16_t)total}, sizeof(uint16_t));
}

/* The length of KEY=VALUE without the white space after it; 0 if it is malformed. */
static size_t entry_length(const char *text)
{
	size_t key = strspn(text, KEY_START "_-*/@"), len = strcspn(text, ",");

	if (!strspn(text, KEY_START) || key > FIELD_MAX || text[key] != '=')
		return 0;
	while (text[len - 1] == ' ' || text[len - 1] == '\t')
		len--;
	for (size_t i = key + 1; i < len; i++)
		if (text[i] < ' ' || text[i] > '~' || text[i] == '=')
			return 0;
	return len > key + 1 && len <= key + 1 + FIELD_MAX ? len : 0;
}

/* Returns the size of the result with its zero, 0 if it has no entries, or -1 if text is malformed. */
static int normalize(const char *text, char out[WEFT_TRACESTATE_BYTES])
{
	size_t sizes[ENTRIES_MAX], count = 0, total = 0; /* each with its comma or zero */
	const char *entries[ENTRIES_MAX];

	for (; *(text += strspn(text, ", \t")); text += strcspn(text, ",")) {
		if (count == ENTRIES_MAX || (sizes[count] = entry_length(text) + 1) == 1)
			return -1;
		entries[count] = text;
		total += sizes[count++];
	}
	for (int pass = 0; pass < 2; pass++)
		for (size_t i = count; i-- > 0 && total > WEFT_TRACESTATE_BYTES;)
			if (pass || sizes[i] > LONG_ENTRY + 1) {
				total -= sizes[i];
				sizes[i] = 0;
			}
	for (size_t i = 0, at = 0; i < count; at += sizes[i++])
		if (sizes[i])
			*(char *)mempcpy(out + at, entries[i], sizes[i] - 1) = at + sizes[i] < total ? ',' : '\0';
	return (int)total;
}

int weft_tracestate_parse(const char *text, struct weft_trace_context *context)
{
	char list[WEFT_TRACESTATE_BYTES];
	int size_bytes = normalize(text, list);

	if (context->state != WEFT_TRACE_VALID)
		return weft_set_error_static(WEFT_ENOENT, "a tracestate needs a trace: parse the traceparent first");
	if (size_bytes < 0)
		return weft_set_error_static(WEFT_EINVAL, "not a tracestate: expected up to 32 comma-separated "
							  "key=value entries with lower-case keys");
	memset(context->reserved, 0, sizeof context->reserved);
	weft__tracestate_append(context, list, (size_t)size_bytes);
	return 0;
}

int weft_tracestate_format(const struct weft_trace_context *context, char out[WEFT_TRACESTATE_BYTES])
{
	char list[WEFT_TRACESTATE_BYTES];
	size_t size_bytes = weft__tracestate_load(context, list);

	/* A peer's bytes are checked here, off the data path. Without the zero, only a part has arrived. */
	if (!size_bytes || list[size_bytes - 1] || normalize(list, out) <= 0)
		return weft_set_error_static(WEFT_ENOENT, "the context has no tracestate");
	return 0;
}
