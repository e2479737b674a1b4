/* SPDX-License-Identifier: Apache-2.0 */
/* `weft leave`: removes this host or another from the cluster, and revokes its certificate. */
#include "host/install.h"
#include "settings.h"

#include <string.h>
#include <sys/stat.h>
#include <weft_internal/saved_recordings.h>

enum { OPTION_FORCE = 256 };

struct leave {
	struct install install;
	const char *name;
	bool is_forced;
};

static const struct argp_option options[] = {
	{"force", OPTION_FORCE, NULL, 0, "only stop weftd and delete this host's files, without asking the cluster", 0},
	INSTALL_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct leave *leave = state->input;

	if (key == OPTION_FORCE) {
		leave->is_forced = true;
	} else if (key == ARGP_KEY_ARG && !leave->name) {
		if (member_name_check(arg) < 0)
			usage_error("%s", weft_last_error());
		leave->name = arg;
	} else if (key == ARGP_KEY_END && leave->name && leave->is_forced) {
		usage_error("--force is for this host, and takes no NAME");
	} else {
		return install_option(&leave->install, key, arg);
	}
	return 0;
}

static int ask_to_remove(struct enrollment_client *client, const char *name)
{
	json_t *reply = NULL;
	int rc = enrollment_call(client, json_pack("{ssss}", "type", "leave", "name", name), &reply);

	if (flag_field(reply, "was_voter"))
		fprintf(stderr, "weft leave: %s was a voter, so its disk may still have the CA's key: wipe it\n", name);
	json_decref(reply);
	return rc;
}

/* Passes on the vote and the CA's key. If no other host takes them, this one keeps its role. */
static int give_up_vote(struct enrollment_client *client)
{
	json_t *reply = NULL;
	int rc = enrollment_call(client, json_pack("{ss}", "type", "demote"), &reply);
	char message[512];

	rc = rc ?: servers_parse(message_text(reply, "servers"), &client->servers);
	json_decref(reply);
	if (rc == 0 || !client->may_have_acted)
		return rc;
	snprintf(message, sizeof message, "%s", weft_last_error());
	client->timeout_ns = 0;
	(void)enrollment_call(client, json_pack("{sssb}", "type", "demote", "undo", true), NULL);
	return weft_set_error(-rc, "%s", message);
}

/* weftd may have stopped before it learned who has taken over, and a repeated command must find them. */
static int save_servers(const struct install *install, const struct servers *servers)
{
	char path[PATH_MAX], text[SERVERS_TEXT_BYTES];

	return file_write(file_path(install->tls_dir, SERVERS_FILE, path), servers_format(servers, text), false);
}

static int check_handed_over(const struct install *install)
{
	char path[PATH_MAX];
	struct stat status;

	if (stat(file_path(install->tls_dir, LOCK_FILE, path), &status) < 0 || status.st_size == 0)
		return 0;
	return weft_set_error(
		WEFT_EIO,
		"weftd has not stopped cleanly, so this host may have data that no other has: start weftd, or give that data up with `weft leave %s` on a voter; then run this command again",
		install->name);
}

/* weftd stops before it is removed, so that it can still hand over the data that only it has. */
static int remove_self(const struct install *install, struct enrollment_client *client)
{
	int rc = give_up_vote(client);

	rc = rc ?: install_stop(install) ?: save_servers(install, &client->servers) ?: check_handed_over(install) ?: ask_to_remove(client, install->name);
	if (rc == -WEFT_EUNREACHABLE || rc == -WEFT_ETIMEDOUT)
		return weft_set_error(-rc, "%s; run this command again, or give --force if the cluster is gone",
				      weft_last_error());
	return rc == -ENROLLMENT_EREMOVED ? 0 : rc; /* it has been removed already */
}

/* Or this host's publishers would keep waiting for the cluster's recorders. Damaged settings must not keep the host from leaving. */
static int delete_saved_recordings(const struct install *install)
{
	struct settings *settings;
	int rc;

	if (settings_read(install->settings, NULL, &settings) < 0)
		return weft__saved_recordings_delete("weft", install->name, "");
	rc = weft__saved_recordings_delete(settings->of[SETTING_CLUSTER].text, install->name,
					   settings->of[SETTING_RUNTIME_DIR].text ?: "");
	settings_free(&settings);
	return rc;
}

static void report(const struct leave *leave, const char *name)
{
	if (leave->install.json)
		print_json_line(json_pack("{sssb}", "name", name, "revoked", !leave->is_forced));
	else if (leave->is_forced)
		printf("The files of %s are deleted. If its cluster has other hosts, run `weft leave %s` on a voter.\n",
		       name, name);
	else
		printf("%s has left the cluster, and its certificate is revoked.\n", name);
}

int command_leave(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse, "[NAME]",
		.doc = "Removes this host, or the host NAME, from the cluster and revokes its certificate. Without NAME, it also stops weftd and deletes its settings and data." INSTALL_EXIT_STATUS};
	struct enrollment_client client;
	struct leave leave = {0};
	struct install *install = &leave.install;
	int rc;

	parse_arguments(&argp, argc, argv, &leave);
	rc = install_open_member(install, &client);
	if (leave.is_forced && install->is_member)
		rc = 0; /* its files may be damaged */
	if (rc == 0 && leave.name && strcasecmp(leave.name, install->name) != 0)
		rc = ask_to_remove(&client, leave.name);
	else if (rc == 0)
		rc = (leave.is_forced ? 0 : remove_self(install, &client)) ?: install_stop(install) ?: delete_saved_recordings(install) ?: install_remove(install);
	if (rc == 0)
		report(&leave, leave.name ?: install->name);
	return cluster_status(rc);
}
