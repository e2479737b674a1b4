/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config import`, `export`, `validate` and `schema`.
 */
#include "config/config.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <weft/clock.h>

static void on_diff(const char *path, const struct weft_value *before, const struct weft_value *after, void *diffs)
{
	if (diffs) {
		json_array_append_new(diffs, diff_json(path, before, after));
	} else {
		print_diff(path, before, after);
		putchar('\n');
	}
}

/* Either may be NULL. */
static int import_files(struct config *config, const char *document, const char *schema)
{
	json_t *diffs = config->cluster.json ? json_array() : NULL;
	struct weft_config_import_opts opts;
	struct weft_config_result result;
	int rc;

	weft_config_import_opts_init(&opts, sizeof opts);
	opts.ns = config->ns;
	opts.folder = config->folder;
	opts.prune = config->prune;
	opts.flags = config->flags;
	if (config->batch)
		opts.batch_timeout_ns = cluster_deadline(&config->cluster) - weft_clock_now(weft_clock_real());
	opts.on_diff = on_diff;
	opts.on_note = config_note;
	opts.user = diffs;
	rc = config_read_file(document, &opts.document);
	if (rc == 0)
		rc = config_read_file(schema, &opts.schema);
	/* That is what a pipe brings when the command before it has failed. */
	if (rc == 0 && ((document && !opts.document.len_bytes) || (schema && !opts.schema.len_bytes)))
		rc = weft_set_error(WEFT_EINVAL, "%s is empty; write {} if that is meant",
				    schema && !opts.schema.len_bytes ? opts.schema.name : opts.document.name);
	if (rc == 0)
		rc = weft_config_import(config->cluster.control, &opts, cluster_deadline(&config->cluster), &result);
	if (rc == 0)
		print_result(config, &result, json_incref(diffs));
	json_decref(diffs);
	config_free_file(&opts.schema);
	config_free_file(&opts.document);
	return rc;
}

static int import_document(struct config *config)
{
	return import_files(config, config->words[0], config->schema);
}

int config_import(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "FILE",
		.doc = "Sets the paths of FILE (- is standard input) that differ, in one transaction, and shows the difference."
		       "\vA mapping is a folder of paths; with !map before it, it is one value.",
		.options = "nupBSdo",
		.words_min = 1,
		.words_max = 1,
		.run = import_document,
	};

	return config_run(&verb, argc, argv);
}

static int export_folder(struct config *config)
{
	struct weft_config_range range = config_range(config);
	uint64_t as_of;
	char *text;
	int rc = weft_config_export(config->cluster.control, &range, cluster_deadline(&config->cluster), &text, &as_of);

	if (rc < 0)
		return rc;
	if (config->cluster.json)
		print_json_line(json_pack("{sI ss}", "as_of", (json_int_t)as_of, "yaml", text));
	else
		printf("# namespace %s at revision %" PRIu64 "\n%s\n", config->ns, as_of, text);
	free(text);
	return 0;
}

int config_export(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "[FOLDER]",
		.doc = "Prints the namespace, or FOLDER, as of one revision, for `weft config import`. Paths with a lease are left out.",
		.options = "nRa",
		.words_max = 1,
		.run = export_folder,
	};

	return config_run(&verb, argc, argv);
}

static int fetch_schema(struct config *config, struct weft_config_entry **out)
{
	return weft_config_schema(config->cluster.control, config->ns, config->how, cluster_deadline(&config->cluster),
				  out);
}

static int fetch_schema_text(struct config *config, struct weft_yaml *out)
{
	struct weft_config_entry *entry;
	char *text;
	int rc = fetch_schema(config, &entry);

	if (rc < 0)
		return rc;
	rc = weft_value_to_yaml(&entry->value, WEFT_YAML_BLOCK, &text);
	if (rc == 0)
		*out = (struct weft_yaml){.text = text, .len_bytes = strlen(text), .name = "the namespace's schema"};
	free(entry);
	return rc;
}

static bool check_validate(const struct config *config)
{
	if (!config->word_count && !config->schema)
		usage_error("it takes FILE, --schema, or both; the file of weftd is checked by `weftd --check-config`");
	return !config->schema;
}

static int validate(struct config *config)
{
	struct weft_yaml document = {0}, schema = {0};
	int rc = config_read_file(config->words[0], &document);

	if (rc == 0)
		rc = config->schema ? config_read_file(config->schema, &schema) : fetch_schema_text(config, &schema);
	if (rc == 0)
		rc = weft_config_validate_notes(&document, &schema, config_note, NULL);
	if (rc == 0 && config->cluster.json)
		print_json_line(json_pack("{sb}", "valid", true));
	else if (rc == 0)
		printf("%s is valid\n", document.text ? document.name : schema.name);
	config_free_file(&schema);
	config_free_file(&document);
	return rc;
}

int config_validate(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "FILE\n--schema=FILE [FILE]",
		.doc = "Checks that FILE, as a whole namespace, matches the schema. With --schema it needs no cluster.",
		.options = "nS",
		.words_max = 1,
		.check = check_validate,
		.run = validate,
	};

	return config_run(&verb, argc, argv);
}

static int print_schema(struct config *config)
{
	struct weft_config_entry *entry;
	int rc = fetch_schema(config, &entry);

	if (rc < 0)
		return rc;
	if (config->cluster.json) {
		print_json_line(entry_json(entry));
	} else {
		print_value(&entry->value, WEFT_YAML_BLOCK);
		putchar('\n');
	}
	free(entry);
	return 0;
}

static bool check_schema(const struct config *config)
{
	if (config->word_count + config->remove + config->history > 1)
		usage_error("it takes only one of FILE, --remove and --history");
	return true;
}

static int run_schema(struct config *config)
{
	static const struct weft_config_op removal = {.action = WEFT_CONFIG_SET_SCHEMA};

	if (config->remove)
		return config_commit(config, (struct weft_config_txn){.ops = &removal, .op_count = 1});
	if (config->history)
		return config_print_history(config, NULL);
	return config->word_count ? import_files(config, NULL, config->words[0]) : print_schema(config);
}

int config_schema(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "[FILE]",
		.doc = "Prints the namespace's schema, or sets it from FILE if all existing values match.",
		.options = "nRxHd",
		.words_max = 1,
		.check = check_schema,
		.run = run_schema,
	};

	return config_run(&verb, argc, argv);
}
