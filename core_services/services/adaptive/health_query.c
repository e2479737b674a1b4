/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each member measures itself when the leader asks. It keeps its own history, so that a new leader sees what the last one saw.
 */
#include "health.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PEER_FORGOTTEN_PACKETS 0.01

void health_history_init(void *history, const char *self)
{
	((struct health_history *)history)->self = self;
}

void health_history_fini(void *history)
{
	json_decref(((struct health_history *)history)->counters);
	json_decref(((struct health_history *)history)->peers);
}

static double number(const json_t *object, const char *key)
{
	const json_t *value = json_object_get(object, key);

	return json_is_number(value) ? json_number_value(value) : NAN;
}

static void set_number(json_t *object, const char *key, double value)
{
	json_object_set_new(object, key, json_real(value));
}

static double measure_memory(struct health_history *history)
{
	uint64_t now_ns = weft_clock_now(weft_clock_real()), elapsed_ns = now_ns - history->sampled_ns;
	double total_kib = 0, available_kib = -1;
	FILE *file = fopen("/proc/meminfo", "re");
	char line[128];

	while (file && available_kib < 0 && fgets(line, sizeof line, file)) {
		if (strncmp(line, "MemTotal:", 9) == 0)
			total_kib = strtod(line + 9, NULL);
		else if (strncmp(line, "MemAvailable:", 13) == 0)
			available_kib = strtod(line + 13, NULL);
	}
	if (file)
		fclose(file);
	history->sampled_ns = now_ns;
	return available_kib < 0 ? NAN
				 : weft__health_memory_growth(&history->average_available_bytes, 1024 * available_kib,
							      1024 * total_kib, (double)elapsed_ns / 1e9);
}

/* Each series is followed on its own, because a sum goes down when a link closes. */
static void add_path_series(struct health_history *history, const struct weft_series *series, json_t *counters)
{
	const char *label = weft_series_label(series, "peer");
	char name[HEALTH_NAME_BYTES], key[(WEFT_METRIC_LABELS_MAX + 1) * (WEFT_METRIC_TEXT_MAX + 1)];
	size_t len = (size_t)snprintf(key, sizeof key, "%s", series->name);
	const char *field = strstr(series->name, "_sent_") ? "sent" : "lost";
	double before, increase;
	json_t *peer;

	snprintf(name, sizeof name, "%.*s", (int)strcspn(label, "/"), label);
	if (!json_object_get(history->peers, name))
		json_object_set_new(history->peers, name, json_pack("{sf sf}", "sent", 0.0, "lost", 0.0));
	peer = json_object_get(history->peers, name);
	if (strstr(series->name, "_rtt_")) {
		/* The best of the links to a peer: one to a busy thread says little about the network. */
		if (series->value > 0) {
			set_number(peer, "rtt_s", fmin(number(peer, "rtt_s"), series->value));
			set_number(peer, "lowest_rtt_s", fmin(number(peer, "lowest_rtt_s"), series->value));
		}
		return;
	}
	for (unsigned int i = 0; i < series->label_count && len < sizeof key; i++)
		len += (size_t)snprintf(key + len, sizeof key - len, " %s", series->labels[i].value);
	before = number(history->counters, key);
	increase = series->value >= before ? series->value - before : series->value;
	set_number(counters, key, series->value);
	if (history->counters) /* else it is the whole past */
		set_number(peer, field,
			   number(peer, field) + (strstr(series->name, "_spurious_") ? -increase : increase));
}

/* Gives the links, and ages their counts for the next round. */
static json_t *take_links(struct health_history *history)
{
	json_t *links = json_object(), *peer;
	const char *name;
	void *next;

	json_object_foreach_safe(history->peers, next, name, peer)
	{
		double sent = number(peer, "sent"), lost = fmax(0, number(peer, "lost"));
		double delay_s = number(peer, "rtt_s") - number(peer, "lowest_rtt_s");

		if (sent >= 1)
			json_object_set_new(links, name, json_pack("[fff]", sent, lost, fmax(0, delay_s)));
		set_number(peer, "sent", sent * HEALTH_DECAY);
		set_number(peer, "lost", lost * HEALTH_DECAY);
		if (json_object_del(peer, "rtt_s") < 0 && sent < PEER_FORGOTTEN_PACKETS)
			json_object_del(history->peers, name);
	}
	return links;
}

