/* SPDX-License-Identifier: Apache-2.0 */
/* Brings a host's TLS directory to the state that the store and the host's role call for. Each step can be repeated. */
#include "enrollment/ca.h"
#include "enrollment/client.h"
#include "enrollment/host.h"
#include "enrollment/records.h"

#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft_internal/roster_keys.h>

/* Takes the request. Each server gets one attempt. */
static int ask_servers(const struct enrollment_host *host, json_t *request, json_t **reply)
{
	struct enrollment_client client;
	int rc = enrollment_client_init(&client, host->tls_dir, 0);

	client.cancel_fd = host->stop_fd;
	if (rc == 0)
		return enrollment_call(&client, request, reply);
	json_decref(request);
	return rc;
}

static int remove_file(const struct enrollment_host *host, const char *name)
{
	char path[PATH_MAX];

	return unlink(file_path(host->tls_dir, name, path)) < 0 ? file_error("remove", path) : 0;
}

/* ---- the first start ---- */

/* An error is harmless, because the leader drops these mirrors after a minute. Until then their names are taken. */
static void delete_mirrors(struct enrollment_records *records)
{
	const struct weft_config_op op = {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROSTER_MIRRORS_FOLDER};
	const struct weft_config_txn txn = {.ns = ROSTER_NAMESPACE, .ops = &op, .op_count = 1};

	(void)weft_config_commit(records->control, &txn, records->deadline_ns, NULL);
}

/* A store that was restored from a backup has the records and the mirrors of an earlier CA. */
static int store_first_records(const struct enrollment_host *host, struct enrollment_records *records)
{
	char path[PATH_MAX], key[RECORDS_PATH_BYTES], *text = NULL, *certificate = NULL;
	struct weft_config_op ops[] = {{.action = WEFT_CONFIG_DELETE_PREFIX, .path = ""},
				       {.action = WEFT_CONFIG_SET,
					.path = records_path(RECORDS_HOSTS, host->name, key)}};
	struct token token;
	int rc = weft__file_read(file_path(host->tls_dir, FIRST_TOKEN_FILE, path), &text);

	rc = rc ?: token_parse(text, &token) ?: weft__file_read(file_path(host->tls_dir, "tls.crt", path), &certificate);
	if (rc == 0) {
		delete_mirrors(records);
		ops[1].value = weft_value_string(certificate);
		rc = records_commit(records, &ops[0], 1, NULL, 0, false)
			     ?: records_commit(records, &ops[1], 1, NULL, 0, false);
	}
	weft__secret_free(certificate);
	weft__secret_free(text);
	return rc ?: records_add_token(records, &token) ?: remove_file(host, FIRST_TOKEN_FILE);
}

int enrollment_store_recovery(const struct enrollment_host *host, struct enrollment_records *records)
{
	char path[PATH_MAX], key[RECORDS_PATH_BYTES], group[17], position[48], *text = NULL;
	int rc;

	if (!host->data_dir || !file_exists(host->data_dir, RECOVERY_FILE))
		return 0;
	rc = weft__file_read(file_path(host->data_dir, RECOVERY_FILE, path), &text);
	if (rc == 0 && sscanf(text, RECOVERY_PREFIX "%16[0-9a-f] %47[0-9 ]", group, position) == 2)
		rc = records_commit(records,
				    &(struct weft_config_op){WEFT_CONFIG_SET,
							     records_path(RECORDS_RECOVERED, group, key),
							     weft_value_string(position), 0},
				    1, NULL, 0, false);
	weft__secret_free(text);
	return rc ?: unlink(path) < 0 ? file_error("remove", path) : 0;
}

/* ---- the CA's key ---- */

/* OpenSSL and Jansson copy the key to the ordinary heap. Unlike PR_SET_DUMPABLE, the filter leaves /proc/PID readable. */
void enrollment_protect_memory(void)
{
	int fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);

	if (fd < 0 || write(fd, "0", 1) != 1)
		prctl(PR_SET_DUMPABLE, 0);
	if (fd >= 0)
		close(fd);
}

