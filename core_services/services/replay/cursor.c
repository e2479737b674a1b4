/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/cursor.h"

#include <inttypes.h>

#define CURSOR_VERSION '1'
#define NUMBER "-%" PRIx64
#define NUMBER_BYTES 17

int weft__replay_cursor_format(const struct replay_position *position, const struct sequence_table *ahead, char **out)
{
	char *text = malloc(2 + (5 + 2 * ahead->by_id.count) * NUMBER_BYTES), *end = text;

	if (!text)
		return weft__replay_no_memory();
	end += sprintf(end, "%c" NUMBER NUMBER NUMBER NUMBER NUMBER, CURSOR_VERSION, position->recorder,
		       position->place.block, position->place.offset, position->last_before, position->since_ns);
	WEFT_LIST_FOR_EACH(at, &ahead->entries)
		end += sprintf(end, NUMBER NUMBER, SEQUENCE_ENTRY(at)->node.hash, SEQUENCE_ENTRY(at)->progress);
	*out = text;
	return 0;
}

static bool take_number(const char **text, uint64_t *out)
{
	size_t len = **text == '-' ? strspn(*text + 1, "0123456789abcdef") : 0;

	if (!len || len >= NUMBER_BYTES)
		return false;
	*out = strtoull(*text + 1, NULL, 16);
	*text += 1 + len;
	return true;
}

int weft__replay_cursor_parse(const char *text, struct replay_position *position, struct sequence_table *ahead)
{
	bool is_valid = *text++ == CURSOR_VERSION && take_number(&text, &position->recorder) && position->recorder &&
			take_number(&text, &position->place.block) && take_number(&text, &position->place.offset) &&
			take_number(&text, &position->last_before) && take_number(&text, &position->since_ns);

	while (is_valid && *text) {
		uint64_t publisher, progress;

		is_valid = take_number(&text, &publisher) && take_number(&text, &progress);
		if (is_valid && weft__sequences_advance(ahead, publisher, progress) < 0)
			return -WEFT_ENOMEM;
	}
	return is_valid ? 0 : weft_set_error(WEFT_EINVAL, "the cursor is damaged, or from a newer version of weft");
}
