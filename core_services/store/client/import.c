/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Import: lists a folder, and commits the difference to a document on condition that what was listed still holds. The cluster
 * checks the schema in any case; it is checked here as well because only here is known on which line a value stood.
 */
#include "client/client.h"
#include "client/folder.h"
#include "config/batches.h"
#include "state/store_private.h"
#include "value/document.h"
#include "value/rule.h"

#include <weft/log.h>
#include <weft/opts.h>

#define ATTEMPTS_MAX 8
/* A document of up to so many paths is guarded path by path, so that busy neighbours cannot keep it out. */
#define GUARDS_MAX 1024
/* More than one transaction can add, with a margin since the parser's count of paths is approximate. */
#define NEW_PATHS_MAX 65536u
#define BATCH_ADVICE "--batch allows several transactions"

struct import {
	struct weft_config_import_opts opts;
	char prefix[FOLDER_PREFIX_BYTES];
	struct items wanted;
	struct weft_value *schema;
	size_t paths_max; /* 0: no limit */
};

struct attempt {
	const struct import *import;
	struct weft_config_entry *schema; /* the cluster's, or NULL */
	const struct weft_value *rules;   /* the schema that will hold, if this version can read it */
	struct items found;               /* of what is wanted or to be pruned */
	uint64_t *right_since;            /* for each wanted path that need not be set, its revision */
	uint64_t as_of;
	struct weft_config_compare *compares;
	struct weft_config_op *ops;
	size_t compare_count, op_count;
};

static int blame(const struct weft_yaml *yaml, struct flaw *flaw)
{
	return weft__document_blame(yaml->text, yaml->len_bytes, yaml->name, flaw);
}

static void log_note(const char *path, const char *message, void *user)
{
	(void)path;
	(void)user;
	weft_log(WEFT_LOG_WARN, "config", "%s", message);
}

static int read_documents(struct import *import)
{
	const struct weft_config_import_opts *opts = &import->opts;
	const struct weft_yaml *schema = &opts->schema, *document = &opts->document;
	struct flaw flaw;
	struct reader reader = {&flaw, schema->name, opts->on_note ? opts->on_note : log_note, opts->user,
				import->paths_max};

	if (schema->text && !(weft__document_read(&reader, schema->text, schema->len_bytes, &import->schema) &&
			      weft__rule_check(import->schema, true, &flaw)))
		return blame(schema, &flaw);
	reader.name = document->name;
	if (!document->text ||
	    weft__tree_read(&reader, document->text, document->len_bytes, import->prefix, &import->wanted))
		return 0;
	if (flaw.code != WEFT_EQUOTA)
		return blame(document, &flaw);
	if (opts->batch_timeout_ns)
		return weft_set_error(WEFT_EQUOTA, "%s: %s, which exceeds the quota: see weft config limits",
				      document->name ?: "import", flaw.what);
	return weft_set_error(WEFT_EMSGSIZE, "%s: %s, too many for one transaction: " BATCH_ADVICE,
			      document->name ?: "import", flaw.what);
}

static uint64_t next_deadline(const struct import *import, uint64_t deadline_ns)
{
	uint64_t timeout_ns = import->opts.batch_timeout_ns;

	if (timeout_ns && __builtin_add_overflow(weft_clock_now(weft_clock_real()), timeout_ns, &deadline_ns))
		return WEFT_NEVER;
	return deadline_ns;
}

/* Only the difference must fit a transaction, so a document may have as many more paths as the store has keys. */
static int limit_paths(struct import *import, struct weft_control *control, uint64_t deadline_ns)
{
	struct weft_config_usage usage;
	int rc;

	if (import->opts.document.len_bytes <= NEW_PATHS_MAX)
		return 0;
	rc = weft_config_describe(control, next_deadline(import, deadline_ns), &usage);
	if (rc < 0)
		return rc;
	import->paths_max = usage.keys +
			    (import->opts.batch_timeout_ns ? usage.quota_bytes / STORE_OVERHEAD_BYTES : NEW_PATHS_MAX);
	return 0;
}

