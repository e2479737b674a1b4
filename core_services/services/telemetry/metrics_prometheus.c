/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The Prometheus text format.
 */
#include "telemetry/metrics.h"

#include <locale.h>
#include <math.h>

/* Every histogram has the bounds 1, 2, 4 ... 2^40 (18 minutes in nanoseconds), or Prometheus could not add them up. */
#define BOUND_BITS_MAX 40

/* The format cannot escape control characters but newline, so they become visible text, which is safe in a terminal. */
static void put_escaped(FILE *stream, const char *text, bool is_quoted)
{
	for (const unsigned char *at = (const unsigned char *)text; *at; at++) {
		if (*at == '\n')
			fputs_unlocked("\\n", stream);
		else if (*at == '\\' || (*at == '"' && is_quoted))
			fprintf(stream, "\\%c", *at);
		else if (*at < ' ' || *at == 0x7f)
			fprintf(stream, "\\\\x%02x", *at);
		else if (*at == 0xc2 && at[1] < 0xa0)
			fprintf(stream, "\\\\x%02x", *++at);
		else
			putc_unlocked(*at, stream);
	}
}

static void put_value(FILE *stream, double value)
{
	if (fabs(value) < 1e18 && value == (double)(long long)value)
		fprintf(stream, "%lld", (long long)value);
	else
		fprintf(stream, "%.15g", value);
}

/* bound is NULL but for a bucket. */
static void put_sample(FILE *stream, const struct weft_series *series, const char *suffix, const char *bound,
		       double value)
{
	fputs_unlocked(series->name, stream);
	fputs_unlocked(suffix, stream);
	for (unsigned int i = 0; i < series->label_count; i++) {
		putc_unlocked(i ? ',' : '{', stream);
		fputs_unlocked(series->labels[i].name, stream);
		fputs_unlocked("=\"", stream);
		put_escaped(stream, series->labels[i].value, true);
		putc_unlocked('"', stream);
	}
	if (bound)
		fprintf(stream, "%cle=\"%s\"", series->label_count ? ',' : '{', bound);
	fputs_unlocked(series->label_count || bound ? "} " : " ", stream);
	put_value(stream, value);
	putc_unlocked('\n', stream);
}

static void put_histogram(FILE *stream, const struct weft_series *series)
{
	const uint64_t *buckets = metrics_entry_of(series)->buckets;
	double scale = metrics_scale(series->name);
	unsigned int next = 0;
	uint64_t count = 0;
	char bound[32];

	for (unsigned int bits = 0; bits <= BOUND_BITS_MAX; bits++) {
		while (next <= weft__bucket_of(UINT64_C(1) << bits))
			count += buckets[next++];
		snprintf(bound, sizeof bound, "%.15g", ldexp(1, (int)bits) / scale);
		put_sample(stream, series, "_bucket", bound, (double)count);
	}
	put_sample(stream, series, "_bucket", "+Inf", (double)series->count);
	put_sample(stream, series, "_sum", NULL, series->value);
	put_sample(stream, series, "_count", NULL, (double)series->count);
}

static void put_all(FILE *stream, struct weft_metrics *metrics)
{
	static const char *const types[] = {"", "counter", "gauge", "histogram"};
	const struct weft_series *series;
	const char *previous = "";

	for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++) {
		if (strcmp(series->name, previous) != 0) {
			fprintf(stream, "# HELP %s ", series->name);
			put_escaped(stream, series->help, false);
			fprintf(stream, "\n# TYPE %s %s\n", series->name, types[series->type]);
		}
		previous = series->name;
		if (series->type == WEFT_METRIC_HISTOGRAM)
			put_histogram(stream, series);
		else
			put_sample(stream, series, "", NULL, series->value);
	}
}

int weft_metrics_prometheus(struct weft_metrics *metrics, char **text, size_t *len_bytes)
{
	locale_t plain = newlocale(LC_ALL_MASK, "C", (locale_t)0); /* for the decimal point */
	char *buffer = NULL;
	size_t len = 0;
	FILE *stream = plain ? open_memstream(&buffer, &len) : NULL;
	int rc;

	if (stream) {
		locale_t before = uselocale(plain);

		put_all(stream, metrics);
		uselocale(before);
	}
	if (plain)
		freelocale(plain);
	rc = weft__metrics_finish_text(stream, &buffer);
	if (rc == 0) {
		*text = buffer;
		*len_bytes = len;
	}
	return rc;
}
