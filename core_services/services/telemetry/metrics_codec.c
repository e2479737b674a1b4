/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot's encoding. It is UTF-8, so that it fits into a JSON string.
 *
 *     snapshot = "weft-metrics " number(version) number(series) series*
 *     series   = text(name) [text(help) number(type)] number(labels) (text text)* real(value) number(count) real(min) real(max)
 *                [number(buckets) (number(index) number(count))*]
 *
 * An empty name repeats the previous name, help and type. Only histograms have buckets. A number is hexadecimal and ends in a
 * space; a text is its length and its bytes; a real is the number with the bytes of its IEEE 754 form reversed, which is short.
 */
#include "telemetry/metrics.h"

#include <stdlib.h>

#define PREFIX "weft-metrics "
#define VERSION 1

static void put_number(FILE *stream, uint64_t number)
{
	char digits[17], *at = digits + sizeof digits;

	*--at = ' ';
	do
		*--at = "0123456789abcdef"[number % 16];
	while (number /= 16);
	fwrite_unlocked(at, 1, (size_t)(digits + sizeof digits - at), stream);
}

static void put_real(FILE *stream, double value)
{
	uint64_t bits;

	memcpy(&bits, &value, sizeof bits);
	put_number(stream, __builtin_bswap64(bits));
}

static void put_text(FILE *stream, const char *text)
{
	put_number(stream, strlen(text));
	fputs_unlocked(text, stream);
}

static void put_buckets(FILE *stream, const uint64_t *buckets)
{
	unsigned int used = 0;

	for (unsigned int i = 0; i < WEFT__BUCKETS; i++)
		used += buckets[i] != 0;
	put_number(stream, used);
	for (unsigned int i = 0; i < WEFT__BUCKETS; i++) {
		if (!buckets[i])
			continue;
		put_number(stream, i);
		put_number(stream, buckets[i]);
	}
}

static void put_series(FILE *stream, const struct weft_series *series, bool repeats)
{
	put_text(stream, repeats ? "" : series->name);
	if (!repeats) {
		put_text(stream, series->help);
		put_number(stream, series->type);
	}
	put_number(stream, series->label_count);
	for (unsigned int i = 0; i < series->label_count; i++) {
		put_text(stream, series->labels[i].name);
		put_text(stream, series->labels[i].value);
	}
	put_real(stream, series->value);
	put_number(stream, series->count);
	put_real(stream, series->min);
	put_real(stream, series->max);
	if (series->type == WEFT_METRIC_HISTOGRAM)
		put_buckets(stream, metrics_entry_of(series)->buckets);
}

int weft_metrics_encode(struct weft_metrics *metrics, void **bytes, size_t *len_bytes)
{
	const struct weft_series *series;
	const char *previous = "";
	char *text = NULL;
	size_t len = 0;
	FILE *stream = open_memstream(&text, &len);
	int rc;

	if (stream)
		fprintf(stream, PREFIX "%x %zx ", VERSION, metrics->count);
	for (size_t i = 0; stream && (series = weft_metrics_at(metrics, i)); i++) {
		put_series(stream, series, strcmp(series->name, previous) == 0);
		previous = series->name;
	}
	rc = weft__metrics_finish_text(stream, &text);
	if (rc == 0) {
		*bytes = text;
		*len_bytes = len;
	}
	return rc;
}

/* After the first fault every read gives 0 or "". */
struct decoder {
	const char *at, *end;
	bool is_bad;
	struct weft_series series;
	struct weft_label labels[SERIES_LABELS_MAX];
	char name[WEFT_METRIC_TEXT_MAX + 1], help[WEFT_METRIC_TEXT_MAX + 1];
	char label_texts[SERIES_LABELS_MAX][2][WEFT_METRIC_TEXT_MAX + 1];
	uint64_t buckets[WEFT__BUCKETS];
};

static uint64_t get_number(struct decoder *in, uint64_t max)
{
	uint64_t number = 0;

	for (unsigned int digits = 0; !in->is_bad && in->at < in->end; digits++) {
		char c = *in->at++;

		if (c == ' ' && digits && number <= max)
			return number;
		if (digits == 16 || !((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')))
			break;
		number = number * 16 + (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
	}
	in->is_bad = true;
	return 0;
}

static double get_real(struct decoder *in)
{
	uint64_t bits = __builtin_bswap64(get_number(in, UINT64_MAX));
	double value;

	memcpy(&value, &bits, sizeof value);
	return value;
}

static const char *get_text(struct decoder *in, char text[WEFT_METRIC_TEXT_MAX + 1])
{
	size_t len = get_number(in, WEFT_METRIC_TEXT_MAX);

	if (len > (size_t)(in->end - in->at) || memchr(in->at, 0, len)) {
		in->is_bad = true;
		len = 0;
	}
	*(char *)mempcpy(text, in->at, len) = '\0';
	in->at += len;
	return text;
}

static void get_series(struct decoder *in)
{
	struct weft_series *series = &in->series;
	char name[WEFT_METRIC_TEXT_MAX + 1];
	uint64_t total = 0;

	if (*get_text(in, name)) {
		memcpy(in->name, name, strlen(name) + 1);
		get_text(in, in->help);
		series->type = (enum weft_metric_type)get_number(in, WEFT_METRIC_HISTOGRAM);
	}
	series->label_count = (unsigned int)get_number(in, SERIES_LABELS_MAX);
	for (unsigned int i = 0; i < series->label_count; i++) {
		in->labels[i].name = get_text(in, in->label_texts[i][0]);
		in->labels[i].value = get_text(in, in->label_texts[i][1]);
	}
	series->value = get_real(in);
	series->count = get_number(in, UINT64_MAX);
	series->min = get_real(in);
	series->max = get_real(in);
	if (series->type != WEFT_METRIC_HISTOGRAM)
		return;
	memset(in->buckets, 0, sizeof in->buckets);
	for (uint64_t left = get_number(in, WEFT__BUCKETS); left > 0; left--) {
		uint64_t index = get_number(in, WEFT__BUCKETS - 1), count = get_number(in, UINT64_MAX);

		in->buckets[index] += count;
		total += count;
	}
	in->is_bad |= total != series->count;
}

int weft_metrics_decode(struct weft_metrics *into, const void *bytes, size_t len_bytes)
{
	const struct weft_metrics_query all = {.size = sizeof all};
	struct decoder in = {.series = {.name = in.name, .help = in.help, .labels = in.labels}};

	if (len_bytes < strlen(PREFIX) || memcmp(bytes, PREFIX, strlen(PREFIX)) != 0)
		return weft_set_error(WEFT_EPROTO, "this is not a snapshot of weft_metrics_encode");
	in.at = (const char *)bytes + strlen(PREFIX);
	in.end = (const char *)bytes + len_bytes;
	if (get_number(&in, UINT64_MAX) != VERSION && !in.is_bad)
		return weft_set_error(WEFT_EVERSION, "the snapshot of metrics has a newer format: upgrade weft here");
	for (uint64_t left = get_number(&in, WEFT_METRICS_SERIES_MAX); left > 0 && !in.is_bad; left--) {
		int rc;

		get_series(&in);
		rc = in.is_bad ? 0 : weft__metrics_add(into, &in.series, in.buckets, &all);
		if (rc == -WEFT_EPROTO)
			in.is_bad = true;
		else if (rc < 0 && rc != -WEFT_EEXIST)
			return rc;
	}
	if (in.is_bad || in.at != in.end)
		return weft_set_error(WEFT_EPROTO, "the snapshot of metrics is damaged near byte %zu",
				      (size_t)(in.at - (const char *)bytes));
	return 0;
}
