/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that a holder of the CA's key answers (docs/internals/enrollment.md). */
#include "enrollment/requests.h"

#include <string.h>
#include <sys/param.h>
#include <weft/log.h>

int call_reply(struct enrollment_call *call, const char *key, json_t *value)
{
	return json_object_set_new(call->request->reply, key, value) < 0
		       ? weft_set_error(WEFT_ENOMEM, "no memory for the reply")
		       : 0;
}

int call_reply_pem(struct enrollment_call *call, const char *key, char *text)
{
	int rc = call_reply(call, key, text ? json_string(text) : NULL);

	weft__secret_free(text);
	return rc;
}

int call_reply_file(struct enrollment_call *call, const char *key, const char *name)
{
	char path[PATH_MAX], *text = NULL;

	return weft__file_read(file_path(call->host->tls_dir, name, path), &text) ?: call_reply_pem(call, key, text);
}

int call_find_host(struct enrollment_call *call, const char *name, X509 **out)
{
	struct weft_config_entry *entry = NULL;
	STACK_OF(X509) *chain = NULL;
	char path[RECORDS_PATH_BYTES];
	int rc = records_get(&call->records, records_path(RECORDS_HOSTS, name, path), &entry);

	if (entry)
		rc = weft__pem_certificates(entry->value.string, path, &chain);
	*out = sk_X509_shift(chain);
	sk_X509_pop_free(chain, X509_free);
	free(entry);
	return rc;
}

bool call_is_in_roster(struct enrollment_call *call, const char *name)
{
	char path[RECORDS_PATH_BYTES], buffer[1024];
	struct weft_config_entry entry;

	snprintf(path, sizeof path, MIRROR_PATH, WEFT_NAME_MAX, name);
	return records_member(&call->records, name) ||
	       weft_config_get(call->records.control, MIRRORS_NAMESPACE, path, WEFT_CONFIG_STALE, buffer, sizeof buffer,
			       &entry) == 0;
}

int call_list_servers(struct enrollment_call *call, struct servers *out)
{
	int rc = records_servers(&call->records, "", out);

	if (rc >= 0 && !out->count)
		*out = (struct servers){1, {call->host->address}};
	return MIN(rc, 0);
}

/* ---- who may ask ---- */

enum authority { NEEDS_TOKEN, NEEDS_HOST /* whose certificate may have expired */, NEEDS_VOTER };

static int check_token(struct enrollment_call *call)
{
	int64_t expires_s = message_number(call->message, "expires");
	char digest[DIGEST_TEXT_BYTES], path[RECORDS_PATH_BYTES];
	struct weft_config_entry *entry = NULL;
	int rc;

	if (expires_s <= time(NULL))
		return weft_set_error(WEFT_EACCES,
				      "the token has expired: make another with `weft token create` on a voter");
	token_digest(message_text(call->message, "secret"), expires_s, digest);
	snprintf(path, sizeof path, RECORDS_TOKENS "%.*s", TOKEN_ID_DIGITS, digest);
	rc = records_get(&call->records, path, &entry);
	if (rc == 0 && (!entry || entry->value.len_bytes < sizeof digest ||
			CRYPTO_memcmp(entry->value.string, digest, sizeof digest - 1) != 0))
		rc = weft_set_error(
			WEFT_EACCES,
			"the token is wrong, or has been revoked: `weft token ls` on a voter lists the valid ones");
	free(entry);
	return rc;
}

static int check_not_revoked(struct enrollment_call *call)
{
	STACK_OF(X509_CRL) *crls = NULL;
	char *text = NULL;
	int rc = weft_node_export_crls(call->host->node, &(uint64_t){0}, &text);

	if (rc == 0 && *text)
		rc = weft__pem_crls(text, "the CRLs", &crls);
	for (int i = 0; rc == 0 && i < sk_X509_CRL_num(crls); i++)
		if (X509_CRL_get0_by_cert(sk_X509_CRL_value(crls, i), NULL, call->request->certificate) == 1)
			rc = weft_set_error(WEFT_EACCES,
					    "the certificate of %s is revoked: run `weft leave %s` on a voter",
					    call->caller, call->caller);
	sk_X509_CRL_pop_free(crls, X509_CRL_free);
	free(text);
	return rc;
}

