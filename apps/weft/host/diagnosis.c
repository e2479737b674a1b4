/* SPDX-License-Identifier: Apache-2.0 */
#include "host/diagnosis.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>
#include <weft_internal/superseded.h>

#define LOCAL_NS UINT64_C(3000000000)
#define SILENCE_NS UINT64_C(6000000000) /* the leader notices within this time that a member has stopped */
#define PAUSE_US 200000

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static bool lacks_address(union ip_address address)
{
	int fd = socket(address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool is_missing;

	if (fd < 0)
		return false;
	ip_address_set_port(&address, 0);
	is_missing = bind(fd, &address.any, ip_address_len(&address)) < 0 && errno == EADDRNOTAVAIL;
	close(fd);
	return is_missing;
}

static void ask_weftd(const struct install *install, struct diagnosis *found)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = found->log && *found->log->cluster ? found->log->cluster : install->cluster;
	opts.member = *install->name || !found->log ? install->name : found->log->name;
	opts.runtime_dir = *install->runtime_dir ? install->runtime_dir : NULL;
	if (found->local)
		weft_raft_status_free(&found->local);
	found->is_running = install_find_weftd(install) || (found->log && found->log->in_use);
	if (!found->is_running || weft_control_open(&opts, now_ns() + LOCAL_NS, &control) < 0)
		return;
	(void)weft_raft_status(control, now_ns() + LOCAL_NS, &found->local);
	weft_control_close(&control);
}

/* Another cluster's answer counts only if no server of this host's own has a leader. */
static int ask_voters(struct enrollment_client client, struct diagnosis *found)
{
	int rc;

	json_decref(found->reply);
	found->reply = NULL;
	client.group = found->group;
	rc = enrollment_call(&client, json_pack("{ss}", "type", "status"), &found->reply);
	if (rc == 0 || rc == -ENROLLMENT_EREMOVED || !client.has_met_other)
		return rc;
	client.group = 0;
	rc = enrollment_call(&client, json_pack("{ss}", "type", "status"), &found->reply);
	return rc == -ENROLLMENT_EREMOVED
		       ? weft_set_error(
				 WEFT_EACCES,
				 "another cluster with the same CA answers, and does not know this host; to move there, run `weft leave --force` and `weft join`")
		       : rc;
}

/* The last term and index that the reply's cluster has recovered of that group, or "". */
static const char *recovery_of(const json_t *reply, uint64_t group)
{
	char key[17];

	snprintf(key, sizeof key, "%016" PRIx64, group);
	return message_text(json_object_get(reply, "recovered"), key);
}

/* A server of version 0.3.0 names no cluster, and may have founded a second one by mistake. */
static bool names_other_cluster(struct enrollment_client client, uint64_t group)
{
	client.group = group;
	client.has_met_other = false;
	(void)enrollment_call(&client, json_pack("{ss}", "type", "status"), NULL);
	return client.has_met_other;
}

/*
 * Voters that return after a recovery can have a leader of their own, so the first answer is not enough. Returns
 * -ENROLLMENT_EREMOVED if another one does not know this host, or else 0.
 */
static int look_for_recovery(const struct enrollment_client *all, struct diagnosis *found)
{
	for (unsigned int i = 0; i < all->servers.count && found->group && group_of(found->reply) == found->group;
	     i++) {
		struct enrollment_client one = *all;
		json_t *reply = NULL;

		one.servers = (struct servers){1, {all->servers.addresses[i]}};
		one.group = 0;
		if (enrollment_call(&one, json_pack("{ss}", "type", "status"), &reply) == -ENROLLMENT_EREMOVED &&
		    names_other_cluster(one, found->group)) {
			snprintf(
				found->text, sizeof found->text,
				"there are two clusters, and the one at %s has removed this host; unless its recovery was a mistake",
				ip_address_format(&all->servers.addresses[i], (char[ADDRESS_TEXT_BYTES]){0}));
			return -ENROLLMENT_EREMOVED;
		}
		if (*recovery_of(reply, found->group)) {
			json_decref(found->reply);
			found->reply = json_incref(reply);
		}
		json_decref(reply);
	}
	return 0;
}

static bool has_marker(const struct install *install, const struct diagnosis *found, const char *prefix)
{
	char name[32];

	snprintf(name, sizeof name, MARKER_FILE_FORMAT, prefix, found->group);
	return found->log && file_exists(install->data_dir, name);
}

static bool is_serving(const struct diagnosis *found)
{
	if (!found->local) /* an option of weftd may hide its socket */
		return found->is_running && !found->lacks_address && json_object_get(found->reply, "running_at");
	return found->local->phase == WEFT_MEMBER_SERVING;
}

static bool runs_elsewhere(const struct diagnosis *found)
{
	return json_object_get(found->reply, "running_at") &&
	       (found->local ? !*found->local->leader : !found->is_running);
}

