/* SPDX-License-Identifier: Apache-2.0 */
/* `weft leave`: removes this host or another from the cluster, and revokes its certificate. */
#include "host/diagnosis.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/saved_recordings.h>

#define STALE 1
#define LOCK_POLL_US 200000
#define LEAVE_THERE "run `weft leave` there while its weftd runs"

enum { OPTION_FORCE = 256 };

struct leave {
	struct install install;
	const char *name;
	bool is_forced, has_lock;

	/* From the last check. */
	bool has_answered; /* the host has listed its blobs */
	bool may_have_pins, has_majority_without;
	json_int_t crl_revision;
};

static const struct argp_option options[] = {
	{"force", OPTION_FORCE, NULL, 0,
	 "with NAME, also if data is lost; without, only stop weftd and delete this host's files", 0},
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
	} else {
		return install_option(&leave->install, key, arg);
	}
	return 0;
}

/* Waits for other hosts that are leaving, for the timeout each. */
static int lock(struct leave *leave, struct enrollment_client *client, const char *name)
{
	char holder[WEFT_NAME_MAX + 1] = "";

	for (uint64_t since_ns = 0;; usleep(LOCK_POLL_US)) {
		json_t *reply = NULL;
		int rc = enrollment_call(client, json_pack("{ssss}", "type", "lock", "name", name), &reply);
		uint64_t time_ns = weft_clock_now(weft_clock_real());

		if (strcmp(holder, message_text(reply, "holder")) != 0)
			since_ns = time_ns;
		snprintf(holder, sizeof holder, "%s", message_text(reply, "holder"));
		json_decref(reply);
		client->may_have_acted = false;
		leave->has_lock = rc == 0 && !*holder;
		if (!*holder)
			return rc == -WEFT_EPROTO ? 0 : rc; /* version 0.3.0 has no lock */
		if (time_ns - since_ns >= client->timeout_ns)
			return weft_set_error(
				WEFT_EEXIST,
				"%s is leaving, and hosts leave one at a time: try again later, or repeat `weft leave %s` if that was interrupted",
				holder, holder);
	}
}