static int check_host(struct enrollment_call *call)
{
	X509 *certificate = call->request->certificate, *enrolled = NULL;
	struct weft__identity identity = {0};
	int rc;

	if (certificate)
		weft__certificate_identity(certificate, &identity);
	if (!identity.member || member_name_check(identity.name) < 0)
		return weft_set_error(WEFT_EACCES, "the request needs a member's certificate");
	memcpy(call->caller, identity.name, sizeof call->caller);
	rc = call_find_host(call, call->caller, &enrolled);
	if (rc == 0 && (!enrolled || X509_issuer_and_serial_cmp(enrolled, certificate) != 0))
		rc = weft_set_error(ENROLLMENT_EREMOVED,
				    "%s has been removed from the cluster, or did not join with a token", call->caller);
	X509_free(enrolled);
	return rc ?: check_not_revoked(call);
}

int call_check_voter(struct enrollment_call *call)
{
	if (X509_cmp_current_time(X509_get0_notAfter(call->request->certificate)) <= 0)
		return weft_set_error(WEFT_EACCES,
				      "the certificate of %s has expired: start its weftd, which renews it",
				      call->caller);
	if (!records_is_voter(&call->records, call->caller))
		return weft_set_error(WEFT_EACCES, "%s is not a voter: run this on one, such as %s", call->caller,
				      call->records.status->leader);
	return 0;
}

/* ---- keys and certificates ---- */

static int handle_renew(struct enrollment_call *call)
{
	int64_t lifetime_s = message_number(call->message, "lifetime");
	char *text = NULL;
	int rc = ca_renew(call->host->tls_dir, call->request->certificate,
			  lifetime_s > 0 ? MIN(lifetime_s, call->host->lifetime_s) : call->host->lifetime_s, &text);

	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "renewed the certificate of %s", call->caller);
	return rc ?: call_reply_pem(call, "certificate", text);
}

static int handle_ca_key(struct enrollment_call *call)
{
	weft_log(WEFT_LOG_INFO, "enrollment", "sends the CA's key to the voter %s", call->caller);
	return call_reply_file(call, "key", CA_KEY_FILE);
}

/* ---- tokens ---- */

static int handle_token_create(struct enrollment_call *call)
{
	int64_t ttl_s = message_number(call->message, "ttl");
	char text[TOKEN_TEXT_BYTES], digest[DIGEST_TEXT_BYTES];
	struct token token;
	X509 *ca = NULL;
	int rc;

	if (ttl_s < 1 || ttl_s > TOKEN_TTL_MAX_S)
		return weft_set_error(WEFT_EINVAL, "a token lasts between a second and 365 days");
	rc = file_read_certificate(call->host->tls_dir, WEFT__PART_CA, &ca);
	rc = rc ?: token_create(ca, ttl_s, &token);
	X509_free(ca);
	rc = rc ?: call_list_servers(call, &token.servers);
	rc = rc ?: records_add_token(&call->records, &token);
	if (rc != 0)
		return rc;
	token_digest(token.secret, token.expires_s, digest);
	weft_log(WEFT_LOG_INFO, "enrollment", "created the token %.*s for %s", TOKEN_ID_DIGITS, digest, call->caller);
	return call_reply(call, "token", json_string(token_format(&token, text)));
}

static int handle_token_list(struct enrollment_call *call)
{
	json_t *stored = NULL, *tokens = json_object(), *value;
	int rc = records_list(&call->records, RECORDS_TOKENS, &stored);
	const char *id;

	json_object_foreach(stored, id, value) {
		int64_t expires_s = strtoll(strchrnul(json_string_value(value), ' '), NULL, 10);

		if (expires_s > time(NULL))
			json_object_set_new(tokens, id, json_integer(expires_s));
	}
	json_decref(stored);
	return call_reply(call, "tokens", tokens) ?: rc;
}

