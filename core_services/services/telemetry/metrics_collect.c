/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the counter memory of this host's processes, and reads it. Each record is copied first, and only the copy is parsed.
 */
#include "telemetry/metrics.h"

#include <errno.h>
#include <signal.h>
#include <sys/shm.h>
#include <unistd.h>
#include <weft/opts.h>

#define TEXTS_MAX (2 + 2 * WEFT_METRIC_LABELS_MAX)

struct record_reader {
	struct weft_metrics *metrics;
	const struct weft_metrics_query *query;
	char program[sizeof((struct weft__metrics_header *)0)->program + 1], pid[12];
	/* The current record. */
	const char *texts[TEXTS_MAX];
	unsigned int text_count;
	uint64_t copy[WEFT__METRICS_UNIT / sizeof(uint64_t) * WEFT__METRICS_UNITS_MAX];
};

/* ---- records ---- */

static void set_value(struct weft_series *series, uint64_t raw)
{
	double value = series->type == WEFT_METRIC_GAUGE ? (double)(int64_t)raw : (double)raw;

	series->value = series->min = series->max = value / metrics_scale(series->name);
	series->count = 1;
}

static void set_histogram(struct weft_series *series, const struct weft__histogram_values *histogram)
{
	double scale = metrics_scale(series->name);

	for (unsigned int i = 0; i < WEFT__BUCKETS; i++)
		series->count += histogram->buckets[i];
	series->value = (double)histogram->sum / scale;
	series->max = (double)histogram->max / scale;
	/* The first sample may have come between the copies of its bounds and of its bucket. */
	series->min = ~histogram->inverted_min < histogram->max ? (double)~histogram->inverted_min / scale
								: series->max;
}

static int add_application(const struct record_reader *reader, const struct weft__metrics_record *record)
{
	const struct weft__histogram_values *histogram = (const void *)record->values;
	bool is_histogram = record->type == WEFT_METRIC_HISTOGRAM;
	struct weft_label labels[SERIES_LABELS_MAX];
	struct weft_series series = {.type = record->type, .labels = labels};

	if (reader->text_count < 2 || reader->text_count % 2 ||
	    record->value_count != (is_histogram ? sizeof *histogram / sizeof(uint64_t) : 1))
		return -WEFT_EPROTO;
	series.name = reader->texts[0];
	series.help = reader->texts[1];
	for (unsigned int i = 2; i < reader->text_count; i += 2)
		labels[series.label_count++] = (struct weft_label){reader->texts[i], reader->texts[i + 1]};
	if (strncmp(series.name, "weft_", 5) != 0) {
		labels[series.label_count++] = (struct weft_label){"program", reader->program};
		labels[series.label_count++] = (struct weft_label){"pid", reader->pid};
	}
	if (is_histogram)
		set_histogram(&series, histogram);
	else
		set_value(&series, record->values[0]);
	return weft__metrics_add(reader->metrics, &series, is_histogram ? histogram->buckets : NULL, reader->query);
}

/* A newer version may have more groups and rows, and an older one fewer. */
static int add_group(const struct record_reader *reader, const struct weft__metrics_record *record)
{
	struct weft_label labels[SERIES_LABELS_MAX] = {{"reason", ""}};
	struct weft_series series = {.labels = labels, .label_count = 1};
	const uint64_t *value = record->values, *end = value + record->value_count;
	char names[128], *rest = names;
	int rc = 0;

	if (record->group >= WEFT__GROUP_COUNT)
		return 0;
	snprintf(names, sizeof names, "%s", weft__metric_labels[record->group]);
	for (unsigned int i = 0; rest; i++) {
		if (i == reader->text_count)
			return -WEFT_EPROTO;
		labels[series.label_count++] = (struct weft_label){strsep(&rest, ","), reader->texts[i]};
	}
	for (const struct weft__metric_row *row = weft__metric_rows; rc == 0 && row->name && value < end; row++) {
		if (row->group != record->group)
			continue;
		series.name = row->name;
		series.help = row->help;
		series.type = weft__has_suffix(row->name, "_total") ? WEFT_METRIC_COUNTER : WEFT_METRIC_GAUGE;
		labels[0].value = row->reason;
		set_value(&series, *value++);
		rc = weft__metrics_add(reader->metrics, &series, NULL, reader->query);
	}
	return rc;
}

static int add_record(struct record_reader *reader, size_t size_bytes)
{
	const struct weft__metrics_record *record = (const void *)reader->copy;
	const char *text, *end;

	if (sizeof *record + record->value_count * sizeof(uint64_t) + record->text_bytes > size_bytes)
		return -WEFT_EPROTO;
	text = (const char *)&record->values[record->value_count];
	end = text + record->text_bytes;
	if (text == end || end[-1])
		return -WEFT_EPROTO;
	for (reader->text_count = 0; text < end; text += strlen(text) + 1) {
		if (reader->text_count == TEXTS_MAX)
			return -WEFT_EPROTO;
		reader->texts[reader->text_count++] = text;
	}
	return record->group == WEFT__GROUP_APPLICATION ? add_application(reader, record) : add_group(reader, record);
}

/* False: it is closed, or was closed meanwhile. Word by word, so that no value is torn. */
static bool copy_record(uint64_t *copy, const struct weft__metrics_record *record, size_t size_bytes)
{
	/* pairs with the release in open_record */
	uint32_t sequence = atomic_load_explicit(&record->sequence, memory_order_acquire);

	if (sequence % 2 == 0)
		return false;
	/* Acquire in place of a fence, which ThreadSanitizer lacks; pairs with the increment in close_record */
	for (size_t i = 0; i < size_bytes / sizeof *copy; i++)
		copy[i] = __atomic_load_n((const uint64_t *)(const void *)record + i, __ATOMIC_ACQUIRE);
	return atomic_load_explicit(&record->sequence, memory_order_relaxed) == sequence;
}

