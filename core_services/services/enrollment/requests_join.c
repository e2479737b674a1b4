/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of a host that joins. */
#include "enrollment/requests.h"

#include <openssl/pem.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/replay.h>
#include <weft_internal/health.h>
#include <weft_internal/replay_topics.h>

#define PROBE_COUNT 3
#define SAVE_POLL_MS 5

int enrollment_read_csr(const char *text, EVP_PKEY **out)
{
	static char no_passphrase[] = ""; /* without one, OpenSSL would prompt on the terminal */
	BIO *bio = BIO_new_mem_buf(text, -1);
	X509_REQ *csr = bio ? PEM_read_bio_X509_REQ(bio, NULL, NULL, no_passphrase) : NULL;
	EVP_PKEY *key = csr ? X509_REQ_get0_pubkey(csr) : NULL;
	char group[16] = "";
	bool is_valid = key && EVP_PKEY_get_group_name(key, group, sizeof group, NULL) &&
			strcmp(group, SN_X9_62_prime256v1) == 0 && X509_REQ_verify(csr, key) == 1 &&
			EVP_PKEY_up_ref(key);

	X509_REQ_free(csr);
	BIO_free(bio);
	if (!is_valid)
		return weft_set_error(WEFT_EPROTO, "the certificate request is not signed by its P-256 key");
	*out = key;
	return 0;
}

/* Lets the caller see whether its UDP port is open. It goes only to the address that has shown a token or a certificate. */
static void probe_port(const struct enrollment_call *call)
{
	int64_t port = message_number(call->message, "port");
	union ip_address from = call->host->address, to = call->request->peer;
	int fd = port > 0 && port <= UINT16_MAX ? socket(to.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)
						: -1;

	if (fd < 0)
		return;
	ip_address_set_port(&from, 0);
	ip_address_set_port(&to, (uint16_t)port);
	if (bind(fd, &from.any, ip_address_len(&from)) == 0)
		for (int i = 0; i < PROBE_COUNT; i++)
			(void)sendto(fd, "", 0, 0, &to.any, ip_address_len(&to));
	close(fd);
}

/* The first seed is this host, which is known to be up. */
static int describe_cluster(struct enrollment_call *call)
{
	const struct weft_raft_status *status = call->records.status;
	char text[SERVERS_TEXT_BYTES];
	struct servers servers;
	int rc;

	rc = call_reply(call, "seeds", records_seeds(&call->records, call->host->name))
		     ?: call_list_servers(call, &servers);
	rc = rc ?: call_reply(call, "servers", json_string(servers_format(&servers, text)));
	rc = rc ?: call_reply(call, "time", json_integer(time(NULL)));
	return rc ?: call_reply(call, "cluster", json_string(status->cluster));
}

static int add_recording(const struct weft_recording_info *info, void *list)
{
	char name[WEFT_NAME_MAX + 1];

	json_array_append_new(list, json_pack("{ss ss si}", "name",
					      info->epoch ? weft__replicated_name(info->name, name) : info->name,
					      "pattern", info->pattern, "copies", (int)info->copies));
	return 0;
}

static int describe_recordings(struct enrollment_call *call)
{
	json_t *list = json_array();
	int rc = weft_recording_list(call->records.control, call->records.deadline_ns, add_recording, list);

	return call_reply(call, "recordings", list) ?: rc;
}

/* If a founder's weftd were killed before it has saved that it has a peer, its publishers would not report their losses. */
static void await_saved_peers(const struct enrollment_call *call)
{
	while (call->records.status->member_count == 1 &&
	       !atomic_load_explicit(call->host->has_saved_peers, memory_order_relaxed) &&
	       weft_clock_now(weft_clock_real()) < call->records.deadline_ns)
		if (poll(&(struct pollfd){call->host->stop_fd, POLLIN, 0}, 1, SAVE_POLL_MS) > 0)
			return;
}

