/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft selftest`: its options and its report. Exit status as `weft doctor`: 0 all is well, 1 warnings, 2 a failure or bad usage.
 */
#include "selftest/selftest.h"
#include "common/output.h"

#include "common/command.h"
#include "common/security.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define REPORT_VERSION 1
#define SECOND_NS UINT64_C(1000000000)

static const struct argp_option options[] = {
	{"listen", 'l', "ADDRESSES", 0, "serve tests at these addresses, as in udp:10.0.0.2:7000,ud:10.1.0.2:7000", 0},
	{"to", 't', "ADDRESSES", 0, "test the network to the listener at each address; two also test failover", 0},
	{"output", 'o', "FILE", OPTION_EXACT, "write the report to FILE (weft-selftest.json)", 0},
	{"report", 0, "FILE", OPTION_ALIAS, NULL, 0},
	{"max-size", 'm', "BYTES", 0, "the largest message of the size and throughput checks (16M)", 0},
	{"duration", 'd', "TIME", 0, "the length of each speed measurement (1s)", 0},
	{"security", 's', "MODE", 0, SECURITY_HELP, 0},
	{"json", 'j', NULL, 0, "print the report instead of text", 0},
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct selftest_opts *opts = state->input;
	struct stream_networks networks;

	switch (key) {
	case 'l':
		stream_set_listen(&networks, arg);
		opts->listen = arg;
		return 0;
	case 't':
		stream_set_peer(&networks, SELFTEST_NAME, arg); /* for its checks */
		opts->to = arg;
		return 0;
	case 'o':
		opts->report = arg;
		return 0;
	case 'm':
		opts->size_max_bytes = parse_bytes("--max-size", arg, 64, SELFTEST_MESSAGE_MAX);
		return 0;
	case 'd':
		opts->duration_ns = parse_duration_in("--duration", arg, SECOND_NS / 1000, 3600 * SECOND_NS);
		return 0;
	case 's':
		opts->security = arg;
		return 0;
	case 'j':
		opts->json = true;
		return 0;
	case ARGP_KEY_END:
		if (!opts->listen == !opts->to)
			usage_error("give --listen ADDRESS on one host, and --to ADDRESS on the other");
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static unsigned char *make_pattern(size_t len_bytes)
{
	unsigned char *pattern = malloc(len_bytes);
	uint64_t state = 1;

	for (size_t i = 0; pattern && i < len_bytes; i++) {
		state = state * UINT64_C(6364136223846793005) + 1;
		pattern[i] = (unsigned char)(state >> 56);
	}
	return pattern;
}

/* Errors and log lines quote the DPDK device, and memif takes a secret among its arguments. */
static json_t *mask_secrets(json_t *json)
{
	char *text = json_is_string(json) ? strdup(json_string_value(json)) : NULL;

	for (char *at = text; at && (at = strstr(at, "secret="));) {
		at += strlen("secret=");
		memset(at, '*', strcspn(at, ",; "));
	}
	if (json_is_string(json))
		json_string_set(json, text ?: "");
	free(text);
	for (size_t i = 0; i < json_array_size(json); i++)
		mask_secrets(json_array_get(json, i));
	for (void *at = json_object_iter(json); at; at = json_object_iter_next(json, at))
		mask_secrets(json_object_iter_value(at));
	return json;
}

static json_t *make_report(const struct selftest_client *client, enum selftest_result worst, json_t *checks)
{
	return json_pack("{s:i,s:s,s:s,s:o,s:o,s:O?,s:o}", "report_version", REPORT_VERSION, "time",
			 TIME_TEXT(wall_now_ns(), 0), "worst", selftest_result_name(worst), "checks", checks, "client",
			 selftest_host(), "listener", json_object_get(client->status, "host"), "log", selftest_log());
}

static int run_client(const struct selftest_opts *opts, FILE *file)
{
	unsigned char *pattern = make_pattern(MAX(opts->size_max_bytes, SELFTEST_MTU_TEST_BYTES) + 256);
	struct selftest_client client = {.opts = opts, .pattern = pattern, .peer = SELFTEST_NAME};
	json_t *checks = json_array(), *report;
	enum selftest_result worst;
	bool is_written;

	if (!pattern)
		usage_error("no memory for messages of that size: lower --max-size");
	worst = selftest_run(&client, checks);
	report = mask_secrets(make_report(&client, worst, checks));
	is_written = json_dumpf(report, file, JSON_INDENT(2) | JSON_REAL_PRECISION(6)) == 0 && fputc('\n', file) != EOF;
	is_written &= fclose(file) == 0;
	if (!is_written)
		fprintf(stderr, "weft selftest: cannot write %s: %s\n", opts->report, strerror(errno));
	if (opts->json) {
		dump_json(json_incref(report), JSON_INDENT(2) | JSON_REAL_PRECISION(6));
	} else if (is_written) {
		printf("result: %s; the report is in %s\n", selftest_result_name(worst), opts->report);
	}
	json_decref(report);
	json_decref(client.status);
	free(pattern);
	if (stream_interrupted)
		return 128 + (int)stream_interrupted;
	return is_written ? (int)worst - SELFTEST_OK : STATUS_USAGE;
}

int command_selftest(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.doc = "Checks the network between two hosts: message sizes, MTU, loss, speed and failover.\v"
		       "Exit status: 0 no problems, 1 something reduces performance, 2 something fails."};
	struct selftest_opts opts = {.report = "weft-selftest.json",
				     .size_max_bytes = SELFTEST_MESSAGE_MAX,
				     .duration_ns = SECOND_NS};
	FILE *file;

	parse_arguments(&argp, argc, argv, &opts);
	stream_catch_signals();
	if (opts.listen)
		return selftest_listen(&opts);
	file = fopen(opts.report, "we"); /* first, so that a bad path wastes no run */
	if (!file)
		usage_error("--report: cannot write %.200s: %s", opts.report, strerror(errno));
	selftest_log_start();
	return run_client(&opts, file);
}
