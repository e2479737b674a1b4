/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config compact` and `limits`: how much the cluster keeps.
 */
#include "config/config.h"

#include <inttypes.h>

static bool check_compact(const struct config *config)
{
	parse_unsigned("REVISION", config->words[0]);
	return true;
}

static int compact(struct config *config)
{
	uint64_t revision = parse_unsigned("REVISION", config->words[0]);
	int rc = weft_config_compact(config->cluster.control, revision, cluster_deadline(&config->cluster));

	if (rc == 0 && config->cluster.json)
		print_json_line(json_pack("{sI}", "compacted", (json_int_t)revision));
	else if (rc == 0)
		printf("the changes up to revision %" PRIu64 " are forgotten\n", revision);
	return rc;
}

int config_compact(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "REVISION",
		.doc = "Discards the history of all namespaces up to and including REVISION. Current values stay.",
		.options = "",
		.words_min = 1,
		.words_max = 1,
		.check = check_compact,
		.run = compact,
	};

	return config_run(&verb, argc, argv);
}

static json_t *usage_json(const struct weft_config_usage *usage)
{
	return json_pack("{sI sI sI sI sI sI sI}", "revision", (json_int_t)usage->revision, "compacted",
			 (json_int_t)usage->compacted, "keys", (json_int_t)usage->keys, "used_bytes",
			 (json_int_t)usage->used_bytes, "quota_bytes", (json_int_t)usage->quota_bytes,
			 "history_used_bytes", (json_int_t)usage->history_used_bytes, "history_bytes",
			 (json_int_t)usage->history_bytes);
}

static void print_usage(const struct weft_config_usage *usage)
{
	const double mib = 1 << 20;

	printf("stored   %.2f of %.2f MiB, %" PRIu64 " keys, at revision %" PRIu64 "\n", usage->used_bytes / mib,
	       usage->quota_bytes / mib, usage->keys, usage->revision);
	printf("history  %.2f of %.2f MiB, all changes after revision %" PRIu64 "\n", usage->history_used_bytes / mib,
	       usage->history_bytes / mib, usage->compacted);
}

static int limits(struct config *config)
{
	struct cluster *cluster = &config->cluster;
	struct weft_config_usage usage;
	int rc = 0;

	if (config->quota_bytes || config->history_bytes)
		rc = weft_config_set_limits(cluster->control, config->quota_bytes, config->history_bytes,
					    cluster_deadline(cluster));
	if (rc == 0)
		rc = weft_config_describe(cluster->control, cluster_deadline(cluster), &usage);
	if (rc == 0 && cluster->json)
		print_json_line(usage_json(&usage));
	else if (rc == 0)
		print_usage(&usage);
	return rc;
}

int config_limits(int argc, char **argv)
{
	static const struct config_verb verb = {
		.doc = "Shows or sets the quota of the store, which includes the registry, and the size of its history.",
		.options = "qk",
		.run = limits,
	};

	return config_run(&verb, argc, argv);
}
