/* SPDX-License-Identifier: Apache-2.0 */
/* `weft repair`: says why this host does not serve, plans the steps that fix that, and takes them. */
#include "host/diagnosis.h"
#include "host/network.h"
#include "raft/raft.h"

#include <string.h>
#include <unistd.h>

enum { OPTION_DRY_RUN = 256, OPTION_DISCARD_LOG, OPTION_RECOVER, OPTION_SERVER, OPTION_DATA_DIR };
/* The steps that can be undone come before the preflight. */
enum repair_step {
	STEP_STOP,
	STEP_ADDRESS,
	STEP_PREFLIGHT,
	STEP_SET_ASIDE,
	STEP_RECOVER,
	STEP_SEEDS,
	STEP_START,
	STEP_COUNT
};

static const struct {
	const char *name, *text;
} steps[STEP_COUNT] = {
	{"stop", "stop weftd"},
	{"address", "change the address in the settings to "},
	{NULL, NULL}, /* it changes nothing, so it is not reported */
	{"set-aside", "set Raft's log aside"},
	{"recover", "make this host the only member of its cluster"},
	{"seeds", "save the cluster's id and seeds"},
	{"start", "start weftd"},
};

struct repair {
	struct install install;
	bool is_dry_run, discards_log, recovers;
	const char *data_dir;
	struct servers servers; /* from --server */
	struct diagnosis found;
	bool plan[STEP_COUNT];
	struct host_network network;
	char address[ADDRESS_TEXT_BYTES], set_aside[PATH_MAX];
};

static const struct argp_option options[] = {
	{"dry-run", OPTION_DRY_RUN, NULL, 0, "only print the cause and the steps", 0},
	{"nic", OPTION_NIC, "NIC", 0, "move the member to this NIC's address", 0},
	{"address", OPTION_ADDRESS, "IP", 0, "move the member to this address", 0},
	{"server", OPTION_SERVER, "IP:PORT", 0, "a voter, if those that this host knows have gone or moved", 0},
	{"discard-log", OPTION_DISCARD_LOG, NULL, 0,
	 "set Raft's log aside in any case; acknowledged changes may be lost", 0},
	{"recover", OPTION_RECOVER, NULL, 0,
	 "restart a cluster that has lost its majority from this host; acknowledged changes may be lost", 0},
	{"data-dir", OPTION_DATA_DIR, "DIR", 0, "the data directory of a member that was set up by hand", 0},
	INSTALL_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct repair *repair = state->input;

	repair->is_dry_run |= key == OPTION_DRY_RUN;
	repair->discards_log |= key == OPTION_DISCARD_LOG;
	repair->recovers |= key == OPTION_RECOVER;
	if (key == OPTION_DATA_DIR)
		repair->data_dir = arg;
	if (key == OPTION_SERVER && servers_parse(arg, &repair->servers) < 0)
		usage_error("--server: %s", weft_last_error());
	if (repair->recovers && repair->discards_log)
		usage_error("--recover needs the log that --discard-log sets aside: give only one");
	if (repair->data_dir && (repair->install.dir || !*repair->data_dir))
		usage_error("--data-dir needs a directory, and does not go with --dir");
	return key >= OPTION_DRY_RUN && key <= OPTION_DATA_DIR ? 0 : install_option(&repair->install, key, arg);
}

static int check_key(const char *tls_dir)
{
	char path[PATH_MAX];
	EVP_PKEY *key = NULL;
	int rc = file_read_pem(file_path(tls_dir, "tls.key", path), &key, NULL, NULL);

	EVP_PKEY_free(key);
	return rc;
}

static int open_host(struct repair *repair)
{
	struct install *install = &repair->install;
	int rc;

	if (repair->data_dir) {
		install->dir = repair->data_dir; /* so that systemd is left alone */
		snprintf(install->data_dir, sizeof install->data_dir, "%s", repair->data_dir);
		return file_exists(install->data_dir, ".") ? 0 : file_error("use", install->data_dir);
	}
	rc = install_open(install);
	if (install->is_member && (rc < 0 || check_key(install->tls_dir) < 0))
		return weft_set_error(
			WEFT_ENOENT,
			"%s: restore that file, or run `weft leave --force`, which deletes this host's data, and then `weft join`",
			weft_last_error());
	if (rc == 0 && !install->has_settings)
		return weft_set_error(WEFT_ENOENT,
				      "there is no %s: give --dir, or --data-dir for a member that was set up by hand",
				      install->settings);
	if (rc == 0 && !install->is_member && install->enrollment.any.sa_family)
		return weft_set_error(
			WEFT_ENOENT,
			"the credentials in %s are missing: mount their disk, or run `weft leave %s` on a voter and then `weft join` here",
			install->tls_dir, install->configured_name);
	return rc;
}

