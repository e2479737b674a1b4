/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/name.h"

#include <endian.h>
#include <weft/errors.h>

#define DEFAULT_NAMESPACE "default/"

static size_t span(const char *text)
{
	static const bool allowed[256] = {['a' ... 'z'] = true, ['A' ... 'Z'] = true, ['0' ... '9'] = true,
					  ['.'] = true,         ['_'] = true,         ['-'] = true};
	size_t len_bytes = 0;

	while (allowed[(unsigned char)text[len_bytes]])
		len_bytes++;
	return len_bytes;
}

static bool part_fits(size_t len_bytes)
{
	return len_bytes && len_bytes <= NAME_PART_MAX;
}

static void fill(struct name *name, bool has_namespace, struct key text)
{
	size_t at = has_namespace ? 2 : 2 + strlen(DEFAULT_NAMESPACE);

	memcpy(name->roster, "rn" DEFAULT_NAMESPACE, sizeof "rn" DEFAULT_NAMESPACE);
	memcpy(name->record, "ri" DEFAULT_NAMESPACE, sizeof "ri" DEFAULT_NAMESPACE);
	key_copy(name->roster + at, text);
	key_copy(name->record + at, text);
	at += text.len_bytes;
	name->roster[at] = '\0';
	name->record[at] = ' ';
	name->len_bytes = at - 2;
}

int weft__name_parse(struct name *name, const char *text)
{
	size_t first = span(text);
	bool has_namespace = text[first] == '/';
	const char *last = has_namespace ? text + first + 1 : text;
	size_t second = has_namespace ? span(last) : first;

	if (!part_fits(first) || !part_fits(second) || last[second]) {
		weft_set_error(
			WEFT_EINVAL,
			"\"%.140s\" is not a valid name: write NAME or NAMESPACE/NAME, each 1 to %u of [A-Za-z0-9._-]",
			text, NAME_PART_MAX);
		return -WEFT_EINVAL;
	}
	fill(name, has_namespace, (struct key){text, (size_t)(last - text) + second});
	return 0;
}

int weft__name_parse_scope(struct name *name, const char *text, struct key *prefix)
{
	size_t first;
	int rc;

	if (!text || !*text) {
		*prefix = RECORDS_PREFIX;
		return 0;
	}
	first = span(text);
	if (part_fits(first) && strcmp(text + first, "/") == 0) {
		fill(name, true, (struct key){text, first + 1});
		*prefix = (struct key){name->record, 2 + name->len_bytes};
		return 0;
	}
	rc = weft__name_parse(name, text);
	if (rc == 0)
		*prefix = (struct key){name->record, 2 + name->len_bytes + 1};
	return rc;
}

/* A letter for each four bits, the highest first. */
static uint64_t letters_of(uint32_t bits)
{
	uint64_t spread = bits;

	spread = (spread | spread << 16) & UINT64_C(0x0000ffff0000ffff);
	spread = (spread | spread << 8) & UINT64_C(0x00ff00ff00ff00ff);
	spread = (spread | spread << 4) & UINT64_C(0x0f0f0f0f0f0f0f0f);
	return htobe64(spread + 'a' * UINT64_C(0x0101010101010101));
}

struct key weft__name_record_key(struct name *name, uint64_t token)
{
	uint64_t letters[] = {letters_of((uint32_t)(token >> 32)), letters_of((uint32_t)token)};
	size_t at = 2 + name->len_bytes + 1;

	memcpy(name->record + at, letters, NAME_TOKEN_BYTES);
	return (struct key){name->record, at + NAME_TOKEN_BYTES};
}
