/* SPDX-License-Identifier: Apache-2.0 */
/* `weft config namespaces`. */
#include "config/config.h"

#include <inttypes.h>

static int print_json(const struct weft_config_namespace *ns, void *user)
{
	(void)user;
	print_json_line(json_pack("{ss sI sI sb}", "namespace", ns->name, "paths", (json_int_t)ns->paths, "used_bytes",
				  (json_int_t)ns->used_bytes, "schema", ns->has_schema));
	return 0;
}

static int print_row(const struct weft_config_namespace *ns, void *user)
{
	bool *has_heading = user;

	if (!*has_heading)
		printf("%-24s %10s %12s  %s\n", "NAMESPACE", "PATHS", "BYTES", "SCHEMA");
	*has_heading = true;
	printf("%-24s %10" PRIu64 " %12" PRIu64 "  %s\n", ns->name, ns->paths, ns->used_bytes,
	       ns->has_schema ? "yes" : "no");
	return 0;
}

static int list_namespaces(struct config *config)
{
	bool has_heading = false;

	return weft_config_namespaces(config->cluster.control, config->how, cluster_deadline(&config->cluster),
				      config->cluster.json ? print_json : print_row, &has_heading);
}

int config_namespaces(int argc, char **argv)
{
	static const struct config_verb verb = {
		.doc = "Lists the namespaces, each with its number of paths and the bytes that count towards the quota.",
		.options = "R",
		.run = list_namespaces,
	};

	return config_run(&verb, argc, argv);
}
