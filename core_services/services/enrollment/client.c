/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/client.h"

#include "enrollment/files.h"

#include <errno.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>
#include <weft/clock.h>
#include <weft/errors.h>

#define CONNECT_MS 2500 /* allows for a lost SYN */
#define REPLY_MS 10000
#define PAUSE_MS 200
#define MESSAGE_BYTES 512

/* One request to one server. */
struct enrollment_attempt {
	struct enrollment_client *client;
	struct enrollment_connection connection;
	char server[ADDRESS_TEXT_BYTES];
	bool is_foreign;
	uint64_t group; /* of the reply; 0 from version 0.3.0 */
};

int enrollment_client_init(struct enrollment_client *client, const char *tls_dir, uint64_t timeout_ns)
{
	char path[PATH_MAX], *text = NULL;
	json_t *cluster = NULL;
	X509 *ca = NULL;
	int rc = weft__file_read(file_path(tls_dir, SERVERS_FILE, path), &text);

	*client = (struct enrollment_client){.tls_dir = tls_dir, .timeout_ns = timeout_ns, .cancel_fd = -1};
	if (rc == 0 && servers_parse(text, &client->servers) < 0)
		rc = weft_set_error(WEFT_EINVAL, "%s: %s; start weftd, which replaces the file", path,
				    weft_last_error());
	rc = rc ?: file_read_certificate(tls_dir, WEFT__PART_CA, &ca);
	if (rc == 0) {
		certificate_fingerprint(ca, client->fingerprint);
		(void)cluster_file_read(tls_dir, &cluster); /* weftd replaces a damaged one */
	}
	client->group = group_of(cluster);
	json_decref(cluster);
	X509_free(ca);
	weft__secret_free(text);
	return rc;
}

/* ---- authenticating the server ---- */

static bool has_server_unit(const X509 *certificate)
{
	char unit[sizeof SERVER_OU + 1] = "";

	X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_organizationalUnitName, unit, sizeof unit);
	return strcmp(unit, SERVER_OU) == 0;
}

/* The only trusted CA is the one in the server's chain that has the fingerprint. */
static int verify_server(X509_STORE_CTX *context, void *user)
{
	STACK_OF(X509) *chain = X509_STORE_CTX_get0_untrusted(context), *trusted = sk_X509_new_null();
	struct enrollment_attempt *attempt = user;
	char fingerprint[DIGEST_TEXT_BYTES];
	bool is_valid;

	for (int i = 0; i < sk_X509_num(chain); i++) {
		certificate_fingerprint(sk_X509_value(chain, i), fingerprint);
		if (*fingerprint && strcmp(fingerprint, attempt->client->fingerprint) == 0)
			sk_X509_push(trusted, sk_X509_value(chain, i));
	}
	attempt->is_foreign = sk_X509_num(trusted) <= 0;
	attempt->client->is_ca_current = !attempt->is_foreign &&
					 X509_cmp_current_time(X509_get0_notBefore(sk_X509_value(trusted, 0))) < 0 &&
					 X509_cmp_current_time(X509_get0_notAfter(sk_X509_value(trusted, 0))) > 0;
	X509_STORE_CTX_set0_trusted_stack(context, trusted);
	is_valid = trusted && X509_verify_cert(context) == 1;
	sk_X509_free(trusted);
	if (is_valid && !has_server_unit(X509_STORE_CTX_get0_cert(context))) {
		X509_STORE_CTX_set_error(context, X509_V_ERR_INVALID_PURPOSE);
		return 0;
	}
	return is_valid;
}

static int use_credentials(SSL_CTX *context, const char *tls_dir)
{
	X509 *certificate = NULL;
	EVP_PKEY *key = NULL;
	char path[PATH_MAX];
	int rc = file_read_certificate(tls_dir, WEFT__PART_CERT, &certificate);

	weft__file_of_part(tls_dir, WEFT__PART_KEY, path);
	rc = rc ?: file_read_pem(path, &key, NULL, NULL);
	if (rc == 0 && !(SSL_CTX_use_certificate(context, certificate) && SSL_CTX_use_PrivateKey(context, key)))
		rc = weft__openssl_error(WEFT_EINVAL, path);
	X509_free(certificate);
	EVP_PKEY_free(key);
	return rc;
}

