/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/cursor.h"

#include <endian.h>
#include <inttypes.h>
#include <sys/param.h>

#define NUMBER "-%" PRIx64
#define NUMBER_BYTES 17
/* A stamp is its block's position plus 2. Plus 1 stands for what lay in the logs of earlier recorders. */
#define STAMP_OF(block) ((block) + 2)
/* The text has the pattern in place of the progress of these reserved publishers, which releases up to 0.4.0 keep and ignore. */
#define PATTERN_ID UINT64_C(0x70617400)
#define PATTERN_WORDS (sizeof((struct replay_cursor *)NULL)->pattern / sizeof(uint64_t))

_Static_assert((WEFT_REPLAY_PATTERN_MAX + 1) % sizeof(uint64_t) == 0, "the pattern has whole words");

void weft__cursor_init(struct replay_cursor *cursor)
{
	*cursor = (struct replay_cursor){0};
	weft__sequences_init(&cursor->taken);
	weft__sequences_init(&cursor->ahead);
}

void weft__cursor_fini(struct replay_cursor *cursor)
{
	weft__sequences_fini(&cursor->taken);
	weft__sequences_fini(&cursor->ahead);
}

static uint64_t forgotten_of(const struct replay_cursor *cursor)
{
	return MAX(cursor->forgotten, cursor->taken.evicted_stamp);
}

int weft__cursor_pass(struct replay_cursor *cursor, const struct weft_topic_message *message, struct replay_place after)
{
	if (!message->publisher)
		return 0;
	weft__sequences_remove(&cursor->ahead, message->publisher, progress_after(message));
	cursor->taken.stamp = MAX(cursor->taken.stamp, STAMP_OF(after.block));
	return weft__sequences_advance(&cursor->taken, message->publisher, progress_after(message));
}

/* The recorder's mark, or else the one to give up for it. */
static struct replay_mark *slot_for(struct replay_cursor *cursor, uint64_t recorder)
{
	struct replay_mark *oldest = cursor->marks;

	for (struct replay_mark *mark = cursor->marks; mark < cursor->marks + WEFT_RECORDERS_MAX; mark++) {
		if (mark->recorder == recorder)
			return mark;
		if (oldest->recorder && (!mark->recorder || mark->echo < oldest->echo))
			oldest = mark;
	}
	return oldest;
}

/* An earlier place means that this log still lacks some of what was taken from the other. */
void weft__cursor_add_mark(struct replay_cursor *cursor, const struct replay_mark *mark)
{
	struct replay_mark *slot = slot_for(cursor, mark->recorder);

	if (mark->echo == REPLAY_FORGOTTEN)
		*slot = slot->recorder == mark->recorder ? (struct replay_mark){0} : *slot;
	else if (slot->recorder != mark->recorder)
		*slot = *mark;
	else if (!replay_is_before(mark->place, slot->place))
		*slot = (struct replay_mark){mark->recorder, mark->place, MAX(mark->echo, slot->echo)};
}

void weft__cursor_offer(const struct replay_cursor *cursor, struct replay_request *request)
{
	request->recorder = 0;
	request->flags |= forgotten_of(cursor) ? REPLAY_RESUME : 0;
	for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
		request->starts[i] = cursor->marks[i].echo >= forgotten_of(cursor) ? cursor->marks[i]
										   : (struct replay_mark){0};
}

int weft__cursor_switch(struct replay_cursor *cursor, const struct replay_answer *answer)
{
	const struct replay_position previous = cursor->position;
	struct replay_mark *own = slot_for(cursor, answer->next.recorder);
	uint64_t forgotten = forgotten_of(cursor), earlier = STAMP_OF(answer->start.block) - 1;

	if (cursor->is_replicated) { /* the log was replaced, and a producer may use its numbers again */
		weft__cursor_fini(cursor);
		weft__sequences_init(&cursor->taken);
		weft__sequences_init(&cursor->ahead);
	}
	for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
		cursor->marks[i].echo = forgotten && cursor->marks[i].echo >= forgotten ? earlier : 0;
	if (previous.recorder)
		*own = (struct replay_mark){previous.recorder, previous.place, forgotten ? earlier : 0};
	cursor->forgotten = forgotten ? earlier : 0;
	if (answer->next.last_before) { /* it starts over, and skips messages of publishers that it never sees */
		memset(cursor->marks, 0, sizeof cursor->marks);
		cursor->forgotten = answer->next.last_before;
	}
	cursor->recording = answer->recording;
	cursor->position = answer->next;
	cursor->position.place = answer->start;
	cursor->position.since_ns = cursor->since_ns;
	cursor->taken.stamp = STAMP_OF(answer->start.block);
	cursor->taken.evicted_stamp = 0;
	WEFT_LIST_FOR_EACH(at, &cursor->taken.entries) {
		struct sequence_entry *entry = SEQUENCE_ENTRY(at);

		entry->stamp = cursor->taken.stamp;
		if (!cursor->recording &&
		    weft__sequences_advance(&cursor->ahead, entry->node.hash, entry->progress) < 0)
			return -WEFT_ENOMEM;
	}
	return 0;
}

/* Whether the text needs marks and the publishers' progress, to continue in the legacy log of another recorder. */
static bool is_legacy(const struct replay_cursor *cursor)
{
	return cursor->recording && (!cursor->is_replicated || cursor->position.place.block < cursor->changeover);
}