static int handle_token_revoke(struct enrollment_call *call)
{
	const char *id = message_text(call->message, "id");
	char path[RECORDS_PATH_BYTES];
	const struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = records_path(RECORDS_TOKENS, id, path)};
	struct weft_config_entry *entry = NULL;
	int rc = *id && !id[strspn(id, "0123456789abcdef")] ? records_get(&call->records, path, &entry) : 0;

	if (rc == 0 && !entry)
		return weft_set_error(WEFT_ENOENT, "there is no such token: `weft token ls` lists them");
	free(entry);
	rc = rc ?: records_commit(&call->records, &op, 1, NULL, 0, false);
	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "revoked the token %s for %s", id, call->caller);
	return rc;
}

/* ---- dispatch ---- */

static const struct handler {
	const char *type;
	enum authority authority;
	int (*handle)(struct enrollment_call *call);
} handlers[] = {
	{"join", NEEDS_TOKEN, handle_join},
	{"status", NEEDS_HOST, handle_status},
	{"renew", NEEDS_HOST, handle_renew},
	{"pins", NEEDS_HOST, handle_pins},
	{"lock", NEEDS_HOST, handle_lock},
	{"unlock", NEEDS_HOST, handle_unlock},
	{"demote", NEEDS_HOST, handle_demote},
	{"leave", NEEDS_HOST, handle_leave},
	{"ca-key", NEEDS_VOTER, handle_ca_key},
	{"token-create", NEEDS_VOTER, handle_token_create},
	{"token-list", NEEDS_VOTER, handle_token_list},
	{"token-revoke", NEEDS_VOTER, handle_token_revoke},
};

static int dispatch(struct enrollment_call *call, const struct handler *handler)
{
	int rc;

	/* Without a leader each request takes seconds, and strangers can queue many. */
	if (enrollment_is_stopping(call->host))
		return weft_set_error(WEFT_ETIMEDOUT, "its weftd is stopping");
	rc = records_open(call->host->connection, &call->records);
	/* The caller is still unknown, so it is not told the cause, which names hosts. */
	if (rc < 0)
		return weft_set_error(WEFT_ETIMEDOUT, "the cluster has no leader now: see `weft status` on a voter");
	(void)call_reply(call, "group", group_json(call->records.status->group));
	if (group_of(call->message) && group_of(call->message) != call->records.status->group)
		return weft_set_error(WEFT_EUNREACHABLE, "the request is for another cluster");
	rc = handler->authority == NEEDS_TOKEN ? check_token(call) : check_host(call);
	if (rc == 0 && handler->authority == NEEDS_VOTER)
		rc = call_check_voter(call);
	if (rc < 0)
		return rc;
	rc = handler->handle(call);
	return rc == -ENROLLMENT_EREMOVED ? -WEFT_ETIMEDOUT : rc; /* from a link, and not about the caller */
}

int enrollment_handle(const struct enrollment_request *request, void *user)
{
	struct enrollment_call call = {.host = user, .request = request, .message = request->message};
	const char *type = message_text(request->message, "type");
	int rc = weft_set_error(WEFT_EPROTO, "this version of weftd does not know the request");

	for (size_t i = 0; i < sizeof handlers / sizeof *handlers; i++)
		if (strcmp(type, handlers[i].type) == 0)
			rc = dispatch(&call, &handlers[i]);
	/* The client repeats a request after -WEFT_ETIMEDOUT. */
	if (rc == -WEFT_ECONFLICT || rc == -WEFT_ESTALE || rc == -WEFT_EBUSY || rc == -WEFT_EAGAIN ||
	    rc == -WEFT_ECLOSED)
		rc = -WEFT_ETIMEDOUT;
	records_close(&call.records);
	return rc;
}