static json_t *answer(const json_t *request, void *user)
{
	const struct weft_metrics_query query = {.size = sizeof query,
						 .match = "weft_path_sent_packets_total,weft_path_lost_packets_total,"
							  "weft_path_spurious_losses_total,weft_path_rtt_seconds,"
							  "weft_raft_sync_seconds"};
	struct health_history *history = user;
	struct weft_metrics *metrics = NULL;
	double sync_s = NAN;
	json_t *counters;

	(void)request;
	if (weft_metrics_open(&metrics) < 0 || weft_metrics_collect(metrics, WEFT_METRICS_PROCESS, &query) < 0) {
		weft_metrics_close(&metrics);
		return NULL;
	}
	counters = json_object();
	history->peers = history->peers ?: json_object();
	for (size_t i = 0; i < weft_metrics_count(metrics); i++) {
		const struct weft_series *series = weft_metrics_at(metrics, i);

		if (strcmp(series->name, "weft_raft_sync_seconds") == 0)
			sync_s = series->value > 0 ? series->value : NAN;
		else if (strncmp(series->name, "weft_path_", 10) == 0)
			add_path_series(history, series, counters);
	}
	weft_metrics_close(&metrics);
	json_decref(history->counters);
	history->counters = counters;
	return json_pack("{s{so* so* so}}", history->self, "sync_s", json_real(sync_s), "memory_growth",
			 json_real(measure_memory(history)), "links", take_links(history));
}

static json_t *merge(const json_t *request, json_t *answers, void *user)
{
	json_t *merged = json_object();

	(void)request;
	(void)user;
	for (size_t i = 0; i < json_array_size(answers); i++)
		json_object_update(merged, json_array_get(answers, i));
	return merged;
}

const struct query_kind health_query = {"health", answer, merge, .is_slow = true};

/* ---- on the leader ---- */

/* Returns how many there are. Links to programs and to members that have not answered are left out. */
static size_t read_links(json_t *answers, const json_t *indices, struct health_link *links)
{
	const char *name, *peer;
	json_t *host, *values;
	size_t count = 0, from = 0;

	json_object_foreach(answers, name, host) {
		json_object_foreach(json_object_get(host, "links"), peer, values) {
			struct health_link *link = &links[count];

			*link = (struct health_link){.from = from,
						     .to = (size_t)json_integer_value(json_object_get(indices, peer))};
			count += json_object_get(indices, peer) && link->to != from &&
				 json_unpack(values, "[FFF]", &link->sent, &link->lost, &link->delay_s) == 0;
		}
		from++;
	}
	return count;
}

int health_measure(struct adaptive *adaptive, struct heal *heal, const struct policy_context *context,
		   size_t *member_count)
{
	json_t *result, *answers, *indices, *host;
	size_t host_count = 0, link_count = 0;
	struct health_report report;
	struct health_host *hosts;
	struct health_link *links;
	const char *name;
	int rc = adaptive_query(adaptive, health_query.name, NULL, &result);

	if (rc < 0)
		return rc;
	answers = json_object_get(result, "answer");
	indices = json_object();
	hosts = calloc(json_object_size(answers) + 1, sizeof *hosts);
	json_object_foreach(hosts ? answers : NULL, name, host) {
		json_object_set_new(indices, name, json_integer((json_int_t)host_count));
		hosts[host_count++] = (struct health_host){name, number(host, "sync_s"), number(host, "memory_growth")};
		link_count += json_object_size(json_object_get(host, "links"));
	}
	links = calloc(link_count + 1, sizeof *links);
	*member_count = host_count + json_array_size(json_object_get(result, "missing"));
	if (hosts && links &&
	    weft__health_assess(hosts, host_count, links, read_links(answers, indices, links), &report))
		weft__heal_step(heal, context, &report, *member_count);
	else
		rc = weft_set_error(WEFT_ENOMEM, "no memory to compare the hosts");
	free(links);
	free(hosts);
	json_decref(indices);
	json_decref(result);
	return rc;
}