/* The first entry of taken that the text keeps. Sets how many it keeps, and raises *forgotten for the others. */
static const struct weft_list *first_kept(const struct replay_cursor *cursor, size_t *count, uint64_t *forgotten)
{
	const struct weft_list *entries = &cursor->taken.entries, *first = entries;
	uint64_t echo = UINT64_MAX;

	for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
		if (cursor->marks[i].recorder)
			echo = MIN(echo, cursor->marks[i].echo);
	for (*count = 0; is_legacy(cursor) && first->prev != entries; first = first->prev, ++*count) {
		uint64_t stamp = SEQUENCE_ENTRY(first->prev)->stamp;

		if (*count >= (stamp <= echo ? CURSOR_KEPT_PUBLISHERS : CURSOR_PUBLISHERS_MAX)) {
			*forgotten = MAX(*forgotten, stamp);
			break;
		}
	}
	return first;
}

/* Returns the end of the text. */
static char *format_pattern(const struct replay_cursor *cursor, char *end)
{
	uint64_t words[PATTERN_WORDS] = {0};

	memcpy(words, cursor->pattern, strlen(cursor->pattern));
	for (size_t i = 0; i < PATTERN_WORDS && words[i]; i++)
		end += sprintf(end, NUMBER NUMBER, PATTERN_ID + i, le64toh(words[i]));
	return end;
}

int weft__cursor_format(const struct replay_cursor *cursor, char **out)
{
	const struct replay_position *position = &cursor->position;
	uint64_t forgotten = forgotten_of(cursor), mark_count = 0;
	size_t count;
	const struct weft_list *kept = first_kept(cursor, &count, &forgotten);
	size_t pair_count = PATTERN_WORDS + cursor->ahead.by_id.count;
	char *text = malloc(2 + (10 + 4 * WEFT_RECORDERS_MAX + 3 * count + 2 * pair_count) * NUMBER_BYTES);
	char *end = text;

	if (!text)
		return weft__replay_no_memory();
	end += sprintf(end, "%c" NUMBER NUMBER NUMBER NUMBER NUMBER, is_legacy(cursor) ? '2' : '1', position->recorder,
		       position->place.block, position->place.offset, position->last_before, position->since_ns);
	for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
		mark_count += cursor->marks[i].recorder != 0;
	if (is_legacy(cursor))
		end += sprintf(end, NUMBER NUMBER NUMBER NUMBER NUMBER, cursor->recording, cursor->since_ns, forgotten,
			       mark_count, (uint64_t)count);
	for (const struct replay_mark *mark = cursor->marks; mark < cursor->marks + WEFT_RECORDERS_MAX; mark++)
		if (is_legacy(cursor) && mark->recorder)
			end += sprintf(end, NUMBER NUMBER NUMBER NUMBER, mark->recorder, mark->place.block,
				       mark->place.offset, mark->echo);
	for (; kept != &cursor->taken.entries; kept = kept->next)
		end += sprintf(end, NUMBER NUMBER NUMBER, SEQUENCE_ENTRY(kept)->node.hash,
			       SEQUENCE_ENTRY(kept)->progress, SEQUENCE_ENTRY(kept)->stamp);
	end = format_pattern(cursor, end);
	WEFT_LIST_FOR_EACH(at, &cursor->ahead.entries)
		end += sprintf(end, NUMBER NUMBER, SEQUENCE_ENTRY(at)->node.hash, SEQUENCE_ENTRY(at)->progress);
	*out = text;
	return 0;
}

/* Sets *text to NULL if no number is there. */
static uint64_t take_number(const char **text)
{
	const char *start = *text;
	size_t len = start && *start == '-' ? strspn(start + 1, "0123456789abcdef") : 0;

	*text = len && len < NUMBER_BYTES ? start + 1 + len : NULL;
	return *text ? strtoull(start + 1, NULL, 16) : 0;
}

static struct replay_place take_place(const char **text)
{
	uint64_t block = take_number(text);

	return (struct replay_place){block, take_number(text)};
}

/* Returns how many entries of taken follow. */
static uint64_t take_recording(struct replay_cursor *cursor, const char **text)
{
	uint64_t mark_count, count;

	cursor->recording = take_number(text);
	cursor->since_ns = take_number(text);
	cursor->forgotten = take_number(text);
	mark_count = take_number(text);
	count = take_number(text);
	if (!cursor->recording || mark_count > WEFT_RECORDERS_MAX)
		*text = NULL;
	for (size_t i = 0; *text && i < mark_count; i++) {
		cursor->marks[i].recorder = take_number(text);
		cursor->marks[i].place = take_place(text);
		cursor->marks[i].echo = take_number(text);
	}
	return count;
}

int weft__cursor_parse(struct replay_cursor *cursor, const char *text)
{
	struct replay_position *position = &cursor->position;
	char version = *text;
	uint64_t count, words[PATTERN_WORDS] = {0};
	int rc = 0;

	text = version == '1' || version == '2' ? text + 1 : NULL;
	position->recorder = take_number(&text);
	position->place = take_place(&text);
	position->last_before = take_number(&text);
	position->since_ns = take_number(&text);
	cursor->forgotten = STAMP_OF(position->place.block);
	for (count = version == '2' ? take_recording(cursor, &text) : 0; rc == 0 && text && (count || *text);) {
		uint64_t publisher = take_number(&text), progress = take_number(&text);

		cursor->taken.stamp = count ? take_number(&text) : STAMP_OF(position->place.block);
		if (publisher >= PATTERN_ID && publisher < PATTERN_ID + PATTERN_WORDS)
			words[publisher - PATTERN_ID] = htole64(progress);
		else if ((rc = weft__sequences_advance(&cursor->taken, publisher, progress)) == 0 && !count)
			rc = weft__sequences_advance(&cursor->ahead, publisher, progress);
		count -= count != 0;
	}
	memcpy(cursor->pattern, words, WEFT_REPLAY_PATTERN_MAX);
	cursor->taken.stamp = STAMP_OF(position->place.block);
	if (rc == 0 && (!text || !position->recorder))
		return weft_set_error(WEFT_EINVAL, "the cursor is damaged, or from a newer version of weft");
	return rc;
}
