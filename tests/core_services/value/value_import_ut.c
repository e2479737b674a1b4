/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves with a real member what the command's test cannot: that an import is whole when another writer comes in between its
 * reading and its writing, and when memory runs out.
 */
#include "cluster.h"
#include "fault.h"
#include "said.h"
#include "suite.h"

#include <weft/config_yaml.h>

static struct weft_control *control;
/* Is set to 0 just before each of the next `intrusions` transactions of an import. */
static const char *intruder;
static unsigned int intrusions, commits;

typeof(weft_config_commit) __real_weft_config_commit, __wrap_weft_config_commit;

int __wrap_weft_config_commit(struct weft_control *by, const struct weft_config_txn *txn, uint64_t deadline_ns,
			      struct weft_config_result *out)
{
	struct weft_config_op op = {.action = WEFT_CONFIG_SET, .path = intruder, .value = weft_value_integer(0)};
	struct weft_config_txn other = {.ns = txn->ns, .ops = &op, .op_count = 1};

	if (commits++ < intrusions)
		CU_ASSERT(said(__real_weft_config_commit(by, &other, deadline_ns, NULL), NULL));
	return __real_weft_config_commit(by, txn, deadline_ns, out);
}

static int import(const char *ns, const char *text, bool prune)
{
	struct weft_config_import_opts opts;

	weft_config_import_opts_init(&opts, sizeof opts);
	opts.ns = ns;
	opts.document = (struct weft_yaml){text, strlen(text), "f"};
	opts.prune = prune;
	commits = 0;
	return weft_config_import(control, &opts, WEFT_NEVER, NULL);
}

static int export(const char *ns, char **text)
{
	struct weft_config_range range = {.ns = ns, .how = WEFT_CONFIG_LINEARIZABLE};

	return weft_config_export(control, &range, WEFT_NEVER, text, NULL);
}

static void check_holds(const char *ns, const char *wanted)
{
	char *text;

	CU_ASSERT_FATAL(said(export(ns, &text), NULL));
	CU_ASSERT(same_text(text, wanted));
	free(text);
}

static void an_import_begins_again_if_what_it_relies_on_changes(void)
{
	static const struct {
		const char *intruder;
		unsigned int intrusions;
		bool prune;
		unsigned int commits;
		const char *end;
	} rows[] = {
		{"a", 1, false, 2, "a: 1\nb: 2"},
		{"c", 1, false, 1, "a: 1\nb: 2\nc: 0"},
		{"c", 1, true, 2, "a: 1\nb: 2"},
		{"c", 8, true, 8, "a: 1\nb: 1\nc: 0"},
	};

	for (size_t i = 0; i < SUITE_COUNT(rows); i++) {
		CU_ASSERT(said(import("race", "{a: 1, b: 1}", true), NULL));
		intruder = rows[i].intruder;
		intrusions = rows[i].intrusions;
		CU_ASSERT_EQUAL(import("race", "{a: 1, b: 2}", rows[i].prune), intrusions == 8 ? -WEFT_ECONFLICT : 0);
		CU_ASSERT_EQUAL(commits, rows[i].commits);
		intrusions = 0;
		check_holds("race", rows[i].end);
	}
}

static void without_memory_an_import_is_all_or_nothing(void)
{
	static const char before[] = "a: 1\nb: 1", after[] = "b: 2\nc: 2";
	bool failed = true;

	for (unsigned int skip = 0; failed; skip++) {
		int imported, exported;
		char *text = NULL;

		CU_ASSERT(said(import("scarce", before, true), NULL));
		fault_arm(skip);
		imported = import("scarce", after, true);
		exported = export("scarce", &text);
		failed = fault_disarm();
		CU_ASSERT(imported == 0 || (failed && imported == -WEFT_ENOMEM));
		CU_ASSERT(exported == 0 ? same_text(text, imported == 0 ? after : before)
					: failed && exported == -WEFT_ENOMEM);
		free(text);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_import_begins_again_if_what_it_relies_on_changes),
		SUITE_CASE(without_memory_an_import_is_all_or_nothing),
	};
	struct cluster cluster = {.count = 1};
	int status;

	cluster_open(&cluster);
	control = cluster_connect(&cluster, 0);
	status = suite_main("import and export", cases, SUITE_COUNT(cases), argc, argv);
	weft_control_close(&control);
	cluster_close(&cluster);
	return status;
}
