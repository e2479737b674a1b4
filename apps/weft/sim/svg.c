/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Draws a run: on the left the overlay at its end, on the right how it converged.
 */
#include "sim/sim.h"

#include <inttypes.h>
#include <math.h>

#define CENTRE_X 230.0
#define CENTRE_Y 275.0
#define RADIUS 190.0
#define PLOT_X 530.0
#define PLOT_Y 85.0
#define PLOT_WIDTH 500.0
#define PLOT_HEIGHT 350.0
#define LINKS_MAX 2000 /* more would only fill the circle */
#define BLUE "#1f6fb2"
#define ORANGE "#d9730d"

struct svg_point {
	double x, y;
};

struct svg_links {
	const struct sim_run *run;
	FILE *file; /* NULL: only count */
	unsigned int from, count, stride;
};

/* Hosts sit on the circle in the order of their ids, as in the overlay's ring. */
static struct svg_point position(const struct sim_run *run, unsigned int host)
{
	uint64_t id = weft_overlay_sim_id(run->sim, host);
	unsigned int hosts = run->settings.opts.hosts, rank = 0;
	double angle;

	for (unsigned int i = 0; i < hosts; i++)
		rank += weft_overlay_sim_id(run->sim, i) < id;
	angle = 2 * M_PI * rank / hosts;
	return (struct svg_point){CENTRE_X + RADIUS * sin(angle), CENTRE_Y - RADIUS * cos(angle)};
}

static void draw_link(const struct weft_overlay_member *member, void *user)
{
	struct svg_links *links = user;
	unsigned int to = (unsigned int)weft_overlay_sim_host(links->run->sim, member->id);

	if (to > links->from && links->count++ % links->stride == 0 && links->file) {
		struct svg_point a = position(links->run, links->from), b = position(links->run, to);

		fprintf(links->file, "<line x1='%.1f' y1='%.1f' x2='%.1f' y2='%.1f'/>\n", a.x, a.y, b.x, b.y);
	}
}

static void draw_links(struct svg_links *links)
{
	links->count = 0;
	for (links->from = 0; links->from < links->run->settings.opts.hosts; links->from++)
		if (weft_overlay_sim_is_running(links->run->sim, links->from))
			weft_overlay_sim_neighbours(links->run->sim, links->from, draw_link, links);
}

static void draw_overlay(const struct sim_run *run, FILE *file)
{
	struct svg_links links = {.run = run, .stride = 1};
	unsigned int hosts = run->settings.opts.hosts;

	draw_links(&links);
	links.stride = links.count / LINKS_MAX + 1;
	links.file = file;
	fprintf(file, "<g stroke='" BLUE "' stroke-opacity='%.2f'>\n", links.count < 300 ? 0.4 : 0.1);
	draw_links(&links);
	fprintf(file, "</g>\n<text x='%.0f' y='60' text-anchor='middle'>Overlay at the end: %u links", CENTRE_X,
		links.count);
	if (links.stride > 1)
		fprintf(file, " (1 in %u drawn)", links.stride);
	fprintf(file, "; grey hosts are down</text>\n");
	for (unsigned int i = 0; i < hosts; i++) {
		struct svg_point at = position(run, i);

		fprintf(file, "<circle cx='%.1f' cy='%.1f' r='%d' fill='%s'><title>h%u</title></circle>\n", at.x, at.y,
			hosts <= 100 ? 4 : 2, weft_overlay_sim_is_running(run->sim, i) ? BLUE : "#ccc", i);
	}
}

static double step_x(const struct sim_run *run, double step)
{
	return PLOT_X + PLOT_WIDTH * step / run->step_count;
}

static double share_y(double share)
{
	return PLOT_Y + PLOT_HEIGHT * (1 - fmin(share, 1));
}