/* ---- planning ---- */

/* Whether the saved seeds show that all these voters use their TCP port's address for UDP too, which those with bypass do not. */
static bool has_default_addresses(const struct repair *repair, const struct servers *voters)
{
	char text[ADDRESS_TEXT_BYTES];
	unsigned int matches = 0;
	json_t *file = NULL, *saved;
	size_t i;

	(void)cluster_file_read(repair->install.tls_dir, &file);
	json_array_foreach(json_object_get(file, "seeds"), i, saved) {
		const char *address = strchr(json_string_value(saved) ?: "", ':');

		for (unsigned int j = 0; address && j < voters->count; j++)
			matches += strcmp(address + 1, ip_address_format(&voters->addresses[j], text)) == 0;
	}
	json_decref(file);
	return matches && matches >= voters->count;
}

/* A voter that has no leader names no seed, and one that has just moved may still name its previous address. */
static int check_udp(const struct repair *repair, int udp_fd, const union ip_address *server, const json_t *reply,
		     bool is_default)
{
	const char *seed = json_string_value(json_array_get(json_object_get(reply, "seeds"), 0));
	char text[ADDRESS_TEXT_BYTES], guess[sizeof "udp:" + ADDRESS_TEXT_BYTES];
	int rc = network_check_udp(&repair->network, udp_fd, "", json_is_true(json_object_get(reply, "probed")));

	if (rc < 0 || (!seed && !is_default))
		return rc;
	snprintf(guess, sizeof guess, "udp:%s", ip_address_format(server, text));
	rc = network_check_udp(&repair->network, udp_fd, seed ?: guess, false);
	if (rc < 0 && is_default && seed && !strstr(seed, text))
		rc = network_check_udp(&repair->network, udp_fd, guess, false);
	return rc;
}

/*
 * A voter's TLS handshake shows that TCP passes, even while it has no leader. Members talk UDP, which is checked too if udp_fd is a
 * socket. Returns 1 if a voter passes, 0 if none answers, or the error of the last check.
 */
static int reach_voter(const struct repair *repair, struct enrollment_client client, const union ip_address *source,
		       int udp_fd)
{
	const struct servers all = repair->servers.count ? repair->servers : client.servers, saved = client.servers;
	char message[WEFT_ERROR_BYTES] = "";
	int rc = 0;

	for (unsigned int i = 0; i < all.count && rc <= 0; i++) {
		json_t *reply = NULL;

		if (ip_address_is_same_host(&all.addresses[i], &repair->install.enrollment))
			continue;
		client.servers = (struct servers){1, {all.addresses[i]}};
		client.source = *source;
		client.is_ca_current = false;
		(void)enrollment_call(&client,
				      json_pack("{ss si}", "type", "status", "port",
						udp_fd < 0 ? 0 : (int)repair->install.port),
				      &reply);
		if (client.is_ca_current) {
			bool is_default = has_default_addresses(repair,
								repair->servers.count ? &saved : &client.servers);

			rc = udp_fd < 0 ? 1 : check_udp(repair, udp_fd, &all.addresses[i], reply, is_default) ?: 1;
			snprintf(message, sizeof message, "%s", weft_last_error());
		}
		json_decref(reply);
	}
	return rc < 0 ? weft_set_error(-rc, "nothing was changed, because %s", message) : rc;
}

