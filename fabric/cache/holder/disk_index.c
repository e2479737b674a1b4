/* SPDX-License-Identifier: Apache-2.0 */
#include "holder/disk_index.h"

#include <inttypes.h>
#include <stdlib.h>

#define HEADING "weft cache index "
#define END "end\n"
#define FLAGS_AT WEFT_BLOB_ID_TEXT_BYTES
#define UID_AT (FLAGS_AT + 5)

static char *format_entry(const struct disk_entry *entry, char line[DISK_LINE_BYTES])
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], key[18] = "", time[40] = "";

	if (entry->is_kept && entry->key)
		snprintf(key, sizeof key, " %016" PRIx64, entry->key);
	if (entry->put_ns)
		snprintf(time, sizeof time, " @%016" PRIx64 ":%" PRIu64, entry->put_boot, entry->put_ns);
	snprintf(line, DISK_LINE_BYTES, "%s %c%c%c%c %u%s%s\n", weft_blob_id_format(&entry->id, id),
		 entry->is_shared ? 's' : '-', entry->is_pinned ? 'p' : '-',
		 !entry->is_kept                    ? '-'
		 : entry->is_for_host && entry->key ? 'h'
						    : 'c',
		 entry->is_part ? 'd' : '-', entry->uid, key, time);
	return line;
}

/* Accepts only what format_entry writes. */
static bool parse_entry(const char *line, struct disk_entry *entry)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], again[DISK_LINE_BYTES], *rest;

	if (strlen(line) <= UID_AT)
		return false;
	*entry = (struct disk_entry){.uid = (uint32_t)strtoul(line + UID_AT, &rest, 10),
				     .is_shared = line[FLAGS_AT] == 's',
				     .is_pinned = line[FLAGS_AT + 1] == 'p',
				     .is_kept = line[FLAGS_AT + 2] != '-',
				     .is_for_host = line[FLAGS_AT + 2] == 'h',
				     .is_part = line[FLAGS_AT + 3] == 'd'};
	entry->key = strtoull(rest, &rest, 16);
	if (strncmp(rest, " @", 2) == 0) {
		entry->put_boot = strtoull(rest + 2, &rest, 16);
		entry->put_ns = strtoull(rest + (*rest == ':'), NULL, 10);
	}
	memcpy(id, line, sizeof id - 1);
	id[sizeof id - 1] = '\0';
	return weft_blob_id_parse(id, &entry->id) == 0 && strcmp(format_entry(entry, again), line) == 0;
}

static int read_entries(FILE *file, struct disk_entry **entries, size_t *count)
{
	char line[DISK_LINE_BYTES];

	for (size_t capacity = 0; fgets(line, sizeof line, file); ++*count) {
		if (strcmp(line, END) == 0 && fgetc(file) == EOF)
			return 0;
		if (*count == capacity) {
			struct disk_entry *more = reallocarray(*entries, capacity = 2 * capacity + 64, sizeof *more);

			if (!more)
				return weft_set_error(WEFT_ENOMEM, "no memory to read it");
			*entries = more;
		}
		if (!parse_entry(line, &(*entries)[*count]))
			return weft_set_error(WEFT_EPROTO, "line %zu is malformed", *count + 2);
	}
	return weft_set_error(WEFT_EPROTO, "it is truncated");
}

/* The lowest version that suffices is written, so that more programs can read the directory. */
static const char *heading_for(const struct disk_entry *entries, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (entries[i].put_ns)
			return HEADING "3\n";
	for (size_t i = 0; i < count; i++)
		if (entries[i].is_kept && entries[i].key)
			return HEADING "2\n";
	return HEADING "1\n";
}

int weft__disk_index_read(FILE *file, struct disk_entry **entries, size_t *count)
{
	struct disk_entry *found = NULL;
	size_t found_count = 0;
	char line[DISK_LINE_BYTES];
	int rc;

	if (!fgets(line, sizeof line, file) || strncmp(line, HEADING, strlen(HEADING)) != 0)
		return weft_set_error(WEFT_EPROTO, "it is not an index of weft's cache");
	if (strcmp(line, HEADING "1\n") != 0 && strcmp(line, HEADING "2\n") != 0 && strcmp(line, HEADING "3\n") != 0)
		return weft_set_error(WEFT_EVERSION, "it has another format than version 1, 2 or 3");
	rc = read_entries(file, &found, &found_count);
	if (rc == 0 && strcmp(line, heading_for(found, found_count)) != 0)
		rc = weft_set_error(WEFT_EPROTO, "its lines do not fit its version");
	if (rc < 0) {
		free(found);
		return rc;
	}
	*entries = found;
	*count = found_count;
	return 0;
}

void weft__disk_index_write(FILE *file, const struct disk_entry *entries, size_t count)
{
	char line[DISK_LINE_BYTES];

	(void)fputs(heading_for(entries, count), file);
	for (size_t i = 0; i < count; i++)
		(void)fputs(format_entry(&entries[i], line), file);
	(void)fputs(END, file);
}
