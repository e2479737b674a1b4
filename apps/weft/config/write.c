/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config set`, `cas` and `delete`.
 */
#include "config/config.h"

#include <stdlib.h>
#include <string.h>

int config_commit(struct config *config, struct weft_config_txn txn)
{
	struct weft_config_result result;
	int rc;

	txn.ns = config->ns;
	txn.flags = config->flags;
	rc = weft_config_commit(config->cluster.control, &txn, cluster_deadline(&config->cluster), &result);
	if (rc == 0)
		print_result(config, &result, NULL);
	return rc;
}

/* A script that tries for a lock again and again would otherwise use up the cluster's leases. Keeps the last error. */
static void give_back(struct cluster *cluster, uint64_t lease, int error)
{
	char why[512];

	snprintf(why, sizeof why, "%s", weft_last_error());
	weft_config_lease_revoke(cluster->control, lease, cluster_deadline(cluster));
	weft_set_error(error, "%s", why);
}

/* The new value is the last word, or in --file. condition may be NULL. */
static int set_if(struct config *config, const struct weft_config_compare *condition)
{
	struct weft_config_op op = {.action = WEFT_CONFIG_SET, .path = config->words[0]};
	struct weft_config_txn txn = {.compares = condition,
				      .compare_count = condition != NULL,
				      .ops = &op,
				      .op_count = 1};
	struct cluster *cluster = &config->cluster;
	struct weft_value *value;
	int rc = config_read_value(config, config->file ? NULL : config->words[config->word_count - 1], &value);

	if (rc < 0)
		return rc;
	op.value = *value;
	if (config->ttl_ns && !(config->flags & WEFT_CONFIG_DRY_RUN))
		rc = weft_config_lease_grant(cluster->control, config->ttl_ns, cluster_deadline(cluster), &op.lease);
	if (rc == 0)
		rc = config_commit(config, txn);
	if (rc == -WEFT_ECONFLICT && op.lease)
		give_back(cluster, op.lease, rc);
	weft_value_free(&value);
	return rc;
}

static bool check_set(const struct config *config)
{
	if (config->word_count + (config->file != NULL) != 2)
		usage_error("it takes PATH, and either VALUE or --file");
	return true;
}

static int set(struct config *config)
{
	return set_if(config, NULL);
}

int config_set(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH VALUE\n--file=FILE PATH",
		.doc = "Sets PATH.\vVALUE is an integer (8), a float (0.5), true or false, a list ('[a, b]'), a map ('{a: 1}'), "
		       "or else a string. Write -- before a negative number.",
		.options = "nsbftdo",
		.words_max = 2,
		.check = check_set,
		.run = set,
	};

	return config_run(&verb, argc, argv);
}

static bool check_cas(const struct config *config)
{
	if (config->word_count + config->has_revision + (config->file != NULL) != 3)
		usage_error("it takes PATH, either OLD or --revision, and either NEW or --file");
	return true;
}

static struct weft_config_compare by_revision(const struct config *config)
{
	return (struct weft_config_compare){.test = WEFT_CONFIG_IF_REVISION,
					    .path = config->words[0],
					    .revision = config->revision};
}

static int cas(struct config *config)
{
	struct weft_config_compare condition = by_revision(config);
	struct weft_value *old;
	int rc;

	if (config->has_revision)
		return set_if(config, &condition);
	rc = config_read_value(config, config->words[1], &old);
	if (rc < 0)
		return rc;
	condition.test = WEFT_CONFIG_IF_VALUE;
	condition.value = *old;
	rc = set_if(config, &condition);
	weft_value_free(&old);
	return rc;
}

int config_cas(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH OLD NEW\n--revision=REVISION PATH NEW",
		.doc = "Sets PATH to NEW if it has the value OLD, or was last changed at REVISION. If not, the exit status is 4.",
		.options = "nrsbftdo",
		.words_max = 3,
		.check = check_cas,
		.run = cas,
	};

	return config_run(&verb, argc, argv);
}

static bool check_delete(const struct config *config)
{
	if (!config->words[0][0]) /* most likely a variable that is not set */
		usage_error("PATH is empty; the whole namespace is deleted by --recursive /");
	return true;
}

static int delete_path(struct config *config)
{
	const char *path = config->words[0];
	struct weft_config_compare condition = by_revision(config);
	struct weft_config_op ops[2] = {{.action = WEFT_CONFIG_DELETE, .path = path}};
	struct weft_config_txn txn = {.compares = &condition,
				      .compare_count = config->has_revision,
				      .ops = ops,
				      .op_count = 1};
	char *below = NULL;
	int rc;

	if (config->recursive && path[strlen(path) - 1] == '/') {
		ops[0].action = WEFT_CONFIG_DELETE_PREFIX;
	} else if (config->recursive) {
		if (asprintf(&below, "%s/", path) < 0)
			return weft_set_error(WEFT_ENOMEM, "no memory for a path");
		ops[txn.op_count++] = (struct weft_config_op){.action = WEFT_CONFIG_DELETE_PREFIX, .path = below};
	}
	rc = config_commit(config, txn);
	free(below);
	return rc;
}

int config_delete(int argc, char **argv)
{
	static const struct config_verb verb = {
		.usage = "PATH",
		.doc = "Deletes PATH. A missing path is not an error.",
		.options = "nredo",
		.words_min = 1,
		.words_max = 1,
		.check = check_delete,
		.run = delete_path,
	};

	return config_run(&verb, argc, argv);
}