static int fetch_key(const struct enrollment_host *host, struct enrollment_records *records)
{
	char path[PATH_MAX];
	json_t *reply = NULL;
	EVP_PKEY *key = NULL;
	X509 *ca = NULL;
	int rc;

	enrollment_protect_memory();
	own_connection_leave(records->connection); /* other services would wait for the servers too */
	rc = ask_servers(host, json_pack("{ss}", "type", "ca-key"), &reply);
	own_connection_reenter(records->connection);
	rc = rc ?: weft__pem_private_key(message_text(reply, "key"), "the reply", &key);
	rc = rc ?: file_read_certificate(host->tls_dir, WEFT__PART_CA, &ca);
	if (rc == 0 && !X509_check_private_key(ca, key))
		rc = weft_set_error(WEFT_EPROTO, "the reply has the key of another CA");
	rc = rc ?: file_write_pem(file_path(host->tls_dir, CA_KEY_FILE, path), key, NULL, NULL);
	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "has received the CA's key");
	X509_free(ca);
	EVP_PKEY_free(key);
	json_decref(reply);
	return rc < 0 ? weft_set_error(-rc, "this voter lacks the CA's key: %s", weft_last_error()) : 0;
}

static int delete_key(const struct enrollment_host *host)
{
	int rc = remove_file(host, CA_KEY_FILE);

	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "has deleted the CA's key, because it is not a voter");
	return rc;
}

/* Lists or delists this host as a server. */
static int announce(const struct enrollment_host *host, struct enrollment_records *records, bool is_server)
{
	char path[RECORDS_PATH_BYTES], address[ADDRESS_TEXT_BYTES];
	struct weft_config_op op = {.action = is_server ? WEFT_CONFIG_SET : WEFT_CONFIG_DELETE,
				    .path = records_path(RECORDS_SERVERS, host->name, path)};
	struct weft_config_entry *entry = NULL;
	int rc = records_get(records, path, &entry);

	if (is_server)
		op.value = weft_value_string(ip_address_format(&host->address, address));
	if (rc == 0 && (is_server ? !entry || !weft_value_equal(&entry->value, &op.value) : entry != NULL))
		rc = records_commit(records, &op, 1, NULL, 0, true);
	free(entry);
	return rc;
}

/* The key is deleted only while a working voter has it, and after this host has stopped counting as a holder. */
static int follow_role(const struct enrollment_host *host, struct enrollment_records *records, bool has_other_holder)
{
	bool is_voter = records_is_voter(records, host->name);

	if (!file_exists(host->tls_dir, CA_KEY_FILE))
		return announce(host, records, false) ?: !is_voter ? 0 : fetch_key(host, records) ?: announce(host, records, true);
	if (is_voter)
		return announce(host, records, true);
	if (!has_other_holder)
		return announce(host, records, true)
			       ?: weft_set_error(WEFT_EAGAIN, "this host keeps the CA's key until a voter has it");
	/* The access rules may no longer let this host change the store. */
	(void)announce(host, records, false);
	return delete_key(host);
}

static int save_servers(const struct enrollment_host *host, const struct servers *servers)
{
	char path[PATH_MAX], text[SERVERS_TEXT_BYTES], *old = NULL;
	bool is_same = weft__file_read(file_path(host->tls_dir, SERVERS_FILE, path), &old) == 0;

	servers_format(servers, text);
	is_same = is_same && strcmp(old, text) == 0;
	weft__secret_free(old);
	return is_same || !servers->count ? 0 : file_write(path, text, false);
}

static int save_cluster(const struct enrollment_host *host, const struct enrollment_records *records)
{
	json_t *seeds = records_seeds(records, "");
	int rc = cluster_file_write(host->tls_dir, records->status->group, seeds);

	json_decref(seeds);
	return rc;
}

int enrollment_follow_store(const struct enrollment_host *host)
{
	struct weft_config_entry *crl = NULL;
	struct enrollment_records records;
	struct servers servers;
	int rc = records_open(host->connection, &records), others;

	rc = rc ?: save_cluster(host, &records) ?: enrollment_store_recovery(host, &records);
	if (rc == 0 && file_exists(host->tls_dir, FIRST_TOKEN_FILE))
		rc = store_first_records(host, &records);
	rc = rc ?: records_get(&records, RECORDS_CRL, &crl);
	if (crl)
		rc = ca_install_crls(host->tls_dir, crl->value.string);
	free(crl);
	others = rc ?: records_servers(&records, host->name, &servers);
	rc = others < 0 ? others : save_servers(host, &servers) ?: follow_role(host, &records, others > 0);
	records_close(&records);
	return rc;
}

