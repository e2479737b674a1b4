/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What either side of `weft selftest` knows of itself: its node, log, settings and counters.
 */
#include "doctor/nics.h"
#include "selftest/selftest.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/metrics_reader.h>

#define LOG_LINES 100u
#define LINGER_NS UINT64_C(300000000)

static pthread_mutex_t log_lock = PTHREAD_MUTEX_INITIALIZER;
static json_t *log_lines;

static void keep_line(const char *component, const char *line)
{
	pthread_mutex_lock(&log_lock);
	if (!log_lines)
		log_lines = json_array();
	if (json_array_size(log_lines) == LOG_LINES)
		json_array_remove(log_lines, 0);
	json_array_append_new(log_lines, json_sprintf("%s %s", component, line));
	pthread_mutex_unlock(&log_lock);
}

static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)user;
	keep_line(component, line);
	if (level == WEFT_LOG_ERROR || strcmp(component, "security") == 0)
		weft_log_print("weft selftest: %s", line);
}

void selftest_log_start(void)
{
	weft_log_set_sink(on_line, WEFT_LOG_WARN, NULL);
}

json_t *selftest_log(void)
{
	json_t *copy;

	pthread_mutex_lock(&log_lock);
	copy = log_lines ? json_deep_copy(log_lines) : json_array();
	pthread_mutex_unlock(&log_lock);
	return copy;
}

bool selftest_has_logged(const char *text)
{
	json_t *lines = selftest_log();
	bool found = false;

	for (size_t i = 0; i < json_array_size(lines); i++)
		found |= strstr(json_string_value(json_array_get(lines, i)), text) != NULL;
	json_decref(lines);
	return found;
}

int selftest_open(struct weft_node_opts *opts, struct weft_node **node, struct weft_channel **channel)
{
	struct weft_channel_opts channel_opts;
	int rc;

	opts->worker_count = 0;
	opts->linger_ns = LINGER_NS;
	rc = weft_node_open(opts, node);
	if (rc < 0)
		return rc;
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.max_message_bytes = SELFTEST_MESSAGE_MAX;
	channel_opts.window_bytes = STREAM_WINDOW_BYTES;
	return weft_channel_open(*node, "weft.selftest", &channel_opts, channel);
}

/* A fixed list, so that no variable with a secret or a path to one gets into a report. */
static json_t *settings(void)
{
	static const char *const names[] = {
		"WEFT_LISTEN",       "WEFT_TRUST",           "WEFT_CONGESTION",    "WEFT_REQUIRE",
		"WEFT_PEER_TIMEOUT", "WEFT_CONNECT_TIMEOUT", "WEFT_VERBS_DEVICE",  "WEFT_RDMA_TRAFFIC_CLASS",
		"WEFT_DPDK_QUEUES",  "WEFT_DPDK_MTU",        "WEFT_DPDK_VLAN",     "WEFT_DPDK_HUGE_PAGES",
		"WEFT_SECURITY",     "WEFT_FAULT",           "WEFT_DPDK_SEGMENTS", "WEFT_STALL_TIMEOUT",
	};
	const char *device = secure_getenv("WEFT_DPDK_DEVICE");
	json_t *all = json_object();

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		if (secure_getenv(names[i]))
			json_object_set_new(all, names[i], json_string(secure_getenv(names[i])));
	if (device) /* without its arguments: memif takes a secret there */
		json_object_set_new(all, "WEFT_DPDK_DEVICE", json_stringn(device, strcspn(device, ",")));
	return all;
}

json_t *selftest_host(void)
{
	struct utsname system = {0};

	uname(&system);
	return json_pack("{s:s,s:s,s:s,s:i,s:o,s:o}", "version", weft_version(), "kernel", system.release,
			 "architecture", system.machine, "cpus", (int)sysconf(_SC_NPROCESSORS_ONLN), "settings",
			 settings(), "nics", nics_find(""));
}

json_t *selftest_counters(const char *peer)
{
	json_t *counters = json_object();
	struct weft_metrics_query query;
	struct weft_metrics *metrics = NULL;
	const struct weft_series *series;

	weft_metrics_query_init(&query, sizeof query);
	query.match = "weft_path_*";
	query.by = "peer";
	if (weft_metrics_open(&metrics) == 0 && weft_metrics_collect(metrics, WEFT_METRICS_PROCESS, &query) == 0)
		for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++)
			if (strcmp(weft_series_label(series, "peer"), peer) == 0)
				json_object_set_new(counters, series->name, json_real(series->value));
	weft_metrics_close(&metrics);
	return counters;
}
