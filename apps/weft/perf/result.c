/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a test of `weft perf` has found: distributions and single figures, by name.
 */
#include "perf/perf.h"

#include <string.h>
#include <weft/assert.h>

int perf_result_open(struct perf_result *result)
{
	memset(result, 0, sizeof *result);
	result->details = json_object();
	return weft_histogram_open(&result->latency_ns);
}

void perf_result_close(struct perf_result *result)
{
	json_decref(result->details);
	weft_histogram_close(&result->latency_ns);
	while (result->distribution_count)
		weft_histogram_close(&result->distributions[--result->distribution_count].ns);
}

void perf_figure(struct perf_result *result, const char *name, double value)
{
	WEFT_ASSERT(result->figure_count < PERF_FIGURES);
	result->figures[result->figure_count].name = name;
	result->figures[result->figure_count++].value = value;
}

void perf_result_cipher(struct perf_result *result, const struct weft_sender *sender)
{
	const char *cipher = sender ? weft_sender_cipher(sender) : NULL;

	if (cipher)
		json_object_set_new(result->details, "cipher", json_string(cipher));
}

void perf_figure_cpu(struct perf_result *result, uint64_t client_ns, uint64_t server_ns)
{
	if (!result->messages)
		return;
	perf_figure(result, "client_cpu_per_message_ns", (double)client_ns / (double)result->messages);
	if (server_ns)
		perf_figure(result, "server_cpu_per_message_ns", (double)server_ns / (double)result->messages);
}

int perf_distribution(struct perf_result *result, const char *name, struct weft_histogram **out)
{
	int rc = weft_histogram_open(out);

	WEFT_ASSERT(result->distribution_count < PERF_DISTRIBUTIONS);
	if (rc < 0)
		return rc;
	result->distributions[result->distribution_count].name = name;
	result->distributions[result->distribution_count++].ns = *out;
	return 0;
}

void perf_record_ticks(struct weft_histogram *histogram, uint64_t ticks)
{
	weft_histogram_record(histogram, (uint64_t)(weft_clock_ticks_to_ns(ticks) + 0.5));
}