int weft__metrics_read_memory(struct weft_metrics *metrics, const void *memory, size_t size_bytes, int pid,
			      const struct weft_metrics_query *query, uint64_t *skipped)
{
	const struct weft__metrics_header *header = memory;
	struct record_reader reader = {.metrics = metrics, .query = query};
	/* pairs with the release in allocate */
	size_t used_bytes = atomic_load_explicit(&header->used_bytes, memory_order_acquire), at = sizeof *header;

	memcpy(reader.program, header->program, sizeof header->program);
	snprintf(reader.pid, sizeof reader.pid, "%d", pid);
	while (at + WEFT__METRICS_UNIT <= used_bytes && used_bytes <= size_bytes) {
		const struct weft__metrics_record *record = (const void *)((const char *)memory + at);
		size_t record_bytes = (size_t)__atomic_load_n(&record->units, __ATOMIC_RELAXED) * WEFT__METRICS_UNIT;
		int rc;

		if (!record_bytes || record_bytes > used_bytes - at)
			break;
		rc = copy_record(reader.copy, record, record_bytes) ? add_record(&reader, record_bytes) : 0;
		if (rc == -WEFT_EPROTO || rc == -WEFT_EEXIST)
			++*skipped;
		else if (rc < 0)
			return rc;
		at += record_bytes;
	}
	*skipped += at != used_bytes;
	return 0;
}

/* ---- segments ---- */

struct metrics_segment {
	const struct weft__metrics_header *header;
	size_t size_bytes;
	int pid; /* 0: in another PID namespace */
	bool is_daemon;
};

/* Attaches the segment at an index of the kernel's table, if it is a live process's counter memory. only_pid 0: any. */
static bool attach(int index, uint64_t netns, int only_pid, struct metrics_segment *out)
{
	const struct weft__metrics_header *header;
	struct shmid_ds status;
	int id = shmctl(index, SHM_STAT, &status);

	if (id < 0 || !(status.shm_perm.mode & SHM_DEST) || status.shm_segsz % 4096 != weft__metrics_size_tag(netns) ||
	    status.shm_segsz < sizeof *header || status.shm_segsz > WEFT__METRICS_MAX_BYTES ||
	    (only_pid && status.shm_cpid != only_pid))
		return false;
	if (status.shm_cpid > 0 && kill(status.shm_cpid, 0) < 0 && errno == ESRCH) /* another reader keeps it */
		return false;
	header = shmat(id, NULL, SHM_RDONLY);
	if ((intptr_t)header == -1)
		return false;
	/* The size is asked again, because the id may have been reused before we attached it. */
	if (shmctl(id, IPC_STAT, &status) < 0 || status.shm_segsz < sizeof *header ||
	    header->magic != WEFT__METRICS_MAGIC || header->netns != netns) {
		shmdt(header);
		return false;
	}
	*out = (struct metrics_segment){header, status.shm_segsz, status.shm_cpid,
					atomic_load_explicit(&header->is_daemon, memory_order_relaxed)};
	return true;
}

/* The daemon that comes first in the kernel's table reports the host's applications. Skips *first_index over foreign segments. */
static bool reports_applications(int *first_index, int last_index, uint64_t netns)
{
	struct metrics_segment segment;

	for (int i = 0; i <= last_index; i++) {
		if (!attach(i, netns, 0, &segment)) {
			*first_index += i == *first_index;
			continue;
		}
		shmdt(segment.header);
		if (segment.is_daemon)
			return segment.pid == getpid();
	}
	return true;
}

int weft_metrics_collect(struct weft_metrics *metrics, enum weft_metrics_scope scope,
			 const struct weft_metrics_query *query)
{
	struct weft_series series = {.name = "weft_metrics_skipped_records", .type = WEFT_METRIC_GAUGE};
	uint64_t netns = weft__metrics_netns(), skipped = 0;
	struct weft_metrics_query full;
	struct metrics_segment segment;
	struct shm_info info;
	int first_index = 0, last_index, own = getpid(), rc = WEFT_OPTS_TAKE(weft_metrics_query, &full, query);

	if (rc < 0)
		return rc;
	if ((unsigned int)scope > WEFT_METRICS_MEMBER || (full.host && strlen(full.host) > WEFT_METRIC_TEXT_MAX))
		return weft_set_error(WEFT_EINVAL, "metrics: the scope is unknown, or the host's name is too long");
	last_index = shmctl(0, SHM_INFO, (struct shmid_ds *)(void *)&info);
	if (last_index < 0)
		return weft_set_error(WEFT_ENOSYS, "metrics need System V shared memory: shmctl: %m");
	if (scope == WEFT_METRICS_MEMBER && !reports_applications(&first_index, last_index, netns))
		scope = WEFT_METRICS_PROCESS;
	for (int i = first_index; rc == 0 && i <= last_index; i++) {
		if (!attach(i, netns, scope == WEFT_METRICS_PROCESS ? own : 0, &segment))
			continue;
		if (scope != WEFT_METRICS_MEMBER || !segment.is_daemon || segment.pid == own)
			rc = weft__metrics_read_memory(metrics, segment.header, segment.size_bytes, segment.pid, &full,
						       &skipped);
		shmdt(segment.header);
	}
	set_value(&series, skipped);
	return rc < 0 ? rc : weft__metrics_add(metrics, &series, NULL, &full);
}
