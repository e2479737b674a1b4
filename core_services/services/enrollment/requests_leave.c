/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that remove a host. */
#include "enrollment/requests.h"

#include <string.h>
#include <weft/log.h>
#include <weft_internal/health.h>

#define LEAVING_NS UINT64_C(660000000000) /* weftd may take ten minutes to stop */
#define LEFT_NS UINT64_C(300000000000)

int handle_pins(struct enrollment_call *call)
{
	return records_set_pins(&call->records, call->caller, json_is_true(json_object_get(call->message, "any")));
}

/* Only for a host that still has the CA's key. Any other could lift the role that an operator has given it. */
static int undo_demotion(struct enrollment_call *call)
{
	struct enrollment_records *records = &call->records;
	struct weft_config_entry *server = NULL;
	char path[RECORDS_PATH_BYTES];
	int rc = records_get(records, records_path(RECORDS_SERVERS, call->caller, path), &server);

	if (server && records_member(records, call->caller))
		rc = weft_raft_add(records->control, call->caller, WEFT_MEMBER_AUTO, records->deadline_ns);
	free(server);
	return rc;
}

/* Succeeds once the cluster needs neither the caller's vote nor its copy of the CA's key. */
int handle_demote(struct enrollment_call *call)
{
	struct enrollment_records *records = &call->records;
	bool is_voter = records_is_voter(records, call->caller);
	char text[SERVERS_TEXT_BYTES];
	struct servers servers;
	int rc;

	if (json_is_true(json_object_get(call->message, "undo")))
		return undo_demotion(call);
	if (is_voter && records->status->member_count == 1)
		return weft_set_error(WEFT_ENOTSUP,
				      "no other host can take over from %s: `weft leave --force` deletes the cluster",
				      call->caller);
	rc = is_voter ? weft_raft_add(records->control, call->caller, WEFT_MEMBER_LEARNER, records->deadline_ns) : 0;
	rc = rc ?: records_servers(records, call->caller, &servers);
	if (rc >= 0 && (is_voter || rc == 0))
		return weft_set_error(
			WEFT_ETIMEDOUT,
			"no other host has taken over the vote and the CA's key from %s: see `weft status`",
			call->caller);
	return rc < 0 ? rc : call_reply(call, "servers", json_string(servers_format(&servers, text)));
}

/* The new CRL has all that the store, this host's file and other members have revoked. */
static int revoke_host(struct enrollment_call *call, const char *name, const X509 *certificate)
{
	char host[RECORDS_PATH_BYTES], server[RECORDS_PATH_BYTES], pins[RECORDS_PATH_BYTES], *known = NULL,
											     *text = NULL;
	struct weft_config_op ops[] = {{.action = WEFT_CONFIG_SET, .path = RECORDS_CRL},
				       {.action = WEFT_CONFIG_DELETE, .path = records_path(RECORDS_HOSTS, name, host)},
				       {.action = WEFT_CONFIG_DELETE, .path = records_path(RECORDS_PINS, name, pins)},
				       {.action = WEFT_CONFIG_DELETE,
					.path = records_path(RECORDS_SERVERS, name, server)}};
	struct weft_config_entry *stored = NULL;
	struct ca ca;
	int rc = ca_open(call->host->tls_dir, &ca);

	rc = rc ?: records_get(&call->records, RECORDS_CRL, &stored);
	rc = rc ?: ca_merge_crls(&ca, stored ? stored->value.string : "");
	rc = rc ?: weft_node_export_crls(call->host->node, &(uint64_t){0}, &known);
	rc = rc ?: ca_merge_crls(&ca, known) ?: ca_revoke(&ca, certificate);
	if (rc == 0 && !(text = pem_format(NULL, NULL, ca.crls)))
		rc = -WEFT_ENOMEM;
	if (rc == 0) {
		ops[0].value = weft_value_string(text);
		rc = records_commit(&call->records, ops, sizeof ops / sizeof *ops, RECORDS_CRL,
				    stored ? stored->revision : 0, true);
	}
	rc = rc ?: ca_save_crls(&ca);
	weft__secret_free(text);
	free(known);
	free(stored);
	return ca_close(&ca, rc);
}

/* The leader may list a removed mirror for another minute, and a removed host's recorders stay registered for a while. */
static int note_left(struct enrollment_records *records, const char *name)
{
	char path[RECORDS_PATH_BYTES];
	struct weft_config_op op = {.action = WEFT_CONFIG_SET,
				    .path = records_path(RECORDS_LEFT, name, path),
				    .value = weft_value_string("")};

	return weft_config_lease_grant(records->control, LEFT_NS, records->deadline_ns, &op.lease)
		       ?: records_commit(records, &op, 1, NULL, 0, false);
}