/* ---- one attempt ---- */

/* Returns 0 if fd is ready. */
static int await(const struct enrollment_client *client, int fd, short events, int timeout_ms)
{
	struct pollfd fds[] = {{fd, events, 0}, {client->cancel_fd, POLLIN, 0}};
	int count;

	while ((count = poll(fds, 2, timeout_ms)) < 0 && errno == EINTR)
		;
	if (fds[1].revents)
		return weft_set_error(WEFT_ECANCELED, "the request was cancelled");
	return count > 0 ? 0 : -WEFT_ETIMEDOUT;
}

/* Connecting a UDP socket sends nothing. The route to an address of this host starts at that address. */
static bool is_own_address(const union ip_address *address)
{
	union ip_address source = {.v6 = {0}};
	int fd = socket(address->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	bool is_own = fd >= 0 && connect(fd, &address->any, ip_address_len(address)) == 0 &&
		      getsockname(fd, &source.any, &(socklen_t){sizeof source}) == 0 &&
		      ip_address_is_same_host(&source, address);

	if (fd >= 0)
		close(fd);
	return is_own;
}

static int connect_to(struct enrollment_attempt *attempt, const union ip_address *server, SSL_CTX *context)
{
	union ip_address *source = &attempt->client->source;
	int fd = socket(server->any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), error = 0;
	int rc = fd < 0 ? file_error("open a socket to", attempt->server)
			: connection_open(&attempt->connection, context, fd, false);

	if (rc != 0)
		return rc;
	ip_address_set_port(source, 0);
	if ((source->any.sa_family && bind(fd, &source->any, ip_address_len(source)) < 0) ||
	    (connect(fd, &server->any, ip_address_len(server)) < 0 && errno != EINPROGRESS))
		error = errno;
	else if ((rc = await(attempt->client, fd, POLLOUT, CONNECT_MS)) == -WEFT_ECANCELED)
		return rc;
	else if (rc < 0)
		error = ETIMEDOUT;
	else
		getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
	if (!error)
		return getsockname(fd, &source->any, &(socklen_t){sizeof *source}) < 0
			       ? file_error("connect to", attempt->server)
			       : 0;
	if (error == EINVAL && source->any.sa_family)
		return weft_set_error(
			WEFT_EINVAL,
			"cannot connect to %s from this host's address: a loopback address reaches no other host",
			attempt->server);
	if (!attempt->client->tls_dir && is_own_address(server))
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"cannot connect to %s, which is this host's own address: if the cluster's first host is another one, run `weft leave --force` there, and then `weft init --nic` with a NIC that this host can reach; otherwise its weftd is not running",
			attempt->server);
	return weft_set_error(WEFT_EUNREACHABLE, "cannot connect to %s: %s; %s, or a firewall blocks TCP port %s",
			      attempt->server, strerror(error),
			      error == ECONNREFUSED ? "its weftd is not running, or is not a voter with the CA's key"
						    : "the host is down or has no route",
			      strrchr(attempt->server, ':') + 1);
}

/* Whether to repeat the step that has returned *rc. */
static bool has_waited(struct enrollment_attempt *attempt, int *rc)
{
	if (*rc != -WEFT_EAGAIN)
		return false;
	*rc = await(attempt->client, attempt->connection.fd, attempt->connection.events, REPLY_MS);
	if (*rc == -WEFT_ETIMEDOUT)
		weft_set_error(WEFT_ETIMEDOUT, "it does not answer");
	return *rc == 0;
}