static int enroll(struct enrollment_call *call, const char *name, EVP_PKEY *key, X509 *enrolled)
{
	const struct ca_request request = {.name = name, .lifetime_s = call->host->lifetime_s, .public_key = key};
	char path[RECORDS_PATH_BYTES], peer[ADDRESS_TEXT_BYTES], digest[DIGEST_TEXT_BYTES], *text = NULL;
	char role[RECORDS_PATH_BYTES]; /* an earlier host of that name may have had one */
	struct weft_config_op ops[] = {{.action = WEFT_CONFIG_SET, .path = records_path(RECORDS_HOSTS, name, path)},
				       {.action = WEFT_CONFIG_DELETE, .path = records_path(RECORDS_ROLES, name, role)}};
	int rc = enrolled ? ca_renew(call->host->tls_dir, enrolled, request.lifetime_s, &text)
			  : ca_issue_member(call->host->tls_dir, request, &text);

	if (rc < 0)
		return rc;
	ops[0].value = weft_value_string(text);
	rc = enrolled ? 0 : records_commit(&call->records, ops, sizeof ops / sizeof *ops, path, 0, false);
	if (rc < 0) {
		weft__secret_free(text);
		return rc;
	}
	await_saved_peers(call);
	token_digest(message_text(call->message, "secret"), message_number(call->message, "expires"), digest);
	weft_log(WEFT_LOG_INFO, "enrollment", "admitted %s from %s token %.*s", name,
		 ip_address_format(&call->request->peer, peer), TOKEN_ID_DIGITS, digest);
	return call_reply_pem(call, "certificate", text) ?: call_reply_file(call, "ca", "ca.crt") ?: call_reply_file(call, "crl", "ca.crl");
}

/* Whether a host that has not joined with a token has the name. */
static bool is_in_use(struct enrollment_call *call, const char *name)
{
	struct weft_config_entry *left = NULL;
	char path[RECORDS_PATH_BYTES];
	bool is_used;

	(void)records_get(&call->records, records_path(RECORDS_LEFT, name, path), &left);
	is_used = left ? records_member(&call->records, name) != NULL : call_is_in_roster(call, name);
	free(left);
	return is_used;
}

/* A host that has lost the reply asks again with the same key. */
int handle_join(struct enrollment_call *call)
{
	const char *name = message_text(call->message, "name");
	X509 *enrolled = NULL;
	EVP_PKEY *key = NULL;
	int rc = member_name_check(name) ?: enrollment_read_csr(message_text(call->message, "csr"), &key);

	rc = rc ?: call_find_host(call, name, &enrolled);
	if (rc == 0 && (enrolled ? EVP_PKEY_eq(X509_get0_pubkey(enrolled), key) != 1 : is_in_use(call, name)))
		rc = weft_set_error(
			WEFT_EEXIST,
			"the name %s is taken: choose another with --name, or run `weft leave %s` on a voter if that host is gone",
			name, name);
	rc = rc ?: describe_cluster(call);
	if (rc == 0 && json_is_true(json_object_get(call->message, "dry_run")))
		probe_port(call);
	else if (rc == 0)
		rc = describe_recordings(call) ?: enroll(call, name, key, enrolled);
	X509_free(enrolled);
	EVP_PKEY_free(key);
	return rc;
}

/* For `weft repair`: whether a weftd runs under the caller's name, and whether the cluster can do without its log. */
static int describe_caller(struct enrollment_call *call)
{
	const struct weft_raft_member *member;
	unsigned int voters = 0, others = 0;
	json_t *recoveries = NULL;
	int rc = enrollment_store_recovery(call->host, &call->records);

	for (unsigned int i = 0; rc == 0 && (member = health_member_at(call->records.status, i)); i++) {
		bool is_caller = strcasecmp(member->name, call->caller) == 0;

		voters += member->role == WEFT_MEMBER_VOTER;
		others += !is_caller && health_is_working_voter(member);
		if (is_caller && member->role != WEFT_MEMBER_MIRROR)
			rc = call_reply(call, "member_id", group_json(member->id));
		if (is_caller && member->health != WEFT_RAFT_SILENT && member->health != WEFT_RAFT_UNKNOWN)
			rc = rc ?: call_reply(call, "running_at", json_string(member->address));
	}
	rc = rc ?: call_reply(call, "has_majority_without", json_boolean(2 * others > voters));
	return rc ?: records_list(&call->records, RECORDS_RECOVERED, &recoveries) ?: call_reply(call, "recovered", recoveries);
}

