/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/clock.h"

#include <sys/param.h>
#include <sys/stat.h>
#include <time.h>
#include <weft/hash.h>

#define STEP_MIN_NS INT64_C(10000000)        /* slewing moves both clocks alike, so any more is a step */
#define LASTING_NS (3600 * REPLAY_SECOND_NS) /* an epoch that is recorded for so long keeps its times */
#define TRUSTED_NS (600 * REPLAY_SECOND_NS)  /* after this, the wall clock may expire what an earlier boot wrote */

static uint64_t uptime_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return (uint64_t)now.tv_sec * REPLAY_SECOND_NS + (uint64_t)now.tv_nsec;
}

/* A time namespace has an uptime of its own. Without /proc, each start counts as a boot. */
static uint64_t read_boot(void)
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
	struct stat namespace = {0};
	char text[64];
	bool is_read = file && fgets(text, sizeof text, file);

	if (file)
		fclose(file);
	(void)stat("/proc/self/ns/time", &namespace);
	return ((is_read ? weft_hash_string(text) : weft__replay_wall_ns()) + 2 * namespace.st_ino) | 1;
}

void weft__recorder_clock_init(struct recorder_clock *clock)
{
	*clock = (struct recorder_clock){.epoch.boot = read_boot()};
	weft__recorder_clock_update(clock);
	clock->started_ns = clock->since_ns = clock->uptime_ns;
}

int64_t weft__recorder_clock_update(struct recorder_clock *clock)
{
	uint64_t before_ns, wall_ns;
	int64_t step_ns;

	do { /* a pause between the readings would look like a step */
		before_ns = uptime_ns();
		wall_ns = weft__replay_wall_ns();
		clock->uptime_ns = uptime_ns();
	} while (clock->uptime_ns - before_ns > STEP_MIN_NS / 100);
	step_ns = (int64_t)(wall_ns - before_ns - clock->epoch.offset_ns);
	if (step_ns > -STEP_MIN_NS && step_ns < STEP_MIN_NS)
		return 0;
	clock->epoch.offset_ns = wall_ns - before_ns;
	clock->since_ns = clock->uptime_ns;
	return step_ns;
}

static bool is_same(struct replay_epoch a, struct replay_epoch b)
{
	return a.boot == b.boot && a.offset_ns - b.offset_ns + STEP_MIN_NS < 2 * STEP_MIN_NS;
}

/* A short epoch takes its times from the next lasting one of its boot, or else from the last. */
void weft__recorder_clock_correct(const struct recorder_clock *clock, struct recording *log)
{
	struct replay_epoch reference = clock->epoch;

	for (size_t end = log->count, first; end > 0; end = first) {
		const struct recording_segment *last = &log->segments[end - 1];

		for (first = end - 1; first > 0 && is_same(log->segments[first - 1].epoch, last->epoch);)
			first--;
		if (!last->epoch.boot)
			continue;
		if (last->epoch.boot != reference.boot || last->last_ns >= log->segments[first].first_ns + LASTING_NS)
			reference = last->epoch;
		for (size_t i = first; i < end; i++)
			log->segments[i].correction_ns = is_same(reference, last->epoch)
								 ? 0
								 : reference.offset_ns - last->epoch.offset_ns;
	}
}

static bool is_expired(const struct recorder_clock *clock, const struct recording_segment *segment, uint64_t max_age_ns)
{
	uint64_t now_ns = recorder_clock_now(clock), last_ns = segment->last_ns + segment->correction_ns;

	if (segment->epoch.boot == clock->epoch.boot)
		return clock->uptime_ns - MIN(segment->last_ns - segment->epoch.offset_ns, clock->uptime_ns) >
		       max_age_ns;
	if (segment->copied_ns) /* its times are by another host's clock, which may be wrong */
		return clock->uptime_ns - segment->copied_ns > max_age_ns;
	if (clock->uptime_ns - clock->started_ns > max_age_ns)
		return true;
	return clock->uptime_ns - clock->since_ns > TRUSTED_NS && now_ns - MIN(last_ns, now_ns) > max_age_ns;
}

uint64_t weft__recorder_clock_expired(const struct recorder_clock *clock, const struct recording *log,
				      uint64_t max_age_ns)
{
	uint64_t before = 0;

	if (log->unchecked_end)
		return 0;
	for (size_t i = 0; max_age_ns && i < log->count && is_expired(clock, &log->segments[i], max_age_ns); i++)
		before = log->segments[i].end;
	return before;
}