/* The record goes last, so that a request that has failed halfway can be repeated. */
static int remove_host(struct enrollment_call *call, X509 *certificate)
{
	struct enrollment_records *records = &call->records;
	struct weft__identity identity;
	char path[RECORDS_PATH_BYTES];
	int rc;

	weft__certificate_identity(certificate, &identity);
	snprintf(path, sizeof path, MIRROR_PATH, WEFT_NAME_MAX, identity.name);
	rc = call_reply(call, "was_voter", json_boolean(records_is_voter(records, identity.name)));
	rc = rc ?: note_left(records, identity.name);
	if (rc < 0)
		return rc;
	if (records_member(records, identity.name))
		rc = weft_raft_remove(records->control, identity.name, records->deadline_ns);
	else
		rc = weft_config_delete(records->control, MIRRORS_NAMESPACE, path, records->deadline_ns, NULL);
	if (rc == 0 || rc == -WEFT_ENOENT)
		rc = revoke_host(call, identity.name, certificate);
	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "removed %s and revoked its certificate for %s", identity.name,
			 call->caller);
	return rc;
}

int call_find_leaving_host(struct enrollment_call *call, const char *name, X509 **out)
{
	int rc = call_find_host(call, name, out);

	if (rc == 0 && !*out)
		return weft_set_error(
			WEFT_ENOENT,
			"no host %s has joined with a token; for other hosts, use `weft raft remove` and `weft pki revoke`",
			name);
	return rc;
}

int call_crl_revision(struct enrollment_call *call, json_int_t *out)
{
	struct weft_config_entry *crl = NULL;
	int rc = records_get(&call->records, RECORDS_CRL, &crl);

	*out = crl ? (json_int_t)crl->revision : 0;
	free(crl);
	return rc;
}

static int check_may_remove(struct enrollment_call *call, const char *name)
{
	return member_name_check(name) ?: strcasecmp(name, call->caller) == 0 ? 0 : call_check_voter(call);
}

/* Hosts leave one at a time, or each would count on the other's vote and copies. A removal releases the lock. */
int handle_lock(struct enrollment_call *call)
{
	const char *name = message_text(call->message, "name");
	struct weft_config_op op = {WEFT_CONFIG_SET, RECORDS_LEAVING, weft_value_string(name), 0};
	struct enrollment_records *records = &call->records;
	struct weft_config_entry *lock = NULL;
	json_int_t removal = 0;
	int rc = check_may_remove(call, name) ?: call_crl_revision(call, &removal);

	rc = rc ?: records_get(records, RECORDS_LEAVING, &lock);
	if (lock && lock->revision > (uint64_t)removal && strcasecmp(lock->value.string, name) != 0)
		rc = call_reply(call, "holder", json_string(lock->value.string));
	else if (rc == 0)
		rc = weft_config_lease_grant(records->control, LEAVING_NS, records->deadline_ns, &op.lease)
			     ?: records_commit(records, &op, 1, RECORDS_LEAVING, lock ? lock->revision : 0, false);
	free(lock);
	return rc;
}

int handle_unlock(struct enrollment_call *call)
{
	const char *name = message_text(call->message, "name");
	const struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = RECORDS_LEAVING};
	const struct weft_raft_member *member = records_member(&call->records, name);
	struct weft_config_entry *lock = NULL;
	int rc;

	if (json_is_true(json_object_get(call->message, "stopped")) && member && health_is_working_voter(member))
		return weft_set_error(WEFT_ETIMEDOUT, "the leader still counts on the vote of %s", member->name);
	rc = check_may_remove(call, name) ?: records_get(&call->records, RECORDS_LEAVING, &lock);
	if (lock && strcasecmp(lock->value.string, name) == 0)
		rc = records_commit(&call->records, &op, 1, RECORDS_LEAVING, lock->revision, false);
	free(lock);
	return rc;
}

int handle_leave(struct enrollment_call *call)
{
	const char *name = message_text(call->message, "name");
	const json_t *checked = json_object_get(call->message, "crl_revision");
	json_int_t revision = 0;
	X509 *enrolled = NULL;
	int rc = check_may_remove(call, name);

	if (rc == 0 && strcasecmp(name, call->host->name) == 0)
		return weft_set_error(WEFT_EUNREACHABLE,
				      "no voter other than %s has answered, and it cannot remove itself", name);
	rc = rc ?: call_find_leaving_host(call, name, &enrolled) ?: call_crl_revision(call, &revision);
	if (rc == 0 && checked && json_integer_value(checked) != revision)
		rc = call_reply(call, "is_stale", json_true());
	else if (rc == 0)
		rc = remove_host(call, enrolled);
	X509_free(enrolled);
	return rc;
}
