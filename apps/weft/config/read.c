/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config get` and `ls`.
 */
#include "config/config.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct weft_config_range config_range(const struct config *config)
{
	return (struct weft_config_range){
		.ns = config->ns,
		.prefix = config->word_count ? config->words[0] : "",
		.revision = config->revision,
		.how = config->how,
	};
}

/* A string is bare, for $(weft config get ...). */
static void print_got(const struct config *config, const struct weft_config_entry *entry)
{
	const struct weft_value *value = &entry->value;

	if (config->cluster.json) {
		print_json_line(entry_json(entry));
		return;
	}
	if (value->type == WEFT_VALUE_STRING || (value->type == WEFT_VALUE_BYTES && config->raw))
		fwrite(value->bytes, 1, value->len_bytes, stdout);
	else
		print_value(value, WEFT_YAML_BLOCK);
	if (!config->raw)
		putchar('\n');
}

/* Of all that begin with a path, the path itself is the first. */
static int on_first(const struct weft_config_entry *entry, void *user)
{
	const struct config *config = user;
	const char *path = config->words[0];

	if (strcmp(entry->path, path + (path[0] == '/')) != 0)
		return -WEFT_ENOENT;
	print_got(config, entry);
	return -WEFT_ECANCELED;
}

static int get_past(struct config *config)
{
	struct weft_config_range range = config_range(config);
	int rc = weft_config_list(config->cluster.control, &range, cluster_deadline(&config->cluster), on_first, config,
				  NULL);

	if (rc == 0 || rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOENT, "namespace %s had no path '%.200s' at revision %" PRIu64, range.ns,
				      range.prefix, range.revision);
	return rc == -WEFT_ECANCELED ? 0 : rc;
}

static int get(struct config *config)
{
	struct weft_config_entry *entry;
	int rc;

	if (config->revision)
		return get_past(config);
	rc = weft_config_fetch(config->cluster.control, config->ns, config->words[0], config->how,
			       cluster_deadline(&config->cluster), &entry);
	if (rc < 0)
		return rc;
	print_got(config, entry);
	free(entry);
	return 0;
}

int config_get(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH",
		.doc = "Prints the value at PATH: a string as it is, anything else as YAML.",
		.options = "nRaw",
		.words_min = 1,
		.words_max = 1,
		.run = get,
	};

	return config_run(&verb, argc, argv);
}

static int on_listed(const struct weft_config_entry *entry, void *user)
{
	const struct config *config = user;

	if (config->cluster.json) {
		print_json_line(entry_json(entry));
		return 0;
	}
	printf("%s = ", entry->path);
	print_value(&entry->value, WEFT_YAML_LINE);
	puts(entry->lease ? " (leased)" : "");
	return 0;
}

static int ls(struct config *config)
{
	struct weft_config_range range = config_range(config);

	hold_output();
	return weft_config_list(config->cluster.control, &range, cluster_deadline(&config->cluster), on_listed, config,
				NULL);
}

int config_ls(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "[PREFIX]",
		.doc = "Lists the paths that begin with PREFIX and their values, all as of one revision.",
		.options = "nRa",
		.words_max = 1,
		.run = ls,
	};

	return config_run(&verb, argc, argv);
}