static bool is_other_cluster(const struct diagnosis *found)
{
	return found->group && group_of(found->reply) && group_of(found->reply) != found->group;
}

static bool has_bad_log(const struct install *install, const struct diagnosis *found)
{
	if (found->log)
		return *found->log->damage || (!found->log->group && found->group);
	return *install->data_dir && (!install->is_member || (file_exists(install->tls_dir, LOCK_FILE) &&
							      !file_exists(install->tls_dir, FIRST_TOKEN_FILE)));
}

/* The host has had another disk since it wrote this log. Raft never takes its earlier id back. */
static bool has_replaced_log(const struct diagnosis *found)
{
	uint64_t id = strtoull(message_text(found->reply, "member_id"), NULL, 16);

	for (size_t i = 0; id && found->log && !is_serving(found) && i < found->log->member_count; i++)
		if (found->log->members[i].id == found->log->id)
			return id != found->log->id;
	return false;
}

/* Waits out what passes by itself: an election, a start, or a leader that has yet to miss this host. */
static int observe(const struct install *install, const struct servers *servers, struct diagnosis *found)
{
	uint64_t began_ns = now_ns(), elsewhere_ns = 0;
	struct enrollment_client saved, given;
	int rc = enrollment_client_init(&saved, install->tls_dir, 0);

	if (rc < 0)
		return rc;
	found->group = found->group ?: saved.group;
	given = saved;
	given.servers = servers ? *servers : saved.servers;
	for (;; usleep(PAUSE_US)) {
		bool is_settled;

		rc = ask_voters(given, found);
		if (servers && rc < 0)
			rc = ask_voters(saved, found);
		snprintf(found->text, sizeof found->text, "%s", weft_last_error());
		ask_weftd(install, found);
		elsewhere_ns = runs_elsewhere(found) ? elsewhere_ns ?: now_ns() : 0;
		is_settled = is_serving(found) || has_replaced_log(found) || is_other_cluster(found) ||
			     rc == -ENROLLMENT_EREMOVED || rc == -WEFT_EACCES || found->lacks_address;
		if (!found->is_running &&
		    (rc == 0 || (!servers && !install->awaits_leader && !has_bad_log(install, found))))
			is_settled = true;
		if (elsewhere_ns ? now_ns() > elsewhere_ns + SILENCE_NS
				 : is_settled || now_ns() > began_ns + install->timeout_ns)
			break;
	}
	rc = look_for_recovery(&given, found) ?: rc;
	if (servers)
		rc = look_for_recovery(&saved, found) ?: rc;
	found->has_leader = rc == 0 || rc == -WEFT_EACCES;
	found->fault = rc == -ENROLLMENT_EREMOVED ? FAULT_REMOVED : rc < 0 ? FAULT_NO_CLUSTER : FAULT_NONE;
	return 0;
}

/* The arguments may include found->text. */
WEFT_PRINTF(3, 4) static void conclude(struct diagnosis *found, enum host_fault fault, const char *format, ...)
{
	char text[sizeof found->text];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	stpcpy(found->text, text);
	found->fault = fault;
}

/* Raft's own comparison: a log that is not ahead of the recovered one has no committed entry that this lacks. */
static void compare_with_recovery(struct diagnosis *found)
{
	const struct weft_storage_report *log = found->log;
	char group[17], *rest;
	uint64_t term, index;

	snprintf(group, sizeof group, "%016" PRIx64, found->group);
	term = strtoull(recovery_of(found->reply, found->group), &rest, 10);
	index = strtoull(rest, NULL, 10);
	found->is_log_redundant = index &&
				  (!log || (!*log->damage && (log->last_term < term ||
							      (log->last_term == term && log->last_index <= index))));
	found->is_log_redundant &= !is_serving(found); /* then the log still grows */
	if (index)
		conclude(found, FAULT_OTHER_CLUSTER, "the cluster was recovered without this host%s",
			 found->is_log_redundant ? "" : ", whose log may have newer changes");
	else
		conclude(found, FAULT_OTHER_CLUSTER,
			 "this host belongs to the cluster %s, but the voters that answer belong to %s", group,
			 message_text(found->reply, "group"));
}

