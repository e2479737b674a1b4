/* SPDX-License-Identifier: Apache-2.0 */
/* Copies standard input to standard output. Meanwhile `weft stats metered` shows what passes. */
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/metrics.h>

int main(int argc, char **argv)
{
	struct weft_label source = {"source", argc > 1 ? argv[1] : "stdin"};
	struct weft_metric *lines, *lengths;
	struct weft_metric_opts opts;
	char line[4096];

	weft_metric_opts_init(&opts, sizeof opts);
	opts.name = "metered_lines_total";
	opts.help = "Lines copied.";
	opts.labels = &source;
	opts.label_count = 1;
	if (weft_metric_open(&opts, &lines) < 0)
		return weft_fail(NULL);
	opts.name = "metered_line_bytes";
	opts.help = "Length of a line.";
	opts.type = WEFT_METRIC_HISTOGRAM;
	if (weft_metric_open(&opts, &lengths) < 0)
		return weft_fail(NULL);
	while (fgets(line, sizeof line, stdin) && fputs(line, stdout) >= 0) {
		weft_metric_add(lines, 1);
		weft_metric_record(lengths, strlen(line));
	}
	weft_metric_close(&lines);
	weft_metric_close(&lengths);
	return 0;
}