/* The caller knows better than the leader whether its own weftd has just stopped. */
static bool is_running(const struct enrollment_call *call, const char *name)
{
	const struct weft_raft_member *member;

	if (strcasecmp(name, call->caller) == 0)
		return json_is_true(json_object_get(call->message, "running"));
	for (unsigned int i = 0; (member = health_member_at(call->records.status, i)); i++)
		if (strcmp(member->name, name) == 0)
			return member->health != WEFT_RAFT_SILENT;
	return false;
}

/* A removed host answers until its revocation has spread, and its copies must not count. */
static bool counts_removed_host(struct enrollment_call *call, const struct health *health)
{
	bool has_any = false;
	const char *name;
	json_t *value;

	json_object_foreach(json_object_get(health->copies, "hosts"), name, value) {
		X509 *enrolled = NULL;

		has_any |= !is_in_use(call, name) && (call_find_host(call, name, &enrolled) < 0 || !enrolled);
		X509_free(enrolled);
	}
	return has_any;
}

/* For `weft leave`. A host that runs must list its blobs, unless it has version 0.3.0, which cannot. */
static int describe_needs(struct enrollment_call *call, const char *leaving)
{
	struct weft__identity identity;
	const char *name = identity.name;
	X509 *enrolled = NULL;
	struct health health;
	json_int_t revision = 0;
	bool is_older, may_have_pins;
	int rc = member_name_check(leaving) ?: call_find_leaving_host(call, leaving, &enrolled);

	if (rc < 0)
		return rc;
	weft__certificate_identity(enrolled, &identity);
	X509_free(enrolled);
	/* Hosts report their pins only once the upgrade is finished. */
	may_have_pins = weft_control_format(call->records.control) < WEFT_FORMAT_0_4 ||
			records_has_pins(&call->records, name);
	rc = call_crl_revision(call, &revision) ?: call_reply(call, "crl_revision", json_integer(revision));
	health_collect(call->records.control, call->records.status, HEALTH_ALL_COPIES, &health);
	is_older = json_object_get(health.hosts, name) &&
		   !json_object_get(json_object_get(health.hosts, name), "format");
	if (!health.copies || counts_removed_host(call, &health) ||
	    (is_running(call, name) && !is_older && !health_has_copies_of(&health, name)))
		rc = weft_set_error(
			WEFT_ETIMEDOUT,
			"it is not known what data only %.64s has: turn its cache on if that is off, fix what `weft status` shows and try again, or give it up with `weft leave %.64s --force`",
			name, name);
	rc = rc ?: call_reply(call, "needs", health_needs(&health, name));
	rc = rc ?: call_reply(call, "may_have_pins", json_boolean(may_have_pins));
	rc = rc ?: call_reply(call, "is_older", json_boolean(is_older));
	rc = rc ?: call_reply(call, "has_answered", json_boolean(health_has_copies_of(&health, name)));
	health_fini(&health);
	return rc;
}

/* The status may leave out mirrors, but those that are well first. */
static bool has_heard_caller(struct enrollment_call *call)
{
	const struct weft_raft_member *member;

	for (unsigned int i = 0; (member = health_member_at(call->records.status, i)); i++)
		if (strcasecmp(member->name, call->caller) == 0 && !json_object_get(call->request->reply, "running_at"))
			return false;
	return call_is_in_roster(call, call->caller);
}

int handle_status(struct enrollment_call *call)
{
	const char *leaving = message_text(call->message, "leaving");
	int rc;

	if (*leaving && strcasecmp(leaving, call->caller) != 0 && call_check_voter(call) < 0)
		return -WEFT_EACCES;
	rc = describe_cluster(call) ?: describe_caller(call);
	if (rc == 0 && message_number(call->message, "port")) {
		probe_port(call);
		rc = call_reply(call, "probed", json_true());
	}
	if (rc == 0 && json_is_true(json_object_get(call->message, "wait")) && !has_heard_caller(call))
		return weft_set_error(WEFT_ETIMEDOUT, "the cluster has not heard from the weftd of %s", call->caller);
	return rc ?: *leaving ? describe_needs(call, leaving) : 0;
}
