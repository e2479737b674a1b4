/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any file is refused with a sentence, or gives samples in order that the detector accepts and scores. The first byte chooses options.
 */
#include "analyze/csv.h"
#include "fuzz.h"

#include <math.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft_internal/adaptive/limit.h>

static void analyze(const struct csv_series *series)
{
	struct limit_watch watch = {0};
	struct anomaly_detector detector;
	struct anomaly_result result;

	weft__anomaly_init(&detector, 3600);
	for (const struct csv_sample *at = series->samples; at < series->samples + series->count; at++) {
		if (!weft__anomaly_add(&detector, at->time_s, at->value, ANOMALY_THRESHOLD, &result) ||
		    !isfinite(result.score + result.expected + weft__forecast_predict(&detector.forecast, 3600)))
			abort();
		weft__limit_add(&watch, at->time_s, at->value, 100);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct csv_options options = {0};
	struct csv_series series;

	if (len_bytes == 0)
		return 0;
	if (data[0] >= 128)
		options = (struct csv_options){.date_order = (enum date_order)(data[0] & 3),
					       .time_unit = (enum time_unit)((data[0] >> 2 & 7) % 6),
					       .column = data[0] & 32 ? "2" : NULL,
					       .time_column = data[0] & 64 ? "t" : NULL,
					       .averages_duplicates = true};
	if (csv_read(data + 1, len_bytes - 1, &options, &series) < 0) {
		if (!weft_last_error()[0])
			abort();
		return 0;
	}
	if (series.count == 0)
		abort();
	analyze(&series);
	free(series.samples);
	return 0;
}