/* If all voters are down or have moved, nobody can confirm the address. It is then kept only if it is no guess. */
static int check_address(const struct repair *repair, const struct enrollment_client *client, bool is_asked)
{
	const struct host_network *network = &repair->network;
	int udp_fd = -1, rc;

	(void)network_reserve(network, &udp_fd); /* weftd itself may have the ports, and otherwise fails to start */
	rc = reach_voter(repair, *client, &network->kernel, udp_fd);
	if (udp_fd >= 0)
		close(udp_fd);
	if (rc != 0)
		return rc < 0 ? rc : 0;
	if (repair->found.has_leader && reach_voter(repair, *client, &(union ip_address){.v6 = {0}}, -1) > 0)
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"nothing was changed, because the voters answer this host, but not at %s on %s: choose another with --nic",
			repair->address, network->nic.name);
	if (is_asked || network_is_same_nic(network, &repair->install.enrollment))
		return 0;
	return weft_set_error(
		WEFT_EUNREACHABLE,
		"nothing was changed, because no voter answers at %s on %s: bring up the cluster's NIC, or move there regardless with `weft repair --nic %s`",
		repair->address, network->nic.name, network->nic.name);
}

static int plan_address(struct repair *repair)
{
	struct install *install = &repair->install;
	bool is_asked = install->nic || install->address;
	struct enrollment_client client;
	int rc;

	if (!is_asked && !repair->found.lacks_address)
		return 0;
	if (!install->enrollment.any.sa_family)
		return weft_set_error(WEFT_ENOTSUP,
				      "this member was set up by hand: change its address in its settings");
	install->port = ntohs(install->enrollment.v4.sin_port);
	rc = enrollment_client_init(&client, install->tls_dir, 0);
	rc = rc
		     ?: network_choose(install,
				       repair->servers.count ? repair->servers.addresses : client.servers.addresses,
				       &repair->network);
	if (rc < 0)
		return rc;
	if (is_asked && repair->network.bypass.any.sa_family)
		return weft_set_error(WEFT_ENOTSUP, "that NIC is set up for kernel bypass: change `share` in %s",
				      install->settings);
	if (!is_asked && strcmp(repair->network.nic.name, "lo") == 0)
		return weft_set_error(WEFT_ENODEV, "this host has only a loopback address: bring its NIC up");
	ip_address_format(&repair->network.kernel, repair->address);
	repair->plan[STEP_ADDRESS] = !ip_address_is_same_host(&repair->network.kernel, &install->enrollment);
	return repair->plan[STEP_ADDRESS] ? check_address(repair, &client, is_asked) : 0;
}

static int plan_recovery(struct repair *repair)
{
	const struct diagnosis *found = &repair->found;

	if (found->has_leader || found->fault == FAULT_NONE)
		return weft_set_error(WEFT_EEXIST,
				      "the cluster has a leader, so --recover would make a second one: leave it out");
	if (!found->log || *found->log->damage || !found->log->last_index)
		return weft_set_error(WEFT_EIO, "this host has no intact log: recover another, or restore a backup");
	raft_recovery_warn(found->log);
	if (repair->install.is_member && !file_exists(repair->install.tls_dir, CA_KEY_FILE))
		fprintf(stderr,
			"- No host can return or join until you copy " CA_KEY_FILE " from a voter or a backup to %s.\n",
			repair->install.tls_dir);
	repair->plan[STEP_RECOVER] = true;
	return 0;
}

static int plan_log(struct repair *repair)
{
	const struct diagnosis *found = &repair->found;
	bool is_unusable = found->fault == FAULT_LOG || found->fault == FAULT_OTHER_CLUSTER;

	if (!is_unusable && !repair->discards_log)
		return 0;
	if (!found->is_log_redundant && !repair->discards_log && found->fault == FAULT_OTHER_CLUSTER)
		return weft_set_error(
			WEFT_EEXIST,
			"joining that cluster may lose acknowledged changes: to accept that, run `weft repair --discard-log`; to keep this host's history instead, stop that cluster's hosts, and if %s has a file superseded-*, delete it and restart weftd",
			repair->install.data_dir);
	if (!found->is_log_redundant && !repair->discards_log)
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"no majority of other voters is known to have this host's changes: start them, or run `weft repair --recover` on one with an intact log, or restore a backup; `weft repair --discard-log` goes on regardless");
	repair->plan[STEP_SET_ASIDE] = files_exist(repair->install.data_dir, RAFT_PATTERN);
	repair->plan[STEP_START] = true;
	return 0;
}

