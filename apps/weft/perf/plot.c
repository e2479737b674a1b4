/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Line plots in SVG, with logarithmic axes.
 */
#include "perf/sweep.h"

#include <math.h>
#include <stdlib.h>

#define WIDTH 540
#define HEIGHT 320
#define LEFT 76.0
#define RIGHT (WIDTH - 28.0)
#define TOP 10.0
#define BOTTOM (HEIGHT - 46.0)
#define TICKS_MAX 7

struct perf_axis {
	enum perf_unit unit;
	double min, max;
	double from, to; /* in pixels */
};

static const char *const colors[PERF_PLOT_LINES] = {"#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00"};

void perf_plot_add(struct perf_plot_line *line, double x, struct perf_spread y)
{
	if (x > 0 && y.min > 0 && line->count < PERF_LIST_MAX)
		line->points[line->count++] = (struct perf_plot_point){x, y};
}

static double position(const struct perf_axis *axis, double value)
{
	return axis->from + (axis->to - axis->from) * log(value / axis->min) / log(axis->max / axis->min);
}

/* Powers of 2 for sizes, else of 10, with multiples between them where the range is short. Returns how many. */
static unsigned int ticks_of(const struct perf_axis *axis, double ticks[TICKS_MAX])
{
	static const double multiples[] = {1, 2, 5, 1.5, 3, 7};
	double base = axis->unit == PERF_BYTES ? 2 : 10, span = log(axis->max / axis->min) / log(base);
	int step = (int)(span / TICKS_MAX) + 1, first = (int)floor(log(axis->min) / log(base));
	unsigned int per_power = base == 2 || !axis->unit || span > 2.2 ? 1 : span > 1 ? 3 : 6, count = 0;

	for (int power = first - first % step; pow(base, power) <= axis->max; power += step)
		for (unsigned int i = 0; i < per_power && count < TICKS_MAX; i++) {
			ticks[count] = multiples[i] * pow(base, power);
			count += ticks[count] >= axis->min && ticks[count] <= axis->max;
		}
	return count;
}

static void write_axes(FILE *file, const struct perf_axis *x, const struct perf_axis *y, const char *x_label)
{
	double ticks[TICKS_MAX];
	char text[PERF_TEXT];

	for (unsigned int i = ticks_of(x, ticks); i--;) {
		if (x->unit)
			perf_format(x->unit, ticks[i], text);
		else
			snprintf(text, sizeof text, "%g %%", 100 - 100 / ticks[i]);
		fprintf(file, "<path class='grid' d='M%.1f %.0fV%.0f'/><text x='%.1f' y='%.0f'>%s</text>\n",
			position(x, ticks[i]), TOP, BOTTOM, position(x, ticks[i]), BOTTOM + 17, text);
	}
	for (unsigned int i = ticks_of(y, ticks); i--;)
		fprintf(file, "<path class='grid' d='M%.0f %.1fH%.0f'/><text class='y' x='%.0f' y='%.1f'>%s</text>\n",
			LEFT, position(y, ticks[i]), RIGHT, LEFT - 6, position(y, ticks[i]) + 4,
			perf_format(y->unit, ticks[i], text));
	fprintf(file, "<path class='axis' d='M%.0f %.0fV%.0fH%.0f'/><text x='%.0f' y='%d'>%s</text>\n", LEFT, TOP,
		BOTTOM, RIGHT, (LEFT + RIGHT) / 2, HEIGHT - 8, x_label);
}

static const char *color_of(const struct perf_plot *plot, unsigned int index)
{
	return plot->lines[index].is_reference ? "#777" : colors[index];
}

static int by_x(const void *a, const void *b)
{
	double difference = ((const struct perf_plot_point *)a)->x - ((const struct perf_plot_point *)b)->x;

	return (difference > 0) - (difference < 0);
}

static void write_line(FILE *file, struct perf_plot_line *line, const char *color, const struct perf_axis *x,
		       const struct perf_axis *y)
{
	char text[PERF_TEXT];

	qsort(line->points, line->count, sizeof *line->points, by_x);
	fprintf(file, "<g stroke='%s' fill='%s'><polyline%s points='", color, color,
		line->is_reference ? " stroke-dasharray='5 4'" : "");
	for (unsigned int i = 0; i < line->count; i++)
		fprintf(file, "%.1f,%.1f ", position(x, line->points[i].x), position(y, line->points[i].y.median));
	fputs("'/>\n", file);
	for (const struct perf_plot_point *at = line->points; at < line->points + line->count; at++)
		fprintf(file,
			"<path d='M%.1f %.1fV%.1f'/><circle cx='%.1f' cy='%.1f' r='2.5'><title>%s: %s</title></circle>\n",
			position(x, at->x), position(y, at->y.min), position(y, at->y.max), position(x, at->x),
			position(y, at->y.median), line->label, perf_format(y->unit, at->y.median, text));
	fputs("</g>\n", file);
}

void perf_plot_write(FILE *file, const char *title, struct perf_plot *plot)
{
	struct perf_axis x = {plot->x_unit, INFINITY, 0, LEFT, RIGHT}, y = {plot->y_unit, INFINITY, 0, BOTTOM, TOP};

	for (const struct perf_plot_line *line = plot->lines; line < plot->lines + PERF_PLOT_LINES; line++)
		for (const struct perf_plot_point *at = line->points; at < line->points + line->count; at++) {
			x.min = fmin(x.min, at->x / 1.3);
			x.max = fmax(x.max, at->x * 1.3);
			y.min = fmin(y.min, at->y.min / 1.5);
			y.max = fmax(y.max, at->y.max * 1.5);
		}
	if (x.max == 0)
		return;
	fprintf(file, "<figure><figcaption>%s</figcaption>\n<svg viewBox='0 0 %d %d' role='img' aria-label='%s'>\n",
		title, WIDTH, HEIGHT, title);
	write_axes(file, &x, &y, plot->x_label);
	if (plot->marker_x > 0)
		fprintf(file, "<path class='knee' d='M%.1f %.0fV%.0f'/><text class='y' x='%.1f' y='%.0f'>knee</text>\n",
			position(&x, plot->marker_x), TOP, BOTTOM, position(&x, plot->marker_x) - 4, TOP + 12);
	for (unsigned int i = 0; i < PERF_PLOT_LINES; i++)
		if (plot->lines[i].count)
			write_line(file, &plot->lines[i], color_of(plot, i), &x, &y);
	fputs("</svg><p class='legend'>", file);
	for (unsigned int i = 0; i < PERF_PLOT_LINES; i++)
		if (plot->lines[i].count)
			fprintf(file, "<span><b style='color:%s'>%s</b> %s</span> ", color_of(plot, i),
				plot->lines[i].is_reference ? "- -" : "&#9679;", plot->lines[i].label);
	fputs("</p></figure>\n", file);
}
