/* SPDX-License-Identifier: Apache-2.0 */
#include "events/clock.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>

#define STEP_MIN_NS (1000 * EVENTS_MS)
#define LASTING_NS (3600000 * EVENTS_MS) /* a clock that has not stepped for so long keeps its events' times */
#define BACK_STEP_SHARE 24

#define SIGNATURE "WFTCLCK\1" /* the last byte is the version */

struct origin_file {
	char signature[8];
	struct event_clock_origin origin;
	uint64_t checksum;
};

/* The events in (after, end] whose times were their positions plus offset_ns move by step_ns. */
struct clock_step {
	uint64_t after, end, offset_ns, step_ns;
};

static uint64_t magnitude(uint64_t difference)
{
	return MIN(difference, -difference);
}

/* An emitter may give a time of its own, and an event that was written after the step has its correction already. */
static void correct(struct event_store *store, const struct clock_step *step)
{
	uint64_t tolerance_ns = MIN(magnitude(step->step_ns) / 2, LASTING_NS);

	for (int i = 0; i < EVENT_CLASSES; i++) {
		struct event_iterator at = weft__event_ring_seek(&store->rings[i], step->after);

		for (; at.record && at.record->position <= step->end; weft__event_ring_advance(&at)) {
			struct event_record *record = (struct event_record *)at.record;

			if (magnitude(record->time_ns - record->position - step->offset_ns) < tolerance_ns &&
			    record->time_ns + step->step_ns <= INT64_MAX)
				record->time_ns += step->step_ns;
		}
	}
}

static uint64_t field_of(const struct event_record *record, const char *key)
{
	const char *at = strstr(event_record_view(record).data, key);

	return at ? (uint64_t)strtoll(at + strlen(key), NULL, 10) : 0;
}

/* Ties the origin to this boot. A time namespace has an uptime of its own. 0: the boot is unknown. */
static uint64_t checksum(const struct event_clock_origin *origin)
{
	int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	struct stat namespace = {0};
	char boot[64] = "";

	if (fd < 0)
		return 0;
	(void)!read(fd, boot, sizeof boot - 1);
	close(fd);
	(void)stat("/proc/self/ns/time", &namespace);
	return weft_siphash((const uint64_t[2]){weft_hash_string(boot), namespace.st_ino}, origin, sizeof *origin);
}

static int open_origin(const char *dir, int flags)
{
	char path[PATH_MAX];

	if (!dir || snprintf(path, sizeof path, "%s/clock", dir) >= (int)sizeof path)
		return -1;
	return open(path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
}

bool weft__event_clock_load(const char *dir, struct event_clock_origin *out)
{
	int fd = open_origin(dir, O_RDONLY);
	struct origin_file file;
	bool is_valid = fd >= 0 && read(fd, &file, sizeof file) == sizeof file &&
			memcmp(file.signature, SIGNATURE, sizeof file.signature) == 0 && file.checksum &&
			file.checksum == checksum(&file.origin);

	if (fd >= 0)
		close(fd);
	if (is_valid)
		*out = file.origin;
	return is_valid;
}

/* Without the file, the next start counts as a boot. The events' own files report a disk that fails. */
void weft__event_clock_save(const char *dir, const struct event_clock_origin *origin)
{
	struct origin_file file = {.origin = *origin, .checksum = checksum(origin)};
	int fd = open_origin(dir, O_WRONLY | O_CREAT | O_TRUNC);

	if (fd < 0)
		return;
	memcpy(file.signature, SIGNATURE, sizeof file.signature);
	(void)!write(fd, &file, sizeof file);
	close(fd);
}

/*
 * Whether this boot began with the clock that an earlier boot had before it stepped; first_offset_ns is from before those steps.
 * After a step ahead, the stored times then lie in the future. After a step back, the host could also have been down for as long as
 * the step, so the times must match closely.
 */
static bool is_step_undone(const struct event_clock *earlier, uint64_t first_offset_ns,
			   const struct event_clock_origin *origin)
{
	int64_t step_ns = (int64_t)(earlier->offset_ns - first_offset_ns);
	int64_t since_step_ns = (int64_t)(origin->start + origin->offset_ns - earlier->stepped - first_offset_ns);
	int64_t limit_ns = step_ns > 0 ? step_ns / 2 : (int64_t)MIN(-(uint64_t)step_ns / BACK_STEP_SHARE, LASTING_NS);

	return step_ns && since_step_ns < limit_ns && origin->offset_ns - first_offset_ns + STEP_MIN_NS < LASTING_NS;
}

void weft__event_clock_init(struct event_clock *clock, struct event_store *store,
			    const struct event_clock_origin *origin)
{
	struct event_iterator at = weft__event_ring_seek(&store->rings[EVENT_CLASS_WEFT], 0);
	uint64_t first_offset_ns = 0;

	*clock = (struct event_clock){0};
	for (; at.record; weft__event_ring_advance(&at)) {
		struct clock_step step;

		if (strcmp(at.record->text, EVENT_CLOCK_STEPPED) != 0)
			continue;
		step = (struct clock_step){field_of(at.record, "\"after\":"), at.record->position - 1,
					   field_of(at.record, "\"offset_ns\":"), field_of(at.record, "\"step_ns\":")};
		correct(store, &step);
		if (step.after != clock->unsettled)
			first_offset_ns = step.offset_ns;
		*clock = (struct event_clock){step.offset_ns + step.step_ns, at.record->position, step.after};
	}
	if (clock->stepped > origin->start)
		return;
	if (is_step_undone(clock, first_offset_ns, origin))
		clock->stepped = origin->start; /* the next update sees the opposite step */
	else
		*clock = (struct event_clock){origin->offset_ns, origin->start, origin->start};
}

uint64_t weft__event_clock_newest(const struct event_store *store)
{
	uint64_t newest = 0;

	for (int i = 0; i < EVENT_CLASSES; i++)
		newest = MAX(newest, store->rings[i].last);
	return newest;
}

bool weft__event_clock_update(struct event_clock *clock, struct event_store *store, uint64_t now, uint64_t wall_ns,
			      char data[EVENT_CLOCK_DATA_BYTES])
{
	struct clock_step step = {clock->unsettled, store->last, clock->offset_ns, wall_ns - now - clock->offset_ns};

	if (magnitude(step.step_ns) < STEP_MIN_NS)
		return false;
	if (weft__event_clock_newest(store) >= clock->stepped + LASTING_NS) /* the step may lie long before now */
		step.after = store->last;
	correct(store, &step);
	*clock = (struct event_clock){wall_ns - now, now, step.after};
	snprintf(data, EVENT_CLOCK_DATA_BYTES,
		 "{\"step_ns\":%" PRId64 ",\"after\":%" PRId64 ",\"offset_ns\":%" PRId64 "}", (int64_t)step.step_ns,
		 (int64_t)step.after, (int64_t)step.offset_ns);
	return true;
}
