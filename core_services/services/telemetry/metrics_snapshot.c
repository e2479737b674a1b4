/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot: a set of series. Everything enters through weft__metrics_add, which trusts nothing.
 */
#include "telemetry/metrics.h"

#include <math.h>
#include <stdlib.h>
#include <sys/random.h>
#include <weft/opts.h>

#define HISTOGRAM_WEIGHT 32
#define KEY_MAX_BYTES ((SERIES_LABELS_MAX + 1) * (WEFT_METRIC_NAME_MAX + WEFT_METRIC_TEXT_MAX + 2))

/* What the series of one name share. */
struct family {
	struct weft_hash_node by_name;
	enum weft_metric_type type;
	char *help;
	char name[];
};

struct series_key {
	size_t len_bytes;
	unsigned int label_count;
	char text[KEY_MAX_BYTES];
};

static int no_memory(void)
{
	return weft_set_error(WEFT_ENOMEM, "no memory for a snapshot of metrics");
}

int weft_metrics_open(struct weft_metrics **out)
{
	struct weft_metrics *metrics = calloc(1, sizeof *metrics);

	if (!metrics || !weft_hash_table_reserve(&metrics->families, 128) ||
	    !weft_hash_table_reserve(&metrics->by_key, 128)) {
		weft_metrics_close(&metrics);
		return no_memory();
	}
	/* Other hosts choose the keys. Early in a boot this fails, and the tables work all the same. */
	if (getrandom(metrics->by_key.key, sizeof metrics->by_key.key, GRND_NONBLOCK) > 0)
		memcpy(metrics->families.key, metrics->by_key.key, sizeof metrics->families.key);
	*out = metrics;
	return 0;
}

static void free_family(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct family, by_name));
}

void weft_metrics_close(struct weft_metrics **metrics)
{
	if (!*metrics)
		return;
	weft_hash_table_fini(&(*metrics)->families, free_family);
	weft_hash_table_fini(&(*metrics)->by_key, NULL);
	for (size_t i = 0; i < (*metrics)->count; i++) {
		free((*metrics)->entries[i]->buckets);
		free((*metrics)->entries[i]);
	}
	free((*metrics)->entries);
	free(*metrics);
	*metrics = NULL;
}

/* ---- adding ---- */

/* The length of the UTF-8 character at text; 0 if it is not a valid one (RFC 3629). */
static size_t character_bytes(const unsigned char *text)
{
	size_t len = *text < 0x80 ? 1 : *text < 0xc2 ? 0 : *text < 0xe0 ? 2 : *text < 0xf0 ? 3 : *text < 0xf5 ? 4 : 0;
	unsigned char low = *text == 0xe0 ? 0xa0 : *text == 0xf0 ? 0x90 : 0x80;
	unsigned char high = *text == 0xed ? 0x9f : *text == 0xf4 ? 0x8f : 0xbf;

	for (size_t i = 1; i < len; i++, low = 0x80, high = 0xbf)
		if (text[i] < low || text[i] > high)
			return 0;
	return len;
}

/* Copies text with '?' for each byte that is not UTF-8. Returns the address after its zero. */
static char *copy_as_utf8(char *to, const char *text)
{
	char *end = stpcpy(to, text);

	while (to < end) {
		size_t len = character_bytes((unsigned char *)to);

		if (!len)
			*to = '?';
		to += len ?: 1;
	}
	return end + 1;
}

/* Inserts a label in order of name. False: it is malformed, or its name is there already. */
static bool insert_label(struct weft_label *sorted, unsigned int *count, struct weft_label label)
{
	unsigned int at = *count;
	int order = 1;

	if (*count == SERIES_LABELS_MAX || !weft__is_label_name(label.name) ||
	    strlen(label.value) > WEFT_METRIC_TEXT_MAX)
		return false;
	for (; at > 0 && (order = strcmp(sorted[at - 1].name, label.name)) > 0; at--)
		sorted[at] = sorted[at - 1];
	sorted[at] = label;
	++*count;
	return order != 0;
}

static bool make_key(const struct weft_series *series, const struct weft_metrics_query *query, struct series_key *key)
{
	struct weft_label sorted[SERIES_LABELS_MAX];
	char *end = stpcpy(key->text, series->name) + 1;
	unsigned int count = 0;

	for (unsigned int i = 0; i < series->label_count; i++)
		if (*series->labels[i].value && !insert_label(sorted, &count, series->labels[i]))
			return false;
	if (query->host && *query->host && !*weft_series_label(series, "host") &&
	    !insert_label(sorted, &count, (struct weft_label){"host", query->host}))
		return false;
	key->label_count = 0;
	for (unsigned int i = 0; i < count; i++) {
		if (!weft__metrics_query_keeps(query, sorted[i].name))
			continue;
		end = copy_as_utf8(stpcpy(end, sorted[i].name) + 1, sorted[i].value);
		key->label_count++;
	}
	key->len_bytes = (size_t)(end - key->text);
	return true;
}

