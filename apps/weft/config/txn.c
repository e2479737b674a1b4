/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config txn`: a transaction, written as YAML.
 */
#include "config/config.h"

#include <stdlib.h>
#include <string.h>

static const char schema_text[] = "properties:\n"
				  "  if:\n"
				  "    properties:\n"
				  "      revision: {additionalProperties: {type: integer, minimum: 0}}\n"
				  "      value: {type: map}\n"
				  "  delete: {type: list, items: {type: string, minLength: 1}}\n"
				  "  set: {type: map}\n";

/* These two give an array, or NULL without memory. */
static struct weft_config_compare *compares_of(const struct weft_value *document, size_t *count)
{
	struct weft_value conditions = weft_value_find(document, "if");
	struct weft_value revisions = weft_value_find(&conditions, "revision");
	struct weft_value values = weft_value_find(&conditions, "value");
	struct weft_config_compare *compares = calloc(weft_value_count(&revisions) + weft_value_count(&values) + 1,
						      sizeof *compares);

	for (size_t i = 0; compares && i < weft_value_count(&revisions); i++)
		compares[(*count)++] = (struct weft_config_compare){
			.test = WEFT_CONFIG_IF_REVISION,
			.path = weft_value_key(&revisions, i),
			.revision = (uint64_t)weft_value_at(&revisions, i).integer,
		};
	for (size_t i = 0; compares && i < weft_value_count(&values); i++)
		compares[(*count)++] = (struct weft_config_compare){
			.test = WEFT_CONFIG_IF_VALUE,
			.path = weft_value_key(&values, i),
			.value = weft_value_at(&values, i),
		};
	return compares;
}

static struct weft_config_op *ops_of(const struct weft_value *document, size_t *count)
{
	struct weft_value deletes = weft_value_find(document, "delete"), sets = weft_value_find(document, "set");
	struct weft_config_op *ops = calloc(weft_value_count(&deletes) + weft_value_count(&sets) + 1, sizeof *ops);

	for (size_t i = 0; ops && i < weft_value_count(&deletes); i++) {
		const char *path = weft_value_at(&deletes, i).string;

		ops[(*count)++] = (struct weft_config_op){
			.action = path[strlen(path) - 1] == '/' ? WEFT_CONFIG_DELETE_PREFIX : WEFT_CONFIG_DELETE,
			.path = path,
		};
	}
	for (size_t i = 0; ops && i < weft_value_count(&sets); i++)
		ops[(*count)++] = (struct weft_config_op){
			.action = WEFT_CONFIG_SET,
			.path = weft_value_key(&sets, i),
			.value = weft_value_at(&sets, i),
		};
	return ops;
}

static int commit(struct config *config, const struct weft_value *document)
{
	struct weft_config_txn txn = {0};
	struct weft_config_compare *compares = compares_of(document, &txn.compare_count);
	struct weft_config_op *ops = ops_of(document, &txn.op_count);
	int rc;

	txn.compares = compares;
	txn.ops = ops;
	rc = compares && ops ? config_commit(config, txn)
			     : weft_set_error(WEFT_ENOMEM, "no memory for the transaction");
	free(ops);
	free(compares);
	return rc;
}

/* A transaction must not run without a condition or a change that its author meant it to have. */
static void on_note(const char *path, const char *message, void *is_strict)
{
	*(bool *)is_strict |= strcmp(path, "set") != 0 && strcmp(path, "delete") != 0;
	config_note(path, message, NULL);
}

static int read_transaction(const struct weft_yaml *file, const struct weft_value *schema, struct weft_value **out)
{
	bool is_strict = false;
	int rc = weft_value_from_yaml_notes(file->text, file->len_bytes, file->name, schema, on_note, &is_strict, out);

	if (rc < 0 || !is_strict)
		return rc;
	weft_value_free(out);
	return weft_value_from_yaml(file->text, file->len_bytes, file->name, schema, out); /* which refuses null */
}

static int run(struct config *config)
{
	struct weft_value *schema = NULL, *document = NULL;
	struct weft_yaml file = {0};
	int rc = config_read_file(config->words[0], &file);

	if (rc == 0)
		rc = weft_value_from_yaml(schema_text, strlen(schema_text), NULL, NULL, &schema);
	if (rc == 0)
		rc = read_transaction(&file, schema, &document);
	if (rc == 0)
		rc = commit(config, document);
	weft_value_free(&document);
	weft_value_free(&schema);
	config_free_file(&file);
	return rc;
}

int config_txn(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "FILE",
		.doc = "If all conditions in FILE (- is standard input) hold, deletes and then sets, as one revision. If not, the "
		       "exit status is 4.\vEach part of FILE may be left out:\n"
		       "    if: {revision: {lock: 0}, value: {db/host: old}}\n"
		       "    delete: [one/path, a/folder/]\n"
		       "    set: {db/host: new, db/port: 5433}",
		.options = "ndo",
		.words_min = 1,
		.words_max = 1,
		.run = run,
	};

	return config_run(&verb, argc, argv);
}