static bool has_new_seeds(const struct repair *repair)
{
	const json_t *seeds = json_object_get(repair->found.reply, "seeds");
	json_t *file = NULL, *seed;
	bool is_known = false;
	size_t i;

	(void)cluster_file_read(repair->install.tls_dir, &file);
	json_array_foreach(json_object_get(file, "seeds"), i, seed)
		is_known |= json_equal(seed, json_array_get(seeds, 0));
	json_decref(file);
	return seeds ? !is_known : repair->servers.count;
}

static int plan(struct repair *repair)
{
	const struct diagnosis *found = &repair->found;
	bool *plan = repair->plan;
	int rc;

	if (found->fault == FAULT_COPY || found->fault == FAULT_REMOVED)
		return weft_set_error(WEFT_EEXIST, "nothing was changed, because this host needs new credentials");
	if (found->fault == FAULT_REFUSED && !repair->discards_log)
		return weft_set_error(WEFT_EEXIST,
				      "nothing was changed, because the voters that answer refuse this host");
	rc = plan_address(repair) ?: repair->recovers ? plan_recovery(repair) : plan_log(repair);
	if (rc < 0)
		return rc;
	plan[STEP_START] |= plan[STEP_ADDRESS] || plan[STEP_RECOVER] || !found->is_running ||
			    (found->fault != FAULT_NONE && has_new_seeds(repair));
	plan[STEP_STOP] = plan[STEP_START] && found->is_running;
	plan[STEP_SEEDS] = plan[STEP_START] && repair->install.is_member && (found->reply || repair->servers.count);
	if (plan[STEP_STOP] && repair->install.dir && !install_find_weftd(&repair->install))
		return weft_set_error(WEFT_EPERM, "stop weftd, and run this command again");
	/* Without a cluster to join, the next step is `weft restore`, which needs weftd stopped. */
	plan[STEP_START] &= !(repair->discards_log && found->fault != FAULT_NONE && !found->reply &&
			      repair->install.is_member);
	/* A unit has limits and directories of its own, so there only the real start decides. */
	plan[STEP_PREFLIGHT] = plan[STEP_START] && repair->install.dir && repair->install.is_member;
	if (plan[STEP_START] || repair->discards_log || found->fault == FAULT_NONE)
		return 0;
	if (found->fault == FAULT_NO_CLUSTER)
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"start a majority of the voters, or name one that has moved with --server; if they are lost for good, run `weft repair --recover` on the survivor with the newest log (here: term %ju, index %ju)",
			(uintmax_t)(found->log ? found->log->last_term : 0),
			(uintmax_t)(found->log ? found->log->last_index : 0));
	return weft_set_error(
		WEFT_EIO,
		"nothing was changed; if the other voters are a healthy majority, `weft repair --discard-log` lets this host join them as a new member");
}

/* ---- acting ---- */

/* A voter that has no leader describes no cluster, but by default its UDP address is the one that --server names. */
static int save_seeds(const struct repair *repair)
{
	const json_t *reply = repair->found.reply;
	json_t *file = NULL, *seeds = json_array();
	struct servers servers;
	char text[ADDRESS_TEXT_BYTES];
	int rc = reply ? servers_parse(message_text(reply, "servers"), &servers)
				 ?: install_save_servers(&repair->install, &servers)
		       : 0;

	for (unsigned int i = 0; !reply && i < repair->servers.count; i++)
		json_array_append_new(seeds,
				      json_sprintf("udp:%s", ip_address_format(&repair->servers.addresses[i], text)));
	(void)cluster_file_read(repair->install.tls_dir, &file);
	json_array_extend(seeds, json_object_get(reply ?: file, "seeds"));
	rc = rc ?: cluster_file_write(repair->install.tls_dir, group_of(reply) ?: repair->found.group, seeds);
	json_decref(seeds);
	json_decref(file);
	return rc;
}

/* If rc is an error, restores the address. Returns rc, and keeps its message. */
static int undo_address(const struct repair *repair, int rc)
{
	char message[WEFT_ERROR_BYTES];

	if (rc == 0 || !repair->plan[STEP_ADDRESS])
		return rc;
	snprintf(message, sizeof message, "%s", weft_last_error());
	return install_restore_settings(&repair->install)
		       ?: weft_set_error(-rc, "%s; the settings have the previous address again", message);
}