static int find_family(struct weft_metrics *metrics, const struct weft_series *series, const struct family **out)
{
	size_t name_bytes = strlen(series->name) + 1;
	uint64_t hash = weft_hash_table_hash(&metrics->families, series->name, name_bytes);
	const struct weft__metric_row *row;
	struct family *family;
	const char *help;

	WEFT_HASH_FOR_EACH(node, &metrics->families, hash) {
		*out = WEFT_CONTAINER_OF(node, struct family, by_name);
		if (strcmp((*out)->name, series->name) == 0)
			return (*out)->type == series->type ? 0 : -WEFT_EEXIST;
	}
	row = strncmp(series->name, "weft_", 5) == 0 ? weft__metrics_row(series->name) : NULL;
	help = row ? row->help : *series->help ? series->help : series->name;
	if (!weft__is_metric_name(series->name, series->type == WEFT_METRIC_COUNTER) ||
	    strlen(help) > WEFT_METRIC_TEXT_MAX || (row && series->type == WEFT_METRIC_HISTOGRAM))
		return -WEFT_EPROTO;
	family = malloc(sizeof *family + name_bytes + strlen(help) + 1);
	if (!family)
		return no_memory();
	family->type = series->type;
	family->help = stpcpy(family->name, series->name) + 1;
	copy_as_utf8(family->help, help);
	weft_hash_table_reserve(&metrics->families, metrics->families.count + 1);
	weft_hash_table_insert(&metrics->families, &family->by_name, hash);
	*out = family;
	return 0;
}

static bool make_room(struct weft_metrics *metrics)
{
	size_t capacity = 2 * metrics->capacity + 64;
	struct metrics_entry **entries;

	if (metrics->count < metrics->capacity)
		return true;
	entries = reallocarray(metrics->entries, capacity, sizeof(struct metrics_entry *));
	if (!entries)
		return false;
	metrics->entries = entries;
	metrics->capacity = capacity;
	weft_hash_table_reserve(&metrics->by_key, capacity);
	return true;
}

static struct metrics_entry *new_entry(const struct family *family, const struct series_key *key)
{
	struct metrics_entry *entry = calloc(1,
					     sizeof *entry + key->label_count * sizeof *entry->labels + key->len_bytes);
	const char *text;

	if (!entry)
		return NULL;
	if (family->type == WEFT_METRIC_HISTOGRAM && !(entry->buckets = calloc(WEFT__BUCKETS, sizeof(uint64_t)))) {
		free(entry);
		return NULL;
	}
	text = memcpy(&entry->labels[key->label_count], key->text, key->len_bytes);
	entry->key_bytes = key->len_bytes;
	entry->series = (struct weft_series){.name = text,
					     .help = family->help,
					     .type = family->type,
					     .label_count = key->label_count,
					     .labels = entry->labels};
	for (unsigned int i = 0; i < key->label_count; i++) {
		entry->labels[i].name = text += strlen(text) + 1;
		entry->labels[i].value = text += strlen(text) + 1;
	}
	return entry;
}

static int find_entry(struct weft_metrics *metrics, const struct weft_series *series, const struct series_key *key,
		      struct metrics_entry **out)
{
	uint64_t hash = weft_hash_table_hash(&metrics->by_key, key->text, key->len_bytes);
	size_t weight = series->type == WEFT_METRIC_HISTOGRAM ? HISTOGRAM_WEIGHT : 1;
	const struct family *family = NULL;
	int rc;

	WEFT_HASH_FOR_EACH(node, &metrics->by_key, hash) {
		*out = WEFT_CONTAINER_OF(node, struct metrics_entry, by_key);
		if ((*out)->key_bytes == key->len_bytes && memcmp((*out)->series.name, key->text, key->len_bytes) == 0)
			return (*out)->series.type == series->type ? 0 : -WEFT_EEXIST;
	}
	if (metrics->weight + weight > WEFT_METRICS_SERIES_MAX)
		return weft_set_error(WEFT_EQUOTA,
				      "more than %d series (a histogram counts as %d): select fewer, or group them",
				      WEFT_METRICS_SERIES_MAX, HISTOGRAM_WEIGHT);
	rc = find_family(metrics, series, &family);
	if (rc < 0)
		return rc;
	if (!make_room(metrics) || !(*out = new_entry(family, key)))
		return no_memory();
	weft_hash_table_insert(&metrics->by_key, &(*out)->by_key, hash);
	metrics->entries[metrics->count++] = *out;
	metrics->weight += weight;
	metrics->is_sorted = false;
	return 0;
}

