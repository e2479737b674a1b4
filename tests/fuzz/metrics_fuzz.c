/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the input both as a process's counter memory and as an encoded snapshot. Whatever comes of it must encode to something
 * that decodes to the same, and print as text without control characters.
 */
#include "fuzz.h"
#include "telemetry/metrics.h"

#include <stdlib.h>
#include <weft/assert.h>

static void check_outputs(struct weft_metrics *metrics)
{
	const struct weft_series *series;
	struct weft_metrics *copy;
	size_t len_bytes;
	void *bytes;
	char *text;
	int rc;

	for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++)
		(void)weft_series_percentile(series, 99);
	WEFT_ASSERT(weft_metrics_prometheus(metrics, &text, &len_bytes) == 0);
	for (size_t i = 0; i < len_bytes; i++)
		WEFT_ASSERT((unsigned char)text[i] >= ' ' || text[i] == '\n');
	free(text);
	WEFT_ASSERT(weft_metrics_open(&copy) == 0 && weft_metrics_encode(metrics, &bytes, &len_bytes) == 0);
	rc = weft_metrics_decode(copy, bytes, len_bytes);
	WEFT_ASSERT(rc == 0 && weft_metrics_count(copy) == weft_metrics_count(metrics));
	free(bytes);
	weft_metrics_close(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const struct weft_metrics_query all = {.size = sizeof all, .host = "host"};
	struct weft_metrics *metrics;
	uint64_t skipped = 0;

	WEFT_ASSERT(weft_metrics_open(&metrics) == 0);
	if (len_bytes >= sizeof(struct weft__metrics_header)) {
		void *aligned = malloc(len_bytes);

		WEFT_ASSERT(aligned);
		memcpy(aligned, data, len_bytes);
		WEFT_ASSERT(weft__metrics_read_memory(metrics, aligned, len_bytes, 1, &all, &skipped) == 0);
		free(aligned);
	}
	(void)weft_metrics_decode(metrics, data, len_bytes);
	check_outputs(metrics);
	weft_metrics_close(&metrics);
	return 0;
}