/* A weftd that starts and only lacks a leader keeps running, since the other voters may be repaired next. */
static int start(const struct repair *repair)
{
	const struct install *install = &repair->install;
	int rc = install_start(install);

	if (rc == 0)
		return install_start_member(install);
	rc = install_stop(install) ?: install_preflight(install) ?: weft_set_error(WEFT_EIO, "systemd cannot start weftd: see `journalctl -u weftd`");
	return undo_address(repair, rc);
}

static int take_step(struct repair *repair, enum repair_step step)
{
	const struct install *install = &repair->install;

	switch (step) {
	case STEP_STOP:
		return install_stop(install);
	case STEP_SET_ASIDE: /* systemd restarts a weftd that has failed, so it is stopped in any case */
		return undo_address(repair,
				    install_stop(install) ?: files_set_log_aside(install->data_dir, repair->set_aside));
	case STEP_RECOVER:
		return undo_address(repair, install_stop(install) ?: raft_recover(install->data_dir, &(uint64_t){0}));
	case STEP_ADDRESS:
		return install_set_address(install, &repair->network.kernel);
	case STEP_SEEDS:
		return undo_address(repair, save_seeds(repair));
	case STEP_PREFLIGHT:
		return undo_address(repair, install_preflight(install));
	default:
		return start(repair);
	}
}

static int run(struct repair *repair)
{
	static const char *const faults[] = {"none",          "stopped", "not-serving", "no-cluster", "log",
					     "other-cluster", "copy",    "removed",     "refused"};
	const struct install *install = &repair->install;
	const struct unit_state unit = install_unit_state(install);
	char command[START_COMMAND_BYTES] = "";
	json_t *taken = json_array();
	int rc;

	if (!install->json)
		printf("found     %s%s\n", repair->found.text,
		       repair->found.lacks_address ? "\nfound     no NIC has the address in the settings" : "");
	fflush(stdout);
	rc = plan(repair);
	for (enum repair_step step = 0; rc == 0 && step < STEP_COUNT; step++) {
		bool is_operators = step == STEP_START && install->dir;

		if (!repair->plan[step] || (!repair->is_dry_run && (rc = take_step(repair, step)) < 0) ||
		    !steps[step].name)
			continue;
		json_array_append_new(taken, json_string(steps[step].name));
		if (is_operators && install->has_settings)
			install_start_command(install, command);
		if (!install->json)
			printf("%-10s%s%s%s%s\n",
			       repair->is_dry_run ? "would"
			       : is_operators     ? "to do"
						  : "done",
			       steps[step].text,
			       *command || (step == STEP_SET_ASIDE && !repair->is_dry_run) ? ": " : "",
			       step == STEP_ADDRESS     ? repair->address
			       : step == STEP_SET_ASIDE ? repair->set_aside
							: "",
			       command);
	}
	if (install->json)
		print_json_line(json_pack("{ss so sb sO so? ss?}", "fault", faults[repair->found.fault], "cause",
					  json_string(repair->found.text) ?: json_null(), "dry_run", repair->is_dry_run,
					  "steps", taken, "set_aside",
					  *repair->set_aside ? json_string(repair->set_aside) : NULL, "command",
					  *command ? command : NULL));
	json_decref(taken);
	return install_find_weftd(install) ? rc : install_restore_unit(install, unit, rc);
}

int command_repair(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse,
		.doc = "Says why this host does not serve, and fixes what is safe to fix: a lost or damaged log, a new address, or a cluster that was recovered without it. It keeps the settings and credentials, and deletes nothing." INSTALL_EXIT_STATUS};
	struct repair repair = {0};
	int rc, status;

	parse_arguments(&argp, argc, argv, &repair);
	repair.install.awaits_leader = repair.recovers;
	rc = open_host(&repair);
	rc = rc ?: diagnose(&repair.install, repair.servers.count ? &repair.servers : NULL, &repair.found);
	status = cluster_status(rc ?: run(&repair));
	diagnosis_fini(&repair.found);
	return status;
}
