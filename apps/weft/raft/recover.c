/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft raft recover DIR`: the last resort of a cluster whose majority is gone. It says what that costs, and asks.
 */
#include "common/cluster.h"
#include "enrollment/files.h"
#include "raft/raft.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/storage.h>

static const struct argp_option options[] = {
	{"yes", 'y', NULL, 0, "do not ask for confirmation; acknowledged changes may be lost", 0},
	{"json", OPTION_JSON, NULL, 0, "print JSON", 0},
	{0},
};

void raft_recovery_warn(const struct weft_storage_report *report)
{
	fprintf(stderr, "This makes %s the only member of the cluster %s. It cannot be undone.\n", report->name,
		report->cluster);
	fprintf(stderr,
		"- Changes that were acknowledged but have not reached this member are LOST. Its log has last term %" PRIu64
		"\n  and last index %" PRIu64
		": use the surviving member where `weft raft inspect` shows the highest.\n",
		report->last_term, report->last_index);
	if (report->last_index > report->commit_index)
		fprintf(stderr,
			"- Its entries after index %" PRIu64 " take effect, whether they were acknowledged or not.\n",
			report->commit_index);
	fputs("- Old members that reach this one STOP serving. Out of its reach, or if another is recovered, there can be TWO clusters.\n",
	      stderr);
	for (size_t i = 0; i < report->member_count; i++)
		if (report->members[i].id != report->id)
			fprintf(stderr, "- %s is dropped: run `weft repair` there, which keeps its credentials.\n",
				report->members[i].name);
}

int raft_recover(const char *dir, uint64_t *group)
{
	struct weft_storage_report *old = NULL;
	char path[PATH_MAX], text[96];
	int rc = weft_storage_inspect(dir, &old) ?: weft_storage_recover(dir, group);

	if (rc == 0) {
		snprintf(text, sizeof text, RECOVERY_PREFIX "%016" PRIx64 " %" PRIu64 " %" PRIu64 "\n", old->group,
			 old->last_term, old->last_index);
		(void)file_write(file_path(dir, RECOVERY_FILE, path), text,
				 false); /* or the others need --discard-log */
	}
	weft_storage_report_free(&old);
	return rc;
}

static int confirm(const struct weft_storage_report *report)
{
	char line[sizeof report->name + 2];

	if (!isatty(STDIN_FILENO))
		return weft_set_error(WEFT_ECANCELED, "nothing was changed: confirm on a terminal, or with --yes");
	fprintf(stderr, "To go on, type the member's name: ");
	if (!fgets(line, sizeof line, stdin))
		line[0] = 0;
	line[strcspn(line, "\n")] = 0;
	return strcmp(line, report->name) == 0 ? 0 : weft_set_error(WEFT_ECANCELED, "nothing was changed");
}

static int recover(const struct directory_request *request, const struct weft_storage_report *report)
{
	uint64_t group = 0;
	int rc;

	if (report->in_use)
		return weft_set_error(WEFT_EPERM, "the member %s is running: stop it first", report->name);
	if (report->damage[0])
		return weft_set_error(WEFT_EIO, "%s", report->damage);
	raft_recovery_warn(report);
	rc = request->yes ? 0 : confirm(report);
	if (rc == 0)
		rc = raft_recover(request->dir, &group);
	if (rc < 0)
		return rc;
	if (request->json)
		print_json_line(json_pack("{s:s,s:s,s:o}", "name", report->name, "cluster", report->cluster, "group",
					  json_sprintf("%016" PRIx64, group)));
	else
		printf("%s is the only member of the new group %016" PRIx64
		       ". Start it, then run `weft repair` on the others.\n",
		       report->name, group);
	return 0;
}

int command_raft_recover(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = parse_directory_request,
		.args_doc = "DIR",
		.doc = "Makes the stopped member that owns DIR the only member of its cluster. Use it only when a majority of the voters "
		       "is permanently lost: acknowledged changes may be lost.\v"
		       "Exit status: 0 on success, 1 if refused or failed, 2 for a usage error, 3 if it is not a data directory.",
	};
	struct weft_storage_report *report = NULL;
	struct directory_request request = {0};
	int rc;

	parse_arguments(&argp, argc, argv, &request);
	rc = weft_storage_inspect(request.dir, &report);
	if (rc == 0)
		rc = recover(&request, report);
	weft_storage_report_free(&report);
	return cluster_status(rc);
}
