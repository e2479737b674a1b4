/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sliding window of results.
 */
#include "state/answers.h"

#include "state/table.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

static struct answer *slot_of(const struct answers *answers, uint64_t sequence)
{
	return &answers->ring[sequence & (answers->capacity - 1)];
}

const struct answer *weft__answers_find(const struct answers *answers, uint64_t sequence)
{
	return answers->capacity && slot_of(answers, sequence)->sequence == sequence ? slot_of(answers, sequence)
										     : NULL;
}

static int widen(struct answers *answers)
{
	struct answers wider = *answers;

	wider.capacity = answers->capacity ? 2 * answers->capacity : 2;
	wider.ring = weft__state_allocate(wider.capacity * sizeof *wider.ring);
	if (!wider.ring)
		return -WEFT_ENOMEM;
	for (size_t i = 0; i < answers->capacity; i++)
		if (answers->ring[i].sequence)
			*slot_of(&wider, answers->ring[i].sequence) = answers->ring[i];
	free(answers->ring);
	*answers = wider;
	return 0;
}

int weft__answers_keep(struct answers *answers, const struct answer *answer)
{
	void *packed = NULL;

	while (answer->sequence - answers->unanswered >= answers->capacity)
		if (widen(answers))
			return -WEFT_ENOMEM;
	if (answer->len_bytes) {
		packed = weft__state_allocate(answer->len_bytes);
		if (!packed)
			return -WEFT_ENOMEM;
		memcpy(packed, answer->packed, answer->len_bytes);
	}
	*slot_of(answers, answer->sequence) = (struct answer){answer->sequence, answer->revision, answer->changes,
							      answer->len_bytes, packed};
	answers->packed_bytes += answer->len_bytes;
	*answers->all_packed_bytes += answer->len_bytes;
	return 0;
}

void weft__answers_advance(struct answers *answers, uint64_t unanswered)
{
	if (unanswered <= answers->unanswered)
		return;
	for (size_t i = 0; i < answers->capacity && i < unanswered - answers->unanswered; i++) {
		struct answer *answer = slot_of(answers, answers->unanswered + i);

		if (answer->packed) {
			answers->packed_bytes -= answer->len_bytes;
			*answers->all_packed_bytes -= answer->len_bytes;
			free((void *)answer->packed);
		}
		*answer = (struct answer){0};
	}
	answers->unanswered = unanswered;
}

void weft__answers_close(struct answers *answers)
{
	for (size_t i = 0; answers->packed_bytes && i < answers->capacity; i++)
		free((void *)answers->ring[i].packed);
	*answers->all_packed_bytes -= answers->packed_bytes;
	free(answers->ring);
}
