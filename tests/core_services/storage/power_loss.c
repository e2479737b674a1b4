/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Images of a disk that has lost power, from a trace.
 */
#include "power_loss.h"
#include "disk_trace.h"
#include "seed.h"
#include "story.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/random.h>

#define STEPS_MAX 8192
#define SECTOR_BYTES 512

struct step {
	struct trace_event event;
	char *data;
	struct step *file; /* the step that has made the file */
	bool durable;
	/* Of one that makes a file. */
	const char *name; /* NULL: it has been removed */
	bool failed;
};

static struct step steps[STEPS_MAX], *end;
static struct weft_random dice;
static unsigned int chance; /* in eighths, that something lands which need not */

static bool lands(const struct step *step)
{
	return step->durable || weft_random_below(&dice, 8) < chance;
}

static struct step *find_file(const char *name)
{
	struct step *found = NULL;

	for (struct step *step = steps; step < end; step++)
		if (step->name && strcmp(step->name, name) == 0)
			found = step;
	MUST(found);
	return found;
}

static void take(struct step *now)
{
	enum trace_type type = now->event.type;

	if (type == TRACE_CREATE)
		now->name = now->event.name;
	if (type != TRACE_SYNC_DIRECTORY && type != TRACE_PROMISE) {
		now->file = find_file(now->event.name);
		MUST(!now->file->failed || (type != TRACE_WRITE && type != TRACE_SYNC));
		now->file->failed |= type == TRACE_FAILED;
		if (type == TRACE_RENAME || type == TRACE_UNLINK)
			now->file->name = type == TRACE_RENAME ? now->data : NULL;
	}
	for (struct step *step = steps; step < now; step++)
		if (step->event.type < TRACE_SYNC_DIRECTORY)
			step->durable |= type == TRACE_SYNC_DIRECTORY;
		else
			step->durable |= type == TRACE_SYNC && step->file == now->file;
}

static void land_write(int fd, const struct step *step)
{
	for (size_t at = 0, part; at < step->event.len_bytes; at += part) {
		uint64_t offset = step->event.number + at;

		part = MIN(step->event.len_bytes - at, step->durable ? SIZE_MAX : SECTOR_BYTES - offset % SECTOR_BYTES);
		if (lands(step))
			MUST(pwrite(fd, step->data + at, part, (off_t)offset) == (ssize_t)part);
	}
}

static void land_file(const char *dir, const struct step *file)
{
	const char *name = lands(file) ? file->event.name : NULL;
	char path[128];
	int fd;

	for (const struct step *step = file + 1; step < end; step++)
		if (step->file == file && step->event.type < TRACE_SYNC_DIRECTORY && lands(step))
			name = step->event.type == TRACE_RENAME ? step->data : NULL;
	if (!name)
		return;
	snprintf(path, sizeof path, "%s/%s", dir, name);
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
	MUST(fd >= 0);
	for (const struct step *step = file + 1; step < end; step++)
		if (step->file == file && step->event.type == TRACE_WRITE)
			land_write(fd, step);
		else if (step->file == file && step->event.type == TRACE_RESIZE && lands(step))
			MUST(ftruncate(fd, (off_t)step->event.number) == 0);
	close(fd);
}

static bool read_step(FILE *in)
{
	MUST(end < steps + STEPS_MAX);
	*end = (struct step){0};
	if (fread(&end->event, sizeof end->event, 1, in) != 1)
		return false;
	end->data = malloc(end->event.len_bytes + 1);
	MUST(end->data && fread(end->data, 1, end->event.len_bytes, in) == end->event.len_bytes);
	take(end++);
	return true;
}

unsigned int power_loss_everywhere(const char *trace, const char *path, unsigned int images_each,
				   void (*check)(const char *path, uint64_t promised))
{
	FILE *in = fopen(trace, "r");
	unsigned int count = 0;
	uint64_t promised = 0;

	MUST(in);
	weft_random_seed(&dice, nth_seed(1));
	for (end = steps; read_step(in);) {
		if (end[-1].event.type == TRACE_PROMISE)
			promised = end[-1].event.number;
		for (unsigned int i = 0; i < images_each; i++, count++) {
			chance = i ? 3 + (unsigned int)weft_random_below(&dice, 6) : 0;
			scratch_remove(path);
			MUST(mkdir(path, 0700) == 0);
			for (const struct step *step = steps; step < end; step++)
				if (step->event.type == TRACE_CREATE)
					land_file(path, step);
			check(path, promised);
		}
	}
	while (end > steps)
		free((--end)->data);
	fclose(in);
	return count;
}
