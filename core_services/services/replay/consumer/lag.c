/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/consumer/lag.h"

#include "client/client.h"
#include "replay/consumer/store.h"

#include <sys/param.h>
#include <weft/metrics.h>

#define SCAN_NS (2 * REPLAY_SECOND_NS)
#define SCAN_TIMEOUT_NS (30 * REPLAY_SECOND_NS)

struct group_gauge {
	struct group_gauge *next;
	struct weft_metric *metric;
	uint64_t lag_bytes; /* of the partitions that this scan has read */
	char name[CONSUMER_NAME_MAX + 1];
};

/* Removes the gauges from *from on, up to that one. */
static void remove_gauges(struct group_gauge **from, const struct group_gauge *kept)
{
	while (*from != kept) {
		struct group_gauge *gauge = *from;

		*from = gauge->next;
		weft_metric_close(&gauge->metric);
		free(gauge);
	}
}

/* The gauges that the scan has passed over are those of deleted groups. NULL without memory. */
static struct group_gauge *enter_group(struct consumer_lag *lag, const char *name)
{
	struct group_gauge *gauge = *lag->next;

	while (gauge && strcmp(gauge->name, name) != 0)
		gauge = gauge->next;
	if (gauge) {
		remove_gauges(lag->next, gauge);
	} else if ((gauge = calloc(1, sizeof *gauge))) {
		stpcpy(gauge->name, name);
		gauge->next = *lag->next;
		*lag->next = gauge;
	} else {
		return NULL;
	}
	gauge->lag_bytes = 0;
	lag->next = &gauge->next;
	return gauge;
}

static bool decode_text(const Pb__Change *change, char text[CONSUMER_VALUE_BYTES])
{
	struct weft_value value;

	if (weft_value_decode(change->value.data, change->value.len, &value) < 0 || value.type != WEFT_VALUE_BYTES ||
	    value.len_bytes >= CONSUMER_VALUE_BYTES)
		return false;
	*(char *)mempcpy(text, value.bytes, value.len_bytes) = '\0';
	return true;
}

/* Keys come in order, so a group's definition precedes its partitions. */
static int on_key(const Pb__Change *change, uint64_t as_of, void *user)
{
	struct consumer_lag *lag = user;
	const struct recording *log = lag->log;
	const char *key = change->key + 1 + strlen(CONSUMER_NAMESPACES), *path = strchr(key, '/');
	char name[CONSUMER_NAME_MAX + 1], text[CONSUMER_VALUE_BYTES];
	struct consumer_partition partition;
	struct consumer_group group;

	(void)as_of;
	if (!log || !path || path - key > CONSUMER_NAME_MAX || !decode_text(change, text))
		return 0;
	*(char *)mempcpy(name, key, (size_t)(path++ - key)) = '\0';
	if (strcmp(path, CONSUMER_DEFINITION_PATH) == 0 && weft__consumer_definition_decode(text, &group) &&
	    group.recording == log->recording) {
		lag->current = enter_group(lag, name);
	} else if (lag->current && strcmp(lag->current->name, name) == 0 &&
		   weft__consumer_partition_decode(text, &partition)) {
		const struct consumer_position end = {log->shared.id, .block = recording_commit(log)};

		lag->current->lag_bytes = MAX(lag->current->lag_bytes,
					      consumer_lag_bytes(partition.position, recording_start(log), end));
	}
	return 0;
}

/* After an error the series end, since no value is better than one that stands still. */
static void on_end(int status, uint64_t as_of, void *user)
{
	struct consumer_lag *lag = user;

	(void)as_of;
	remove_gauges(status == 0 && lag->log ? lag->next : &lag->gauges, NULL);
	lag->next = NULL;
	lag->current = NULL;
	for (struct group_gauge *gauge = lag->gauges; gauge; gauge = gauge->next) {
		const struct weft_label label = {"group", gauge->name};
		const struct weft_metric_opts opts = {sizeof opts, "weft_consumer_lag_bytes", .label_count = 1,
						      .labels = &label};

		if (gauge->metric || weft_metric_open(&opts, &gauge->metric) == 0)
			weft_metric_set(gauge->metric, (int64_t)gauge->lag_bytes);
	}
}

void weft__consumer_lag_poll(struct consumer_lag *lag, struct weft_control *control, const struct recording *log)
{
	char prefix[1 + sizeof CONSUMER_NAMESPACES] = {KEY_CONFIG};
	struct client_scan scan = {.how = WEFT_CONFIG_STALE, .each = on_key, .end = on_end, .user = lag};

	lag->log = log;
	if (!log && !lag->next)
		remove_gauges(&lag->gauges, NULL);
	if (!log || lag->next || replay_now() < lag->scan_ns)
		return;
	scan.prefix = (struct key){prefix, (size_t)(stpcpy(prefix + 1, CONSUMER_NAMESPACES) - prefix)};
	lag->scan_ns = replay_now() + SCAN_NS;
	lag->next = &lag->gauges;
	if (weft__client_scan(control, &scan, replay_now() + SCAN_TIMEOUT_NS) < 0)
		on_end(-WEFT_EAGAIN, 0, lag);
}

void weft__consumer_lag_close(struct consumer_lag *lag)
{
	remove_gauges(&lag->gauges, NULL);
}