static void draw_axes(const struct sim_run *run, FILE *file)
{
	double steps_per_second = (double)SIM_SECOND_NS / SIM_STEP_NS, seconds = run->step_count / steps_per_second;
	double tick = pow(10, floor(log10(seconds / 2))), label_end_x = 0;

	tick *= seconds / tick > 10 ? 2 : 1;
	for (int percent = 0; percent <= 100; percent += 25)
		fprintf(file,
			"<path d='M%.0f %.1fh%.0f' stroke='#ddd'/><text x='%.0f' y='%.1f' text-anchor='end'>%d %%</text>\n",
			PLOT_X, share_y(percent / 100.0), PLOT_WIDTH, PLOT_X - 8, share_y(percent / 100.0) + 4,
			percent);
	for (int i = 0; i * tick <= seconds; i++)
		fprintf(file, "<text x='%.1f' y='%.0f' text-anchor='middle'>%g s</text>\n",
			step_x(run, i * tick * steps_per_second), share_y(0) + 20, i * tick);
	for (uint32_t i = 0; i < run->step_count; i++) {
		double x = step_x(run, i);

		if (!run->steps[i].event)
			continue;
		fprintf(file, "<path d='M%.1f %.0fv%.0f' stroke='#999' stroke-dasharray='3'/>\n", x, PLOT_Y,
			PLOT_HEIGHT);
		if (x > label_end_x) {
			fprintf(file, "<text x='%.1f' y='%.0f' fill='#666'>%s</text>\n", x, PLOT_Y - 6,
				run->steps[i].event);
			label_end_x = x + 60;
		}
	}
}

/* One point for each pixel: the worst value in it, so that no dip is hidden. */
static void draw_convergence(const struct sim_run *run, FILE *file)
{
	uint32_t stride = run->step_count / (uint32_t)PLOT_WIDTH + 1;

	fprintf(file, "<text x='%.0f' y='60'>Convergence in simulated time</text>\n", PLOT_X);
	draw_axes(run, file);
	fprintf(file, "<polyline fill='none' stroke='" ORANGE "' stroke-width='3' points='");
	for (uint32_t i = 0; i < run->broadcast_count;) {
		uint32_t pixel = run->broadcasts[i].step / stride;
		double worst = 1;

		for (; i < run->broadcast_count && run->broadcasts[i].step / stride == pixel; i++)
			worst = fmin(worst, (double)run->broadcasts[i].delivered / run->broadcasts[i].expected);
		fprintf(file, "%.1f,%.1f ", step_x(run, pixel * stride), share_y(worst));
	}
	fprintf(file, "'/>\n<polyline fill='none' stroke='" BLUE "' stroke-width='1.5' points='");
	for (uint32_t first = 0; first < run->step_count; first += stride) {
		double worst = 1;

		for (uint32_t i = first; i < first + stride && i < run->step_count; i++)
			worst = fmin(worst, (double)run->steps[i].agreeing / run->steps[i].running);
		fprintf(file, "%.1f,%.1f ", step_x(run, first), share_y(worst));
	}
	fprintf(file, "'/>\n<text x='%.0f' y='480' fill='" BLUE "'>hosts with a correct member list</text>\n", PLOT_X);
	if (run->broadcast_count)
		fprintf(file,
			"<text x='%.0f' y='480' fill='" ORANGE "'>hosts that a broadcast sent then reached</text>\n",
			PLOT_X + 225);
}

void sim_draw(const struct sim_run *run, const char *scenario, FILE *file)
{
	fprintf(file,
		"<svg xmlns='http://www.w3.org/2000/svg' width='1060' height='500' viewBox='0 0 1060 500' "
		"font-family='sans-serif' font-size='13'>\n<rect width='1060' height='500' fill='white'/>\n"
		"<text x='20' y='28' font-size='17'>weft sim %s: %u hosts, seed %" PRIu64 "</text>\n",
		scenario, run->settings.opts.hosts, run->settings.opts.seed);
	draw_overlay(run, file);
	draw_convergence(run, file);
	fprintf(file, "</svg>\n");
}
