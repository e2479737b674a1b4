/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application metrics. A handle is the address of its record's values.
 */
#include "stats/metrics_memory.h"

#include <inttypes.h>
#include <weft/assert.h>
#include <weft/list.h>
#include <weft/opts.h>

void weft_metric_opts_init(struct weft_metric_opts *opts, size_t size)
{
	const struct weft_metric_opts defaults = {.type = WEFT_METRIC_COUNTER};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

/* One of weft's own takes its type and help text from the table. */
static int check_own(struct weft_metric_opts *opts, struct weft__record_spec *spec)
{
	static const struct weft__metric_row rows[] = WEFT__METRIC_ROWS;

	for (const struct weft__metric_row *row = rows; row->name; row++) {
		if (row->group < WEFT__GROUP_RAFT || strcmp(row->name, opts->name) != 0)
			continue;
		opts->type = weft__has_suffix(row->name, "_total") ? WEFT_METRIC_COUNTER : WEFT_METRIC_GAUGE;
		opts->help = "";
		spec->marks_daemon = row->group == WEFT__GROUP_DAEMON;
		return 0;
	}
	return weft_set_error(WEFT_EINVAL, "metric \"%s\": the prefix weft_ is reserved; use your program's name",
			      opts->name);
}

static int check_name(struct weft_metric_opts *opts, struct weft__record_spec *spec)
{
	if (!opts->name)
		return weft_set_error(WEFT_EINVAL, "a metric needs a name");
	if (strncmp(opts->name, "weft_", 5) == 0)
		return check_own(opts, spec);
	if (opts->type < WEFT_METRIC_COUNTER || opts->type > WEFT_METRIC_HISTOGRAM)
		return weft_set_error(WEFT_EINVAL, "metric \"%s\": type %d is not a weft_metric_type", opts->name,
				      (int)opts->type);
	if (!weft__is_metric_name(opts->name, opts->type == WEFT_METRIC_COUNTER))
		return weft_set_error(WEFT_EINVAL,
				      "metric \"%.130s\": a name is up to %d of a-z, 0-9 and _; a counter's ends in "
				      "_total and no other does; none ends in _bucket, _count or _sum",
				      opts->name, WEFT_METRIC_NAME_MAX);
	if (!opts->help || !*opts->help || strlen(opts->help) > WEFT_METRIC_TEXT_MAX)
		return weft_set_error(WEFT_EINVAL, "metric \"%s\" needs a help text of 1 to %d bytes", opts->name,
				      WEFT_METRIC_TEXT_MAX);
	spec->is_limited = true;
	return 0;
}

static int check_label(const struct weft_metric_opts *opts, unsigned int index)
{
	const struct weft_label *label = &opts->labels[index];

	if (!label->name || !weft__is_label_name(label->name) || strcmp(label->name, "host") == 0 ||
	    strcmp(label->name, "program") == 0 || strcmp(label->name, "pid") == 0)
		return weft_set_error(WEFT_EINVAL,
				      "metric \"%s\", label \"%.130s\": a name is up to %d of a-z, 0-9 and _, and not "
				      "host, program, pid, le or quantile",
				      opts->name, label->name ?: "", WEFT_METRIC_NAME_MAX);
	if (!label->value || strlen(label->value) > WEFT_METRIC_TEXT_MAX)
		return weft_set_error(WEFT_EINVAL, "metric \"%s\": label \"%s\" needs a value of at most %d bytes",
				      opts->name, label->name, WEFT_METRIC_TEXT_MAX);
	for (unsigned int i = 0; i < index; i++)
		if (strcmp(opts->labels[i].name, label->name) == 0)
			return weft_set_error(WEFT_EINVAL, "metric \"%s\" has label \"%s\" twice", opts->name,
					      label->name);
	return 0;
}

int weft_metric_open(const struct weft_metric_opts *opts, struct weft_metric **out)
{
	const char *texts[2 + 2 * WEFT_METRIC_LABELS_MAX + 1] = {0};
	struct weft__record_spec spec = {.texts = texts};
	struct weft_metric_opts full;
	void *values;
	int rc = WEFT_OPTS_TAKE(weft_metric_opts, &full, opts);

	if (rc < 0 || (rc = check_name(&full, &spec)) < 0)
		return rc;
	if (full.label_count > WEFT_METRIC_LABELS_MAX || (full.label_count && !full.labels))
		return weft_set_error(WEFT_EINVAL, "metric \"%s\": labels must point to label_count labels, at most %d",
				      full.name, WEFT_METRIC_LABELS_MAX);
	texts[0] = full.name;
	texts[1] = full.help;
	for (unsigned int i = 0; i < full.label_count; i++) {
		if ((rc = check_label(&full, i)) < 0)
			return rc;
		texts[2 + 2 * i] = full.labels[i].name;
		texts[3 + 2 * i] = full.labels[i].value;
	}
	if ((rc = weft__metrics_start()) < 0)
		return rc;
	spec.type = full.type;
	spec.values_bytes = full.type == WEFT_METRIC_HISTOGRAM ? sizeof(struct weft__histogram_values)
							       : sizeof(uint64_t);
	values = weft__record_open(&spec);
	if (!values)
		return weft_set_error(
			WEFT_EQUOTA,
			"metric \"%s\": this process is at its limit of %" PRIu64 " series, or of 1 KiB "
			"for each (a histogram takes 8 KiB); close some, use fewer label values, or raise "
			"WEFT_METRICS_MAX",
			full.name, weft__metrics_limit());
	*out = values;
	return 0;
}

void weft_metric_close(struct weft_metric **metric)
{
	weft__metrics_close(*metric);
	*metric = NULL;
}

/* Relaxed: readers need whole values, and no order between them. */
static inline void store(uint64_t *value, uint64_t to)
{
	__atomic_store_n(value, to, __ATOMIC_RELAXED);
}

void weft_metric_record(struct weft_metric *metric, uint64_t value)
{
	struct weft__histogram_values *histogram = (struct weft__histogram_values *)(void *)metric;
	uint64_t *bucket = &histogram->buckets[weft__bucket_of(value)];

	/* On another type it would overwrite other records. */
	WEFT_ASSERT(WEFT_CONTAINER_OF((void *)metric, struct weft__metrics_record, values)->value_count != 1);
	if (value > histogram->max)
		store(&histogram->max, value);
	if (~value > histogram->inverted_min)
		store(&histogram->inverted_min, ~value);
	store(&histogram->sum, histogram->sum + value);
	store(bucket, *bucket + 1);
}