/* Releases the lock after a failure. Returns rc, and keeps its message. */
static int unlock(const struct leave *leave, struct enrollment_client *client, const char *name, int rc)
{
	bool is_stopped = name == leave->install.name && !install_find_weftd(&leave->install);
	char message[512];

	if (rc == 0 || !leave->has_lock)
		return rc;
	snprintf(message, sizeof message, "%s", weft_last_error());
	client->timeout_ns = leave->install.timeout_ns;
	(void)enrollment_call(client, json_pack("{sssssb}", "type", "unlock", "name", name, "stopped", is_stopped),
			      NULL);
	return weft_set_error(-rc, "%s", message);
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

static int refuse(const char *name, const char *reason, const char *remedy)
{
	return weft_set_error(WEFT_EEXIST, "%s %s: %s, or give that up with `weft leave %s --force`", name, reason,
			      remedy, name);
}

/* A hand-over accounts for the blobs itself, so the check before it leaves them out. */
static int check_not_needed(struct leave *leave, struct enrollment_client *client, const char *name,
			    bool will_hand_over)
{
	json_t *reply = NULL, *need;
	size_t i;
	int rc;

	if (leave->is_forced)
		return 0;
	rc = enrollment_call(client,
			     json_pack("{sssssb}", "type", "status", "leaving", name, "running", will_hand_over),
			     &reply);
	json_array_foreach(json_object_get(reply, "needs"), i, need) {
		bool is_cache = strcmp(text_field(need, "service"), "cache") == 0;

		if (!will_hand_over || !is_cache)
			rc = refuse(name, text_field(need, "text"),
				    is_cache ? LEAVE_THERE : "start a recorder on another host");
	}
	if (reply && !json_object_get(reply, "needs"))
		rc = refuse(name, "may have the last copy of some data, which an older voter cannot check",
			    "upgrade the voters");
	if (rc == 0 && flag_field(reply, "is_older"))
		rc = refuse(name, "runs an older weftd, and may have the last copy of blobs that are pinned there",
			    "upgrade it");
	leave->has_answered = flag_field(reply, "has_answered");
	leave->may_have_pins = flag_field(reply, "may_have_pins");
	leave->has_majority_without = flag_field(reply, "has_majority_without");
	leave->crl_revision = json_integer_value(json_object_get(reply, "crl_revision"));
	client->may_have_acted = false;
	json_decref(reply);
	return rc;
}

/* Returns STALE, and removes nothing, if a host was removed by force since the check: it may have had the other copy. */
static int ask_to_remove(const struct leave *leave, struct enrollment_client *client, const char *name)
{
	json_t *reply = NULL, *checked = leave->is_forced ? NULL : json_integer(leave->crl_revision);
	int rc = enrollment_call(client,
				 json_pack("{ss ss so*}", "type", "leave", "name", name, "crl_revision", checked),
				 &reply);

	if (flag_field(reply, "was_voter"))
		fprintf(stderr, "weft leave: %s was a voter, so its disk may still have the CA's key: wipe it\n", name);
	if (flag_field(reply, "is_stale"))
		rc = STALE;
	json_decref(reply);
	return rc;
}

static int remove_other(struct leave *leave, struct enrollment_client *client)
{
	int rc;

	do {
		rc = leave->is_forced ? 0 : lock(leave, client, leave->name);
		rc = rc ?: check_not_needed(leave, client, leave->name, false);
		if (rc == 0 && !leave->has_answered && leave->may_have_pins)
			rc = refuse(leave->name,
				    "does not answer, and may have the last copy of blobs that are pinned there",
				    LEAVE_THERE);
		rc = rc ?: ask_to_remove(leave, client, leave->name);
	} while (rc == STALE);
	if (rc == 0 && !leave->has_answered)
		fprintf(stderr, "weft leave: any blobs or replicated data that only %s had are lost\n", leave->name);
	return unlock(leave, client, leave->name, rc);
}

/* weftd stops before it is removed, so that it can still hand over the data that only it has. */
static int hand_over(const struct leave *leave)
{
	const struct install *install = &leave->install;
	char path[PATH_MAX];
	struct stat status;
	int rc = install_stop(install);

	if (rc < 0 || leave->is_forced || stat(file_path(install->tls_dir, LOCK_FILE, path), &status) < 0 ||
	    status.st_size == HAND_OVER_DONE)
		return rc;
	return weft_set_error(
		WEFT_EIO,
		"%s: start weftd%s and run this command again, or give that data up with `weft leave %s --force`",
		status.st_size == HAND_OVER_FAILED
			? "weftd has stopped, but this host has the last copy of some blobs or replicated data"
			: "weftd has not stopped cleanly, so this host may have data that no other has",
		status.st_size == HAND_OVER_FAILED ? ", make room on other hosts," : "", install->name);
}

/* An earlier hand-over proves nothing, since the hosts that took the data may have lost it. */
static int check_self(struct leave *leave, struct enrollment_client *client)
{
	const struct install *install = &leave->install;
	bool is_running = install_find_weftd(install);
	int rc = check_not_needed(leave, client, install->name, is_running);

	if (rc == 0 && !is_running &&
	    (files_exist(install->cache_dir, "*.blob") || files_exist(install->data_dir, "replicated-data")))
		return refuse(install->name, "may have the last copy of some blobs or replicated data",
			      "start weftd and run this command again");
	return rc;
}

static int remove_self(struct leave *leave, struct enrollment_client *client)
{
	const struct install *install = &leave->install;
	const struct unit_state unit = install_unit_state(install);
	struct diagnosis found;
	int rc = diagnose(install, NULL, &found);

	if (rc == 0 && found.fault == FAULT_COPY) /* it would remove the original */
		rc = weft_set_error(WEFT_EEXIST, "%s", found.text);
	client->group = found.group;
	diagnosis_fini(&found);
	rc = rc ?: lock(leave, client, install->name);
	rc = rc ?: leave->is_forced ? 0 : check_self(leave, client);
	/* If the others are a majority, the vote goes last, so that a refusal leaves this host its role. */
	if (rc == 0 && leave->has_majority_without && client->servers.count > 1)
		rc = hand_over(leave);
	rc = rc ?: give_up_vote(client) ?: install_stop(install);
	if (rc == -ENROLLMENT_EREMOVED && !leave->is_forced && files_exist(install->cache_dir, "*.blob"))
		return refuse(install->name, "has been removed, but may have the last copy of some blobs",
			      "move the files *.blob out of its cache_dir");
	/* weftd may have stopped before it learned who has taken over, and a repeated command must find them. */
	rc = rc ?: install_save_servers(install, &client->servers) ?: hand_over(leave);
	rc = rc ?: ask_to_remove(leave, client, install->name);
	if (rc == STALE)
		rc = refuse(install->name, "may have handed its data to a host that has been removed since",
			    "start weftd and run this command again");
	if (rc == -WEFT_EUNREACHABLE || rc == -WEFT_ETIMEDOUT)
		weft_set_error(-rc, "%s; run this command again, or give --force if the cluster is gone",
			       weft_last_error());
	return rc == -ENROLLMENT_EREMOVED
		       ? 0
		       : install_restore_unit(install, unit, unlock(leave, client, install->name, rc));
}

/* With its saved recordings, this host's publishers would keep waiting for the cluster's recorders. */
static int delete_files(const struct install *install)
{
	int rc = install_stop(install) ?: install_disable(install);

	return rc ?: weft__saved_recordings_delete(install->cluster, install->name, install->runtime_dir) ?: install_remove(install);
}

static void report(const struct leave *leave, const char *name, bool is_local)
{
	if (leave->install.json)
		print_json_line(json_pack("{sssb}", "name", name, "revoked", !is_local));
	else if (is_local)
		printf("The files of %s are deleted. If its cluster has other hosts, and this was not a copy, run `weft leave %s` on a voter.\n",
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
	bool is_local;
	int rc;

	parse_arguments(&argp, argc, argv, &leave);
	install->ignores_bad_settings = is_local = leave.is_forced && !leave.name;
	rc = install_open_member(install, &client);
	if (is_local && (install->is_member || (rc == -WEFT_ENOENT && install->enrollment.any.sa_family)))
		rc = delete_files(install); /* even if the credentials are damaged or lost */
	else if (rc == 0 && leave.name && strcasecmp(leave.name, install->name) != 0)
		rc = remove_other(&leave, &client);
	else if (rc == 0)
		rc = remove_self(&leave, &client) ?: delete_files(install);
	if (rc == 0)
		report(&leave, leave.name ?: *install->name ? install->name : install->configured_name, is_local);
	return cluster_status(rc);
}
