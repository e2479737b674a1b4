/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/record.h"

#include "registry/name.h"

#include <weft/errors.h>

#define NUMBERS_BYTES offsetof(struct instance_header, unique)
#define WORD_BYTES 8u
#define NODE_ID_BYTES sizeof(((struct instance_header *)0)->node_id)
/* clang-format off */
#define TEXT(field) {#field, offsetof(struct weft_instance, field), sizeof(((struct weft_instance *)0)->field)}
/* clang-format on */

_Static_assert(sizeof(struct instance_header) == 80, "the layout is that of logs and snapshots");
_Static_assert(offsetof(struct weft_instance, unique) == NUMBERS_BYTES, "both begin with the same numbers");

/* Each size is a multiple of WORD_BYTES, and at most 256. */
static const struct text {
	const char *what;
	size_t offset, size_bytes;
} texts[RECORD_TEXTS] = {
	TEXT(name), TEXT(peer),  TEXT(addresses), TEXT(endpoint), TEXT(capabilities),
	TEXT(tags), TEXT(probe), TEXT(program),   TEXT(member),   TEXT(zone),
};

void weft__record_encode(const struct weft_instance *instance, struct record *out)
{
	struct instance_header head = {.unique = instance->unique};
	size_t at = sizeof head;

	memcpy(&head, instance, NUMBERS_BYTES);
	for (unsigned int i = 0; i < RECORD_TEXTS; i++) {
		const char *text = (const char *)instance + texts[i].offset;

		head.text_bytes[i] = (uint8_t)strlen(text);
		memcpy(out->data + at, text, head.text_bytes[i]);
		for (at += head.text_bytes[i]; at % WORD_BYTES; at++)
			out->data[at] = 0;
	}
	memcpy(out->data, &head, sizeof head);
	out->len_bytes = at;
}

bool weft__record_decode(const void *data, size_t len_bytes, struct weft_instance *out)
{
	const volatile uint8_t *bytes = data;
	size_t at = sizeof(struct instance_header);

	if (len_bytes < at)
		return false;
	memcpy(out, data, NUMBERS_BYTES);
	out->unique = bytes[offsetof(struct instance_header, unique)];
#pragma GCC unroll 16
	for (unsigned int i = 0; i < RECORD_TEXTS; i++) {
		size_t text_bytes = bytes[offsetof(struct instance_header, text_bytes) + i];
		char *text = (char *)out + texts[i].offset;

		if (text_bytes >= texts[i].size_bytes)
			return false;
		/* Most are a word or two: a call for each would be much of what a lookup costs. */
		for (size_t done = 0; done < text_bytes; done += WORD_BYTES, at += WORD_BYTES) {
			if (at + WORD_BYTES > len_bytes)
				return false;
			memcpy(text + done, (const char *)data + at, WORD_BYTES);
		}
		text[text_bytes] = 0;
	}
	return true;
}

void weft__record_set_node_id(struct record *record, uint64_t id)
{
	memcpy(record->data + offsetof(struct instance_header, node_id), &id, NODE_ID_BYTES);
}

uint64_t weft__record_node_id(const void *data)
{
	uint64_t id = 0;

	memcpy(&id, (const char *)data + offsetof(struct instance_header, node_id), NODE_ID_BYTES);
	return id;
}

static bool is_printable(const char *text)
{
	while (*text >= ' ' && *text <= '~')
		text++;
	return !*text;
}

static bool is_labels(const char *text)
{
	return !*text || (*text != ',' && text[strlen(text) - 1] != ',' && !strstr(text, ",,") && !strchr(text, ' '));
}

static int check_probe(const struct weft_instance *instance)
{
	if (strlen(instance->probe) > NAME_PART_MAX)
		return weft_set_error(WEFT_EINVAL, "probe: a channel's name has at most %u bytes", NAME_PART_MAX);
	if (!*instance->peer)
		return weft_set_error(WEFT_EINVAL, "a probe needs a peer to ask");
	if (instance->probe_interval_ms < PROBE_MIN_MS || instance->probe_timeout_ms < PROBE_MIN_MS ||
	    instance->probe_interval_ms > PROBE_MAX_MS || instance->probe_timeout_ms > PROBE_MAX_MS ||
	    !instance->probe_failures)
		return weft_set_error(WEFT_EINVAL,
				      "a probe's interval and timeout are %u ms to %u s, its failures at least 1",
				      PROBE_MIN_MS, PROBE_MAX_MS / 1000);
	return 0;
}

int weft__instance_check(const struct weft_instance *instance)
{
	struct name peer; /* NODE/WORKER has the form of NAMESPACE/NAME */

	for (unsigned int i = 0; i < RECORD_TEXTS; i++)
		if (!is_printable((const char *)instance + texts[i].offset))
			return weft_set_error(WEFT_EINVAL, "%s: only printable ASCII can be registered", texts[i].what);
	if (*instance->peer && weft__name_parse(&peer, instance->peer) < 0)
		return weft_set_error(WEFT_EINVAL, "peer \"%s\": write NODE or NODE/WORKER", instance->peer);
	if (!is_labels(instance->capabilities) || !is_labels(instance->tags))
		return weft_set_error(WEFT_EINVAL,
				      "capabilities and tags are words with a comma, and no blank, between them");
	if (!instance->weight || instance->weight > WEIGHT_MAX)
		return weft_set_error(WEFT_EINVAL, "weight %u: it is 1 to %u", instance->weight, WEIGHT_MAX);
	return *instance->probe ? check_probe(instance) : 0;
}

static const char *next_label(const char *labels)
{
	const char *end = strchrnul(labels, ',');

	return *end ? end + 1 : end;
}

static bool has_label(const char *labels, const char *label)
{
	size_t len_bytes = (size_t)(strchrnul(label, ',') - label);

	for (; *labels; labels = next_label(labels))
		if (strncmp(labels, label, len_bytes) == 0 && (!labels[len_bytes] || labels[len_bytes] == ','))
			return true;
	return false;
}

bool weft__labels_include(const char *labels, const char *wanted)
{
	for (; wanted && *wanted; wanted = next_label(wanted))
		if (!has_label(labels, wanted))
			return false;
	return true;
}