static void free_documents(struct import *import)
{
	weft__items_free(&import->wanted);
	weft_value_free(&import->schema);
}

int weft_config_validate_notes(const struct weft_yaml *document, const struct weft_yaml *schema,
			       weft_yaml_note_fn *on_note, void *user)
{
	struct import import = {.opts = {.document = *document, .schema = *schema, .on_note = on_note, .user = user}};
	int rc = read_documents(&import);
	struct flaw flaw;

	if (rc == 0 && document->text && schema->text &&
	    !(weft__tree_fits(&import.wanted, import.schema, &flaw) &&
	      weft__tree_has_required(&import.wanted, import.schema, &flaw)))
		rc = blame(document, &flaw);
	free_documents(&import);
	return rc;
}

int weft_config_validate(const struct weft_yaml *document, const struct weft_yaml *schema)
{
	return weft_config_validate_notes(document, schema, NULL, NULL);
}

static int check_schema(struct attempt *attempt, struct weft_control *control, uint64_t deadline_ns)
{
	const struct import *import = attempt->import;
	const struct weft_value *schema = import->schema;
	int rc = weft_config_schema(control, import->opts.ns, WEFT_CONFIG_LINEARIZABLE, deadline_ns, &attempt->schema);
	struct flaw flaw;

	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	/* One with keywords of a later version is left to the cluster. */
	if (!schema && attempt->schema && weft__rule_check(&attempt->schema->value, true, &flaw))
		schema = &attempt->schema->value;
	attempt->rules = schema;
	return !schema || weft__tree_fits(&import->wanted, schema, &flaw) ? 0 : blame(&import->opts.document, &flaw);
}

static const struct item *find(const struct items *tree, const char *path)
{
	return weft__tree_find(tree, path, strlen(path));
}

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	struct attempt *attempt = user;
	const struct import *import = attempt->import;
	const struct item *wanted = find(&import->wanted, entry->path);

	if (wanted && !entry->lease && weft_value_equal(wanted->value, &entry->value)) {
		attempt->right_since[wanted - import->wanted.at] = entry->revision;
		return 0;
	}
	return wanted || (import->opts.prune && !entry->lease) ? weft__folder_add(&attempt->found, entry) : 0;
}

static int no_memory(const struct import *import)
{
	return weft_set_error(WEFT_ENOMEM, "no memory to import %zu paths", import->wanted.count);
}

static int list(struct attempt *attempt, struct weft_control *control, uint64_t deadline_ns)
{
	const struct import *import = attempt->import;
	struct weft_config_range range = {.ns = import->opts.ns,
					  .prefix = import->prefix,
					  .how = WEFT_CONFIG_LINEARIZABLE};

	attempt->right_since = calloc(import->wanted.count + 1, sizeof *attempt->right_since);
	if (!attempt->right_since)
		return no_memory(import);
	return weft__client_list_stored(control, &range, deadline_ns, on_entry, attempt, &attempt->as_of);
}

static void add_op(struct attempt *attempt, enum weft_config_action action, const char *path, struct weft_value value)
{
	attempt->ops[attempt->op_count++] = (struct weft_config_op){.action = action, .path = path, .value = value};
}

static void add_compare(struct attempt *attempt, enum weft_config_test test, const char *path, uint64_t revision)
{
	attempt->compares[attempt->compare_count++] = (struct weft_config_compare){.test = test,
										   .path = path,
										   .revision = revision};
}