/* Far beyond any sum of 64-bit values, and far from overflowing. NaN fails too. */
static bool is_sane(double value)
{
	return fabs(value) < 1e40;
}

int weft__metrics_add(struct weft_metrics *metrics, const struct weft_series *series, const uint64_t *buckets,
		      const struct weft_metrics_query *query)
{
	struct metrics_entry *entry = NULL;
	struct weft_series *sum;
	struct series_key key;
	int rc;

	if (series->type < WEFT_METRIC_COUNTER || series->type > WEFT_METRIC_HISTOGRAM ||
	    strlen(series->name) > WEFT_METRIC_NAME_MAX || !is_sane(series->value) || !is_sane(series->min) ||
	    !is_sane(series->max))
		return -WEFT_EPROTO;
	if (!weft__metrics_query_matches(query, series->name))
		return 0;
	if (!make_key(series, query, &key))
		return -WEFT_EPROTO;
	rc = find_entry(metrics, series, &key, &entry);
	if (rc < 0 || !series->count)
		return rc;
	sum = &entry->series;
	sum->min = sum->count ? fmin(sum->min, series->min) : series->min;
	sum->max = sum->count ? fmax(sum->max, series->max) : series->max;
	sum->value += series->value;
	sum->count += series->count;
	for (unsigned int i = 0; entry->buckets && i < WEFT__BUCKETS; i++)
		entry->buckets[i] += buckets[i];
	return 0;
}

int weft_metrics_merge(struct weft_metrics *into, const struct weft_metrics *from,
		       const struct weft_metrics_query *query)
{
	struct weft_metrics_query full;
	int rc = WEFT_OPTS_TAKE(weft_metrics_query, &full, query);

	if (rc == 0 && into == from)
		return weft_set_error(WEFT_EINVAL, "a snapshot cannot be merged into itself: open another");
	for (size_t i = 0; rc == 0 && i < from->count; i++) {
		rc = weft__metrics_add(into, &from->entries[i]->series, from->entries[i]->buckets, &full);
		if (rc == -WEFT_EEXIST || rc == -WEFT_EPROTO)
			rc = 0;
	}
	return rc;
}

/* ---- reading ---- */

size_t weft_metrics_count(const struct weft_metrics *metrics)
{
	return metrics->count;
}

static int compare_entries(const void *first, const void *second)
{
	const struct metrics_entry *a = *(struct metrics_entry *const *)first;
	const struct metrics_entry *b = *(struct metrics_entry *const *)second;

	return memcmp(a->series.name, b->series.name, a->key_bytes < b->key_bytes ? a->key_bytes : b->key_bytes)
		       ?: (int)a->key_bytes - (int)b->key_bytes;
}

const struct weft_series *weft_metrics_at(struct weft_metrics *metrics, size_t index)
{
	if (index >= metrics->count)
		return NULL;
	if (!metrics->is_sorted)
		qsort(metrics->entries, metrics->count, sizeof(struct metrics_entry *), compare_entries);
	metrics->is_sorted = true;
	return &metrics->entries[index]->series;
}

const char *weft_series_label(const struct weft_series *series, const char *name)
{
	for (unsigned int i = 0; i < series->label_count; i++)
		if (strcmp(series->labels[i].name, name) == 0)
			return series->labels[i].value;
	return "";
}

double weft_series_percentile(const struct weft_series *series, double percent)
{
	const uint64_t *buckets = metrics_entry_of(series)->buckets;
	/* Less what rounding may have added, so that 7 % of 100 is 7. */
	double rank = percent / 100 * (double)series->count * (1 - 1e-12), seen = 0, middle;
	unsigned int at = 0;

	if (!buckets || !series->count)
		return 0;
	if (!(percent > 0) || percent >= 100)
		return percent > 0 ? series->max : series->min;
	while (at < WEFT__BUCKETS - 1 && (seen += (double)buckets[at]) < rank)
		at++;
	middle = at ? (weft__bucket_bound(at - 1) + 1 + weft__bucket_bound(at)) / 2 : 0;
	return fmax(series->min, fmin(series->max, middle / metrics_scale(series->name)));
}

int weft__metrics_finish_text(FILE *stream, char **text)
{
	bool has_failed = !stream || ferror(stream);

	if (stream && fclose(stream) == 0 && !has_failed && *text)
		return 0;
	free(*text);
	return no_memory();
}