static int handshake(struct enrollment_attempt *attempt)
{
	int rc;

	do
		rc = connection_handshake(&attempt->connection);
	while (has_waited(attempt, &rc));
	if (attempt->is_foreign)
		return weft_set_error(WEFT_EACCES, "%s is of another cluster than %s: its CA has another fingerprint",
				      attempt->server, attempt->client->tls_dir ? "this host" : "the token");
	if (rc == -WEFT_EPIPE)
		return weft_set_error(
			WEFT_EQUOTA,
			"%s closed the connection, as it does after too many failed attempts from one address: wait a minute",
			attempt->server);
	return rc < 0 ? weft_set_error(-rc, "%s did not prove that it has the CA's key: %s", attempt->server,
				       weft_last_error())
		      : 0;
}

/* A refusal's text goes to a terminal or a log. */
static int error_in(const json_t *reply)
{
	int64_t code = message_number(reply, "error");
	char text[MESSAGE_BYTES];

	if (!json_object_get(reply, "error"))
		return 0;
	snprintf(text, sizeof text, "%s", message_text(reply, "message"));
	for (char *at = text; *at; at++)
		if (*at < ' ' || *at > '~')
			*at = '?';
	return weft_set_error(code > 0 && code <= UINT16_MAX ? (int)code : WEFT_EPROTO, "%s", text);
}

static bool is_transient(int rc)
{
	return rc == -WEFT_EUNREACHABLE || rc == -WEFT_ETIMEDOUT || rc == -WEFT_EPIPE;
}

static bool is_other_cluster(const struct enrollment_attempt *attempt)
{
	return attempt->group && attempt->client->group && attempt->group != attempt->client->group;
}

static int exchange(struct enrollment_attempt *attempt, const json_t *request, json_t **out)
{
	json_t *reply = NULL;
	int rc;

	do
		rc = connection_send(&attempt->connection, request);
	while (has_waited(attempt, &rc));
	if (rc == 0) {
		do
			rc = connection_receive(&attempt->connection, REPLY_MAX_BYTES, &reply);
		while (has_waited(attempt, &rc));
	}
	rc = rc < 0 ? weft_set_error(-rc, "%s: %s", attempt->server, weft_last_error()) : error_in(reply);
	attempt->group = group_of(reply);
	if (is_other_cluster(attempt)) {
		attempt->client->has_met_other = true;
		json_decref(reply);
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"%s is of another cluster with the same CA, such as a recovered one: run `weft repair`",
			attempt->server);
	}
	attempt->client->may_have_acted |= rc == 0 || is_transient(rc);
	if (rc == 0 && out)
		*out = json_incref(reply);
	json_decref(reply);
	return rc;
}

/* ---- all servers ---- */

/* What the servers have said so far. A server's own words say more than a failure to reach another. */
struct outcome {
	enum {
		OUTCOME_NONE,
		OUTCOME_UNREACHABLE,
		OUTCOME_OTHER_CLUSTER,
		OUTCOME_UNUSABLE,
		OUTCOME_BUSY,
		OUTCOME_FINAL
	} kind;
	unsigned int removals; /* in this round, the servers without a cluster id that do not know the caller */
	int rc;
	char message[MESSAGE_BYTES];
};

