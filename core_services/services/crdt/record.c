/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/record.h"

/* strspn would build a table of so many characters on every call, and each change checks its name several times. */
static bool is_name_character(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' ||
	       c == '/' || c == '-';
}

static int check_item(const struct weft_state_item *item)
{
	const char *end = item->name;

	while (is_name_character(*end))
		end++;
	if (!*item->name || (*end && strcmp(end, "*") != 0) || strlen(item->name) > WEFT_STATE_NAME_MAX)
		return weft_set_error(WEFT_EINVAL,
				      "\"%.80s\" is not a valid name: use 1 to 255 letters, digits and ._/-",
				      item->name);
	if (strlen(item->key) > WEFT_STATE_KEY_MAX || strlen(item->host) > WEFT_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "%s: a key or an element must be at most 1024 bytes", item->name);
	if (item->len_bytes > WEFT_STATE_VALUE_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "%s: a value must be at most 32 KiB", item->name);
	return 0;
}

int weft__crdt_encode(const struct weft_state_item *item, union crdt_record_buffer *out)
{
	char *end = out->bytes + sizeof out->record;
	int rc = check_item(item);

	if (rc < 0)
		return rc;
	out->record = (struct crdt_record){.time_ns = item->time_ns,
					   .amount = item->count,
					   .conflicts = item->conflicts,
					   .value_bytes = (uint16_t)item->len_bytes,
					   .type = item->type};
	end = stpcpy(stpcpy(stpcpy(end, item->name) + 1, item->key) + 1, item->host) + 1;
	if (item->len_bytes)
		end = mempcpy(end, item->value, item->len_bytes);
	memset(end, 0, 8);
	out->record.size = (uint16_t)((end - out->bytes + 8) / 8 * 8);
	return 0;
}

const struct crdt_record *weft__crdt_decode(const void *data, size_t len_bytes)
{
	const struct crdt_record *record = data;
	struct weft_state_item item;
	size_t at = 0, text_bytes;

	if (len_bytes < sizeof *record || record->size < sizeof *record || record->size > len_bytes ||
	    record->size > CRDT_RECORD_MAX || record->size % 8 || record->type > WEFT_STATE_COUNTER)
		return NULL;
	if (record->type == CRDT_REMOVAL && !crdt_has_author(record))
		return record;
	if (record->type == CRDT_REMOVAL && record->last != record->dot.seq)
		return NULL;
	text_bytes = record->size - sizeof *record;
	for (int i = 0; i < 3 && at < text_bytes; i++)
		at += strnlen(record->text + at, text_bytes - at) + 1;
	if (at + record->value_bytes >= text_bytes || record->text[at + record->value_bytes])
		return NULL;
	item = weft__crdt_item(record);
	return check_item(&item) == 0 ? record : NULL;
}

struct weft_state_item weft__crdt_item(const struct crdt_record *entry)
{
	return (struct weft_state_item){.name = entry->text,
					.key = crdt_key(entry),
					.value = crdt_value(entry),
					.len_bytes = entry->value_bytes,
					.count = entry->amount,
					.host = crdt_host(entry),
					.time_ns = entry->time_ns,
					.type = (enum weft_state_type)entry->type,
					.conflicts = entry->conflicts};
}