/* Only voters may write the records. */
int enrollment_report_pins(const struct enrollment_host *host, bool has_any)
{
	struct enrollment_records records;
	int rc = records_open(host->connection, &records) ?: records_has_pins(&records, host->name);
	bool is_stale = rc == !has_any, is_voter = is_stale && records_is_voter(&records, host->name);

	if (is_voter)
		rc = records_set_pins(&records, host->name, has_any);
	records_close(&records);
	if (is_stale && !is_voter)
		rc = ask_servers(host, json_pack("{sssb}", "type", "pins", "any", has_any), NULL);
	return MIN(rc, 0);
}

int enrollment_follow_removal(const struct enrollment_host *host)
{
	struct enrollment_client client;
	int rc;

	if (!file_exists(host->tls_dir, CA_KEY_FILE))
		return 0;
	rc = enrollment_client_init(&client, host->tls_dir, 0);
	return rc ?: client.servers.count > 1 ? delete_key(host) : 0;
}

/* ---- renewal ---- */

/* When a third of its period is left, or at once if the period is longer than the settings allow. */
static time_t renewal_time(const struct enrollment_host *host, const X509 *certificate)
{
	long period_s = weft__seconds_between(X509_get0_notBefore(certificate), X509_get0_notAfter(certificate)) -
			CA_CLOCK_SKEW_S;

	return period_s > host->lifetime_s
		       ? 0
		       : time(NULL) + weft__seconds_between(NULL, X509_get0_notAfter(certificate)) - period_s / 3;
}

/* A holder of the CA's key needs nobody else, so a cluster that was off for longer than its certificates last can start. */
static int renew(const struct enrollment_host *host, X509 *old)
{
	const char *text = NULL;
	json_t *reply = NULL;
	char *own = NULL;
	X509 *ca = NULL;
	int rc;

	if (file_exists(host->tls_dir, CA_KEY_FILE)) {
		rc = ca_renew(host->tls_dir, old, host->lifetime_s, &own);
	} else {
		rc = ask_servers(host, json_pack("{sssI}", "type", "renew", "lifetime", (json_int_t)host->lifetime_s),
				 &reply);
		rc = rc ?: file_read_certificate(host->tls_dir, WEFT__PART_CA, &ca);
		rc = rc ?: enrollment_reply_certificate(reply, ca, X509_get0_pubkey(old), &text);
	}
	rc = rc ?: file_write_part(host->tls_dir, WEFT__PART_CERT, own ?: text);
	if (rc == 0)
		weft_log(WEFT_LOG_INFO, "enrollment", "has renewed its certificate");
	weft__secret_free(own);
	X509_free(ca);
	json_decref(reply);
	return rc < 0 ? weft_set_error(-rc, "cannot renew the certificate: %s", weft_last_error()) : 0;
}

/* One that is not valid yet was signed while the clock was ahead. */
static bool is_due(const struct enrollment_host *host, const X509 *certificate)
{
	return renewal_time(host, certificate) <= time(NULL) ||
	       X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0;
}

int enrollment_renew(const struct enrollment_host *host, time_t *due_s)
{
	X509 *certificate = NULL, *fresh = NULL;
	int rc = file_read_certificate(host->tls_dir, WEFT__PART_CERT, &certificate);

	if (rc == 0 && is_due(host, certificate)) {
		rc = renew(host, certificate) ?: file_read_certificate(host->tls_dir, WEFT__PART_CERT, &fresh);
		if (rc == 0 && is_due(host, fresh))
			rc = weft_set_error(WEFT_EEXPIRED,
					    "a new certificate is already due for renewal: check the clocks");
	}
	if (rc == 0)
		*due_s = renewal_time(host, fresh ?: certificate);
	X509_free(certificate);
	X509_free(fresh);
	return rc;
}