static void classify(const struct install *install, struct diagnosis *found)
{
	const char *disk_error = found->local ? weft_raft_status_storage(found->local)->disk_error : "";
	const char *hindrance = found->local ? found->local->hindrance : "";
	const json_t *has_majority = json_object_get(found->reply, "has_majority_without");

	/* A leader that answers while this host is stopped has a majority without it. */
	found->is_log_redundant = found->reply && !has_marker(install, found, MARKER_SUPERSEDED) &&
				  (!found->is_running || json_is_true(has_majority));
	if (found->fault == FAULT_REMOVED)
		conclude(found, FAULT_REMOVED, "%s: run `weft leave` here, and then `weft join`", found->text);
	else if (runs_elsewhere(found))
		conclude(
			found, FAULT_COPY,
			"this host is a copy of %s, which runs at %s: run `weft leave --force` here, and then `weft join` under another name",
			install->name, message_text(found->reply, "running_at"));
	else if (found->has_leader && !found->reply && !is_serving(found) &&
		 (found->is_running || has_bad_log(install, found)))
		found->fault = FAULT_REFUSED;
	else if (is_other_cluster(found))
		compare_with_recovery(found);
	else if (has_marker(install, found, MARKER_REVOKED))
		conclude(
			found, FAULT_REMOVED,
			"this host's certificate is revoked: run `weft leave --force` here, and then `weft join`; if a mistaken recovery has removed it, stop the recovered hosts, delete revoked-* in %s, and restart weftd",
			install->data_dir);
	else if (has_marker(install, found, MARKER_SUPERSEDED))
		conclude(found, FAULT_OTHER_CLUSTER, "the cluster was recovered without this host%s",
			 install->is_member ? ", and none of its voters answers: name one with --server" : "");
	else if (has_bad_log(install, found) &&
		 (!is_serving(found) || *disk_error || !found->log || *found->log->damage))
		conclude(found, FAULT_LOG, "Raft's log in %s is %s", install->data_dir,
			 found->log && *found->log->damage ? "damaged" : "missing");
	else if (has_replaced_log(found))
		conclude(found, FAULT_LOG, "Raft's log in %s is from an earlier disk of this host", install->data_dir);
	else if (!found->is_running)
		conclude(found, FAULT_STOPPED, "weftd is not running");
	else if (is_serving(found) && !*disk_error)
		conclude(found, FAULT_NONE, "weftd is serving%s%s", *hindrance ? ", but is not ready: " : "",
			 hindrance);
	else if (found->fault == FAULT_NO_CLUSTER && !*disk_error)
		conclude(found, FAULT_NO_CLUSTER, "this host reaches no voter that has a leader (%s)", found->text);
	else
		conclude(found, FAULT_NOT_SERVING, "weftd does not serve: %s",
			 *disk_error    ? disk_error
			 : found->local ? found->local->hindrance
					: "it does not answer; see its log");
}

static int inspect(const struct install *install, struct diagnosis *found)
{
	int rc = *install->data_dir ? weft_storage_inspect(install->data_dir, &found->log) : 0;

	return rc == -WEFT_ENOENT ? 0 : rc;
}

int diagnose(const struct install *install, const struct servers *servers, struct diagnosis *out)
{
	int rc;

	*out = (struct diagnosis){.lacks_address = lacks_address(install->enrollment)};
	rc = inspect(install, out);
	out->group = out->log && !*out->log->damage ? out->log->group : 0;
	if (rc == 0 && install->is_member && install->enrollment.any.sa_family)
		rc = observe(install, servers, out);
	else if (rc == 0)
		ask_weftd(install, out);
	if (rc == 0 && !out->log) /* a weftd that has joined meanwhile has made one */
		rc = inspect(install, out);
	if (rc == 0)
		classify(install, out);
	return rc;
}

void diagnosis_fini(struct diagnosis *diagnosis)
{
	weft_storage_report_free(&diagnosis->log);
	if (diagnosis->local)
		weft_raft_status_free(&diagnosis->local);
	json_decref(diagnosis->reply);
}

int diagnosis_check_member(const struct install *install, const struct servers *servers)
{
	struct diagnosis found;
	int rc = diagnose(install, servers, &found);
	bool can_start = found.fault == FAULT_STOPPED ||
			 (found.fault == FAULT_LOG && !found.log && !found.is_running && found.reply);

	if (rc == 0 && !install->has_settings)
		rc = weft_set_error(WEFT_ENOENT, "%s is missing: put it back, or run `weft leave` and then `weft join`",
				    install->settings);
	else if (rc == 0 && (found.fault == FAULT_COPY || found.fault == FAULT_REMOVED))
		rc = weft_set_error(WEFT_EEXIST, "%s", found.text);
	else if (rc == 0 && found.lacks_address)
		rc = weft_set_error(
			WEFT_EEXIST,
			"this host has the files of %s, but not its address: run `weft repair`, or on a copy `weft leave --force`",
			install->name);
	else if (rc == 0 && found.fault != FAULT_NONE && !can_start)
		rc = weft_set_error(found.reply ? WEFT_EEXIST : WEFT_EUNREACHABLE, "%s; run `weft repair`", found.text);
	else if (rc == 0 && can_start && servers && !found.reply && install->dir)
		rc = weft_set_error(
			WEFT_EUNREACHABLE,
			"this host is a member already, but its cluster does not answer: start weftd here and on the voters");
	diagnosis_fini(&found);
	return rc;
}