static int plan(struct attempt *attempt)
{
	const struct import *import = attempt->import;
	const struct items *wanted = &import->wanted, *found = &attempt->found;
	bool by_path = !import->opts.prune && wanted->count <= GUARDS_MAX;

	attempt->ops = calloc(wanted->count + found->count + 1, sizeof *attempt->ops);
	attempt->compares = calloc(GUARDS_MAX, sizeof *attempt->compares);
	if (!attempt->ops || !attempt->compares)
		return no_memory(import);
	if (!by_path)
		add_compare(attempt, WEFT_CONFIG_IF_UNCHANGED, import->prefix, attempt->as_of);
	if (import->schema && !(attempt->schema && weft_value_equal(import->schema, &attempt->schema->value)))
		add_op(attempt, WEFT_CONFIG_SET_SCHEMA, NULL, *import->schema);
	for (size_t i = 0; i < found->count; i++)
		if (!find(wanted, found->at[i].key))
			add_op(attempt, WEFT_CONFIG_DELETE, found->at[i].key, (struct weft_value){0});
	for (size_t i = 0; i < wanted->count; i++) {
		if (!attempt->right_since[i])
			add_op(attempt, WEFT_CONFIG_SET, wanted->at[i].key, *wanted->at[i].value);
		else if (by_path)
			add_compare(attempt, WEFT_CONFIG_IF_REVISION, wanted->at[i].key, attempt->right_since[i]);
	}
	return 0;
}

static void tell(const struct attempt *attempt, const struct weft_config_op *op)
{
	const struct weft_config_import_opts *opts = &attempt->import->opts;
	const struct item *found = op->path ? find(&attempt->found, op->path) : NULL;
	struct weft_value before = {0};

	if (found)
		before = *found->value;
	else if (!op->path && attempt->schema)
		before = attempt->schema->value;
	opts->on_diff(op->path, &before, &op->value, opts->user);
}

static int commit(const struct attempt *attempt, struct weft_control *control, uint64_t deadline_ns,
		  struct weft_config_result *out)
{
	const struct weft_config_import_opts *opts = &attempt->import->opts;
	struct weft_config_txn txn = {
		.ns = opts->ns,
		.compares = attempt->compares,
		.compare_count = attempt->compare_count,
		.ops = attempt->ops,
		.op_count = attempt->op_count,
		.flags = opts->flags,
	};
	int rc = weft_config_commit(control, &txn, deadline_ns, out);

	for (size_t i = 0; rc == 0 && opts->on_diff && i < txn.op_count; i++)
		tell(attempt, &txn.ops[i]);
	return rc;
}

/* The sets and then the deletions, in an order that the schema accepts. *out is to be freed in any case. */
static int order_changes(const struct attempt *attempt, struct batch_change **out)
{
	static const enum weft_config_action actions[] = {WEFT_CONFIG_SET, WEFT_CONFIG_DELETE};
	struct batch_change *next = *out = calloc(attempt->op_count, sizeof **out);
	int rc = next ? 0 : no_memory(attempt->import);

	for (size_t i = 0; next && rc == 0 && i < 2; i++) {
		struct batch_change *first = next;

		for (const struct weft_config_op *op = attempt->ops; op < attempt->ops + attempt->op_count; op++)
			if (op->action == actions[i])
				*next++ = (struct batch_change){.path = op->path, .value = i ? NULL : &op->value};
		rc = weft__import_order(first, (size_t)(next - first), attempt->rules);
	}
	return rc;
}

/* A new schema goes first. As in a single transaction, it does not keep the import from changing what it fixes. */
static int commit_batch(const struct attempt *attempt, struct weft_control *control, const struct batch_change *changes,
			size_t count, bool is_first, struct weft_config_result *total)
{
	const struct weft_config_import_opts *opts = &attempt->import->opts;
	bool has_schema = attempt->ops[0].action == WEFT_CONFIG_SET_SCHEMA;
	struct weft_config_op *ops = calloc(count + 1, sizeof *ops);
	struct weft_config_txn txn = {.ns = opts->ns, .ops = ops, .flags = opts->flags};
	struct weft_config_result result = {.revision = attempt->as_of};
	int rc = 0;

	if (!ops)
		return no_memory(attempt->import);
	if (has_schema && is_first)
		ops[txn.op_count++] = attempt->ops[0];
	else if (has_schema)
		txn.flags |= WEFT_CONFIG_FORCE;
	for (const struct batch_change *change = changes; change < changes + count; change++)
		ops[txn.op_count++] = (struct weft_config_op){change->value ? WEFT_CONFIG_SET : WEFT_CONFIG_DELETE,
							      change->path,
							      .value = change->value ? *change->value
										     : (struct weft_value){0}};
	result.changes = (unsigned int)txn.op_count;
	if (is_first || !(opts->flags & WEFT_CONFIG_DRY_RUN)) /* the later ones depend on it */
		rc = weft_config_commit(control, &txn, next_deadline(attempt->import, 0), &result);
	for (size_t i = 0; rc == 0 && opts->on_diff && i < txn.op_count; i++)
		tell(attempt, &ops[i]);
	if (rc == 0)
		*total = (struct weft_config_result){result.revision, .changes = total->changes + result.changes};
	free(ops);
	return rc;
}