static void ask(struct enrollment_client *client, SSL_CTX *context, const union ip_address *server,
		const json_t *request, json_t **reply, struct outcome *outcome)
{
	struct enrollment_attempt attempt = {.client = client, .connection.fd = -1};
	struct outcome own = {.kind = OUTCOME_UNREACHABLE};

	ip_address_format(server, attempt.server);
	SSL_CTX_set_cert_verify_callback(context, verify_server, &attempt);
	own.rc = connect_to(&attempt, server, context);
	if (own.rc == 0 && (own.rc = handshake(&attempt)) < 0) {
		own.kind = is_transient(own.rc) ? OUTCOME_UNREACHABLE : OUTCOME_UNUSABLE;
	} else if (own.rc == 0) {
		own.rc = exchange(&attempt, request, reply);
		own.kind = own.rc == -WEFT_EUNREACHABLE ? OUTCOME_UNREACHABLE
			   : is_transient(own.rc)       ? OUTCOME_BUSY
							: OUTCOME_FINAL;
	}
	if (is_other_cluster(&attempt))
		own.kind = OUTCOME_OTHER_CLUSTER;
	/* A server of version 0.3.0 names no cluster, and may have founded a second one. */
	if (own.rc == -ENROLLMENT_EREMOVED && !attempt.group && 2 * ++outcome->removals <= client->servers.count) {
		own.kind = OUTCOME_UNUSABLE;
		own.rc = weft_set_error(WEFT_EUNREACHABLE,
					"%s does not know this host, but too few voters confirm that it was removed",
					attempt.server);
	}
	own.removals = outcome->removals;
	if (own.rc == -WEFT_ECANCELED)
		own.kind = OUTCOME_FINAL;
	snprintf(own.message, sizeof own.message, "%s", weft_last_error());
	if (attempt.connection.fd >= 0)
		connection_close(&attempt.connection);
	if (own.kind >= outcome->kind)
		*outcome = own;
}

/* weftd rewrites the host's list when the voters change, as they do while a host leaves. */
static void add_new_servers(struct enrollment_client *client)
{
	struct servers *known = &client->servers;
	struct enrollment_client current;

	if (!client->tls_dir || enrollment_client_init(&current, client->tls_dir, 0) < 0)
		return;
	client->group = current.group ?: client->group; /* it changes when weftd first serves after a recovery */
	for (unsigned int i = 0; i < current.servers.count && known->count < SERVERS_MAX; i++) {
		bool is_new = true;

		for (unsigned int j = 0; j < known->count; j++)
			is_new &= memcmp(&known->addresses[j].v6, &current.servers.addresses[i].v6,
					 sizeof(struct sockaddr_in6)) != 0;
		if (is_new)
			known->addresses[known->count++] = current.servers.addresses[i];
	}
}

int enrollment_call(struct enrollment_client *client, json_t *request, json_t **reply)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + client->timeout_ns;
	SSL_CTX *context = connection_context();
	struct outcome outcome = {.kind = OUTCOME_NONE};
	int rc = !context ? -WEFT_ENOTSUP : client->tls_dir ? use_credentials(context, client->tls_dir) : 0;

	while (rc == 0) {
		outcome.removals = 0;
		json_object_set_new(request, "group", group_json(client->group));
		for (unsigned int i = 0; i < client->servers.count && outcome.kind != OUTCOME_FINAL; i++)
			ask(client, context, &client->servers.addresses[i], request, reply, &outcome);
		if (outcome.kind == OUTCOME_FINAL || outcome.kind == OUTCOME_UNUSABLE ||
		    weft_clock_now(weft_clock_real()) >= deadline_ns ||
		    await(client, -1, 0, PAUSE_MS) == -WEFT_ECANCELED)
			break;
		add_new_servers(client);
	}
	SSL_CTX_free(context);
	json_decref(request);
	return rc ?: outcome.rc ? weft_set_error(-outcome.rc, "%s", outcome.message) : 0;
}

int enrollment_reply_certificate(const json_t *reply, X509 *ca, EVP_PKEY *key, const char **out)
{
	const char *text = message_text(reply, "certificate");
	STACK_OF(X509) *chain = NULL;
	int rc = weft__pem_certificates(text, "the reply", &chain);
	X509 *certificate = sk_X509_value(chain, 0);

	if (rc == 0 && (X509_verify(certificate, X509_get0_pubkey(ca)) != 1 ||
			EVP_PKEY_eq(X509_get0_pubkey(certificate), key) != 1))
		rc = weft_set_error(WEFT_EPROTO, "the reply has a certificate from another CA, or for another key");
	if (rc == 0)
		*out = text;
	sk_X509_pop_free(chain, X509_free);
	return rc;
}
