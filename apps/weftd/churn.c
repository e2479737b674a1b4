/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A label value's pattern is the value with its numbers replaced by '*'. Once a value has come and gone quickly, new values of its
 * pattern are merged until they have lasted. So a host without such churn reports every series as it is.
 */
#include "churn.h"

#include <ctype.h>
#include <fnmatch.h>
#include <math.h>
#include <string.h>
#include <weft_internal/overview.h>

#define SHORT_LIFE_S 600
#define MEMORY_S 7200
#define PATTERNS_MAX 32 /* names with random letters never share a pattern, so further ones get "*" */

struct scrape {
	double now_s;
	json_t *values, *patterns;  /* label values, and the patterns that have churn */
	json_t *previous, *current; /* the counters being merged, under their own labels */
	json_t *totals;             /* the merged series of the present metric */
	bool is_gauge;
};

/* An address keeps its host. A word of four or more hex digits counts as a number. */
static void make_pattern(const char *value, char *out)
{
	const char *at = strrchr(value, ':') ?: value;

	for (out = mempcpy(out, value, (size_t)(at - value)); *at; out++) {
		size_t len = strspn(at, "0123456789abcdef");

		if (len < 4 || isalnum((uint8_t)at[len]) || (at > value && isalnum((uint8_t)at[-1])))
			len = strspn(at, "0123456789");
		*out = (char)(len ? '*' : *at);
		at += len ?: 1;
	}
	*out = '\0';
}

/* Notes that the label's value is in use, and replaces it in series if it is short-lived. A peer keeps its "/WORKER". */
static void merge_label(struct scrape *scrape, char *series, const char *label, bool is_member)
{
	char *at = strstr(series, label), text[WEFT_METRIC_TEXT_MAX + 1], pattern[sizeof text];
	json_t *value;
	bool is_merged;

	if (!at || !strchr("{,", at[-1]) || sscanf(at += strlen(label), "%255[^\"/,}]", text) != 1)
		return;
	make_pattern(text, pattern);
	is_merged = json_object_get(scrape->patterns, pattern);
	if (!is_merged && json_object_size(scrape->patterns) >= PATTERNS_MAX) {
		strcpy(pattern, "*");
		is_merged = true;
	}
	value = row_find(scrape->values, text);
	if (!json_object_size(value))
		json_object_update_new(value, json_pack("{sf ss si}", "lasts_at", scrape->now_s + SHORT_LIFE_S,
							"pattern", pattern, "merged", is_merged));
	row_raise(value, "seen", scrape->now_s);
	if (is_member) /* its links open and close, but it stays */
		json_object_del(value, "lasts_at");
	if (row_number(value, "merged") > 0 && scrape->now_s < row_number(value, "lasts_at")) {
		const char *kept = row_text(value, "pattern");

		memmove(mempcpy(at, kept, strlen(kept)), at + strlen(text), strlen(at) - strlen(text) + 1);
	}
}

static void add_to_total(struct scrape *scrape, const char *own, const char *merged, double value)
{
	json_t *total = row_find(scrape->totals, merged);
	double before = row_number(scrape->previous, own), sum = row_number(total, "value");

	if (!scrape->is_gauge) { /* a plain sum would fall when a process exits, which reads as a reset */
		row_add(scrape->current, own, value);
		value = sum + (value >= before ? value - before : value);
	} else if (row_number(total, "seen") == scrape->now_s) {
		value = fnmatch("*_@(seconds|info){*", own, FNM_EXTMATCH) == 0   ? fmax(sum, value)
			: fnmatch("*_@(up|mtu_bytes){*", own, FNM_EXTMATCH) == 0 ? fmin(sum, value)
										 : sum + value;
	}
	json_object_update_new(total, json_pack("{sf sf}", "value", value, "seen", scrape->now_s));
}

static void put_sample(struct scrape *scrape, char *line, FILE *out)
{
	char *value = strrchr(line, ' '), *merged = strndupa(line, (size_t)(value - line));
	bool is_internal = strncmp(line, "weft_", 5) == 0;

	*value++ = '\0';
	if (is_internal || !scrape->is_gauge) /* a program's gauge may be a ratio or a version, which has no sum */
		merge_label(scrape, merged, "pid=\"", false);
	if (is_internal) {
		merge_label(scrape, merged, "node=\"", false);
		merge_label(scrape, merged, "peer=\"", strstr(line, "/mesh\""));
		merge_label(scrape, merged, "address=\"", strstr(line, "/mesh\""));
	}
	if (strcmp(merged, line) == 0)
		fprintf(out, "%s %s\n", line, value);
	else
		add_to_total(scrape, line, merged, strtod(value, NULL));
}

/* Notes short-lived values that have gone. One that had series of its own is remembered, since its return adds none. */
static void expire(struct scrape *scrape, json_t *rows, double age_s)
{
	const char *key;
	json_t *row;
	void *next;

	json_object_foreach_safe(rows, next, key, row)
	{
		double seen_s = row_number(row, "seen");
		bool was_short = seen_s < scrape->now_s && seen_s < row_number(row, "lasts_at");

		if (was_short)
			row_raise(row_find(scrape->patterns, row_text(row, "pattern")), "seen", seen_s);
		if (scrape->now_s - seen_s > age_s || (was_short && row_number(row, "merged") > 0))
			json_object_del(rows, key);
	}
}

char *churn_merge(json_t *state, char *text, double now_s)
{
	struct scrape scrape = {now_s, row_find(state, "values"), row_find(state, "patterns"),
				row_find(state, "counters"), .current = json_object()};
	char *result = NULL, *rest = text, *line;
	size_t len_bytes;
	FILE *out = open_memstream(&result, &len_bytes);
	const char *series;
	json_t *total;

	while (out && (line = strsep(&rest, "\n"))) {
		if (*line && *line != '#') {
			put_sample(&scrape, line, out);
			continue;
		}
		expire(&scrape, scrape.totals, scrape.is_gauge ? 0 : MEMORY_S);
		json_object_foreach(scrape.totals, series, total)
			fprintf(out, "%s %.16g\n", series, row_number(total, "value"));
		scrape.totals = strncmp(line, "# TYPE ", 7) == 0 ? row_find(state, line) : NULL;
		scrape.is_gauge = fnmatch("* gauge", line, 0) == 0;
		fprintf(out, "%s%s", line, rest ? "\n" : "");
	}
	json_object_set_new(state, "counters", scrape.current);
	expire(&scrape, scrape.values, MEMORY_S);
	expire(&scrape, scrape.patterns, MEMORY_S);
	free(text);
	if (out && (ferror(out) | fflush(out)) == 0)
		return fclose(out) == 0 ? result : NULL;
	if (out)
		fclose(out);
	free(result);
	return NULL;
}
