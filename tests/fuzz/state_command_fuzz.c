/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any commands, each behind a byte with its length; after an empty one a twin is made from a snapshot. It must say and become the same.
 */
#include "commands.h"
#include "fuzz.h"
#include "state/plain_put.h"

#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>

static void renew_twin(struct subject *s)
{
	struct image image = image_of(s->state);

	WEFT_ASSERT(!s->twin || image_shows(image, s->twin));
	weft__state_close(&s->twin);
	WEFT_ASSERT(!image_load(image, 100, &s->twin));
	free(image.data);
}

static void compare_decoders(const uint8_t *data, size_t len_bytes)
{
	struct plain_put room;
	const Pb__Command *ours = weft__plain_put_unpack(data, len_bytes, &room);
	uint8_t packed[2][UINT8_MAX] = {{0}};
	Pb__Command *theirs;

	if (!ours)
		return;
	theirs = pb__command__unpack(NULL, len_bytes, data);
	WEFT_ASSERT(theirs && pb__command__pack(ours, packed[0]) == pb__command__pack(theirs, packed[1]));
	WEFT_ASSERT(!memcmp(packed[0], packed[1], sizeof *packed));
	pb__command__free_unpacked(theirs, NULL);
}

static void apply_bytes(struct subject *s, const uint8_t *data, size_t len_bytes)
{
	size_t entry_bytes = sizeof(struct command_head) + len_bytes;
	uint8_t *entry = calloc(1, entry_bytes);
	struct state_result result, echo;
	int rc;

	memcpy(entry + sizeof(struct command_head), data, len_bytes);
	compare_decoders(data, len_bytes);
	rc = weft__state_apply(s->state, 1, entry, entry_bytes, 0, &result);
	WEFT_ASSERT(!rc || rc == -WEFT_EVERSION);
	if (!rc && s->twin) {
		weft_set_error(WEFT_EIO, "a sentence that is left over must not get into a result");
		WEFT_ASSERT(!weft__state_apply(s->twin, 1, entry, entry_bytes, SECOND_NS, &echo));
		WEFT_ASSERT(echo.len_bytes == result.len_bytes && !memcmp(echo.data, result.data, echo.len_bytes));
	}
	free(entry);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct subject s = subject_open(false);

	for (size_t at = 0; at < len_bytes && data[at] < len_bytes - at; at += 1 + data[at]) {
		if (data[at])
			apply_bytes(&s, data + at + 1, data[at]);
		else if (!s.twin)
			renew_twin(&s);
	}
	renew_twin(&s);
	subject_close(&s);
	return 0;
}