static int commit_batches(const struct attempt *attempt, struct weft_control *control, struct weft_config_result *out)
{
	size_t count = attempt->op_count - (attempt->ops[0].action == WEFT_CONFIG_SET_SCHEMA);
	struct weft_config_result total = {0};
	struct batch_change *changes;
	int rc = order_changes(attempt, &changes);

	for (size_t done = 0, part; rc == 0 && done < count; done += part) {
		part = weft__import_next_batch(changes + done, count - done);
		rc = commit_batch(attempt, control, changes + done, part, !done, &total);
	}
	free(changes);
	if (rc < 0 && total.changes)
		return weft_set_error(rc, "stopped after %u of %zu changes, which stay: %s", total.changes,
				      attempt->op_count, weft_last_error());
	if (rc == 0 && out)
		*out = total;
	return rc;
}

static int commit_any_size(const struct attempt *attempt, struct weft_control *control, uint64_t deadline_ns,
			   struct weft_config_result *out)
{
	int rc = commit(attempt, control, deadline_ns, out);

	if (rc != -WEFT_EMSGSIZE || attempt->op_count < 2)
		return rc;
	if (attempt->import->opts.batch_timeout_ns)
		return commit_batches(attempt, control, out);
	return weft_set_error(rc, "%s (the import has %zu changes; " BATCH_ADVICE ")", weft_last_error(),
			      attempt->op_count);
}

static int try_import(const struct import *import, struct weft_control *control, uint64_t deadline_ns,
		      struct weft_config_result *out)
{
	struct attempt attempt = {.import = import};
	int rc = check_schema(&attempt, control, next_deadline(import, deadline_ns));

	if (rc == 0 && import->opts.document.text)
		rc = list(&attempt, control, next_deadline(import, deadline_ns));
	if (rc == 0)
		rc = plan(&attempt);
	if (rc == 0)
		rc = commit_any_size(&attempt, control, next_deadline(import, deadline_ns), out);
	free(attempt.compares);
	free(attempt.ops);
	free(attempt.right_since);
	weft__items_free(&attempt.found);
	free(attempt.schema);
	return rc;
}

void weft_config_import_opts_init(struct weft_config_import_opts *opts, size_t size)
{
	const struct weft_config_import_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_config_import(struct weft_control *control, const struct weft_config_import_opts *opts, uint64_t deadline_ns,
		       struct weft_config_result *out)
{
	struct import import = {0};
	int rc = WEFT_OPTS_TAKE(weft_config_import_opts, &import.opts, opts);

	if (rc < 0)
		return rc;
	opts = &import.opts;
	if (!opts->document.text && (opts->prune || !opts->schema.text))
		return weft_set_error(WEFT_EINVAL, "an import needs a document, unless it only sets a schema");
	rc = weft__folder_prefix(opts->folder, import.prefix);
	if (rc == 0)
		rc = limit_paths(&import, control, deadline_ns);
	if (rc == 0)
		rc = read_documents(&import);
	if (rc == 0)
		rc = try_import(&import, control, deadline_ns, out);
	for (unsigned int i = 1; i < ATTEMPTS_MAX && (rc == -WEFT_ECONFLICT || rc == -WEFT_ECOMPACTED); i++)
		rc = try_import(&import, control, deadline_ns, out);
	free_documents(&import);
	return rc;
}
