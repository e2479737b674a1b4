/* SPDX-License-Identifier: Apache-2.0 */
/* `weft join`: adds this host to the cluster that a token names. A dry run comes first, so that a refusal leaves nothing behind. */
#include "host/diagnosis.h"
#include "host/network.h"

#include <openssl/pem.h>
#include <string.h>
#include <unistd.h>
#include <weft/config_yaml.h>
#include <weft/storage.h>
#include <weft/topic.h>
#include <weft_internal/local_socket.h>
#include <weft_internal/saved_recordings.h>

#define CLOCK_OFFSET_MAX_S 300
#define TOKEN_FILE_MAX_BYTES 4096
#define SEED_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:-_[]@"
#define SEED_MAX_BYTES 128

enum { OPTION_TOKEN_FILE = 256, OPTION_SERVER };

struct join {
	struct install install;
	const char *token_text, *token_file, *server;
	struct token token;
	struct enrollment_client client;
	struct host_network network;
	EVP_PKEY *key;
	json_t *request;
	uint64_t data_group; /* the cluster that the files in the data directory are from, or 0 */
	char cluster[WEFT_NAME_MAX + 1];
};

static const struct argp_option options[] = {
	{"token-file", OPTION_TOKEN_FILE, "FILE", 0, "read the token from this file; - is standard input", 0},
	{"server", OPTION_SERVER, "IP:PORT", 0, "ask this voter, instead of those that the token names", 0},
	MEMBER_OPTIONS,
	INSTALL_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct join *join = state->input;

	switch (key) {
	case OPTION_TOKEN_FILE:
		join->token_file = arg;
		return 0;
	case OPTION_SERVER:
		join->server = arg;
		return 0;
	case ARGP_KEY_ARG:
		if (join->token_text)
			usage_error("there is more than one token");
		join->token_text = arg;
		return 0;
	case ARGP_KEY_END:
		if (!join->token_text == !join->token_file)
			usage_error("give either TOKEN or --token-file");
		return 0;
	default:
		return install_option(&join->install, key, arg);
	}
}

static int read_token(struct join *join)
{
	struct weft_yaml file = {0};
	char text[TOKEN_FILE_MAX_BYTES + 1];
	int rc = join->token_file ? read_whole_file(join->token_file, TOKEN_FILE_MAX_BYTES, &file) : 0;

	snprintf(text, sizeof text, "%.*s", (int)file.len_bytes, file.text ?: "");
	free((void *)(uintptr_t)file.text);
	rc = rc ?: token_parse(join->token_text ?: text, &join->token);
	if (rc == 0 && join->server && servers_parse(join->server, &join->token.servers) < 0)
		usage_error("--server: %s", weft_last_error());
	return rc;
}

/* The key of an interrupted attempt is used again, because the cluster may have given it the name. */
static int make_request(struct join *join)
{
	X509_REQ *csr = X509_REQ_new();
	BIO *bio = BIO_new(BIO_s_mem());
	char path[PATH_MAX], *text;

	if (file_read_pem(file_path(join->install.tls_dir, "tls.key", path), &join->key, NULL, NULL) < 0)
		join->key = EVP_EC_gen("P-256");
	text = pem_take(bio, join->key && csr && bio && X509_REQ_set_pubkey(csr, join->key) &&
				     X509_REQ_sign(csr, join->key, EVP_sha256()) > 0 &&
				     PEM_write_bio_X509_REQ(bio, csr));
	join->request = json_pack("{sssssIssss}", "type", "join", "secret", join->token.secret, "expires",
				  (json_int_t)join->token.expires_s, "name", join->install.name, "csr", text);
	weft__secret_free(text);
	X509_REQ_free(csr);
	return join->request ? 0 : weft_set_error(WEFT_ENOMEM, "cannot make a key and a certificate request");
}

static int check_clock(const json_t *reply)
{
	int64_t cluster_s = message_number(reply, "time"), own_s = time(NULL);
	char own[TIME_TEXT_BYTES], other[TIME_TEXT_BYTES];

	if (cluster_s >= own_s - CLOCK_OFFSET_MAX_S && cluster_s <= own_s + CLOCK_OFFSET_MAX_S)
		return 0;
	return weft_set_error(
		WEFT_ERANGE,
		"this host's clock says %s, and the cluster's says %s: certificates need clocks within 5 minutes, so set the wrong one",
		format_time(own_s, 0, 0, own), format_time(cluster_s, 0, 0, other));
}

/* A host that has lost only its credentials keeps its blobs and replicated data. */
static int inspect_data(struct join *join)
{
	struct weft_storage_report *log = NULL;
	bool is_in_use;

	if (!*join->install.data_dir || weft_storage_inspect(join->install.data_dir, &log) < 0)
		return 0;
	join->data_group = log->group;
	join->install.is_returning = log->group != 0;
	is_in_use = log->in_use;
	weft_storage_report_free(&log);
	return is_in_use ? weft_set_error(WEFT_EEXIST, "a weftd uses %s: stop it first", join->install.data_dir) : 0;
}

static int dry_run(struct join *join)
{
	json_t *request = json_copy(join->request), *reply = NULL;
	int udp_fd = -1, rc = network_reserve(&join->network, &udp_fd);

	json_object_set_new(request, "dry_run", json_true());
	if (udp_fd >= 0)
		json_object_set_new(request, "port", json_integer(ntohs(join->network.kernel.v4.sin_port)));
	rc = rc ?: enrollment_call(&join->client, json_incref(request), &reply) ?: check_clock(reply);
	if (rc == 0 && !join->client.is_ca_current)
		rc = weft_set_error(
			WEFT_ERANGE,
			"the cluster's CA is not valid now; if the clock was wrong at `weft init`, run `weft leave --force` and `weft init` on the first host");
	if (rc == 0 && join->data_group && join->data_group != group_of(reply))
		rc = weft_set_error(WEFT_EEXIST,
				    "%s is not empty, and is from another cluster: move its files away to start afresh",
				    join->install.data_dir);
	rc = rc ?: servers_parse(message_text(reply, "servers"), &join->token.servers);
	if (rc == 0 && udp_fd >= 0)
		rc = network_check_udp(&join->network, udp_fd,
				       json_string_value(json_array_get(json_object_get(reply, "seeds"), 0)) ?: "",
				       true);
	if (udp_fd >= 0)
		close(udp_fd);
	json_decref(request);
	json_decref(reply);
	return rc;
}

/* The reply's words go into weftd.yaml, so they must be plain. */
static int format_settings(struct join *join, const json_t *reply, char *out, size_t size_bytes)
{
	const char *cluster = message_text(reply, "cluster");
	const json_t *seeds = json_object_get(reply, "seeds");
	char addresses[NETWORK_SETTINGS_BYTES];
	size_t len;

	if (!*cluster || !weft__local_is_name(cluster, WEFT_NAME_MAX) || !json_array_size(seeds))
		return weft_set_error(WEFT_EPROTO, "the reply does not describe a cluster");
	snprintf(join->cluster, sizeof join->cluster, "%s", cluster);
	len = (size_t)snprintf(out, size_bytes, "%scluster: \"%s\"\ndiscovery: \"static",
			       network_settings(&join->network, addresses), cluster);
	for (size_t i = 0; i < json_array_size(seeds) && len + SEED_MAX_BYTES + 4 < size_bytes; i++) {
		const char *seed = json_string_value(json_array_get(seeds, i)) ?: "";

		if (!*seed || strlen(seed) > SEED_MAX_BYTES || seed[strspn(seed, SEED_CHARACTERS)])
			return weft_set_error(WEFT_EPROTO, "the reply has a member's address that is not valid");
		len += (size_t)snprintf(out + len, size_bytes - len, " %s", seed);
	}
	snprintf(out + len, size_bytes - len, "\"\n");
	return 0;
}

static int save_reply(struct join *join, const json_t *reply)
{
	const char *tls_dir = join->install.tls_dir, *certificate = NULL;
	char fingerprint[DIGEST_TEXT_BYTES] = "", lines[4096];
	X509 *ca = NULL;
	int rc = format_settings(join, reply, lines, sizeof lines);

	rc = rc ?: file_write_part(tls_dir, WEFT__PART_CA, message_text(reply, "ca")) ?: file_read_certificate(tls_dir, WEFT__PART_CA, &ca);
	if (rc == 0)
		certificate_fingerprint(ca, fingerprint);
	if (rc == 0 && strcmp(fingerprint, join->token.fingerprint) != 0)
		rc = weft_set_error(WEFT_EPROTO, "the reply has another CA than the token");
	rc = rc ?: enrollment_reply_certificate(reply, ca, join->key, &certificate);
	rc = rc ?: file_write_part(tls_dir, WEFT__PART_CRL, message_text(reply, "crl"));
	rc = rc ?: cluster_file_write(tls_dir, group_of(reply), json_object_get(reply, "seeds"));
	X509_free(ca);
	return rc ?: install_commit(&join->install, lines, certificate);
}

/* Publishers need their copies even before this host's weftd has read the store. */
static void save_recordings(const struct join *join, const json_t *list)
{
	struct weft_recording recordings[WEFT_RECORDINGS_MAX];
	unsigned int count = 0;

	for (const json_t *item; count < WEFT_RECORDINGS_MAX && (item = json_array_get(list, count)); count++)
		recordings[count] = (struct weft_recording){message_text(item, "name"), message_text(item, "pattern"),
							    (unsigned int)message_number(item, "copies")};
	if (weft__saved_recordings_create(join->cluster, join->install.name, join->install.runtime_dir, recordings,
					  count) < 0)
		fprintf(stderr, "weft join: publishers will not know the recordings until weftd is ready: %s\n",
			weft_last_error());
}

static int enroll(struct join *join)
{
	struct install *install = &join->install;
	json_t *reply = NULL;
	char path[PATH_MAX];
	int rc = install_begin(install, &join->token.servers);

	join->client.may_have_acted = false;
	rc = rc ?: file_write_pem(file_path(install->tls_dir, "tls.key", path), join->key, NULL, NULL);
	rc = rc ?: enrollment_call(&join->client, json_incref(join->request), &reply) ?: save_reply(join, reply);
	if (rc == 0)
		save_recordings(join, json_object_get(reply, "recordings"));
	json_decref(reply);
	if (rc < 0 && join->client.may_have_acted && rc != -WEFT_EEXIST)
		return weft_set_error(-rc, "%s; the name is reserved for this host, so run the same command again",
				      weft_last_error());
	if (rc < 0)
		install_undo(install);
	return rc;
}

static int join_cluster(struct join *join)
{
	struct install *install = &join->install;
	char description[NETWORK_SETTINGS_BYTES], summary[2 * NETWORK_SETTINGS_BYTES];
	int rc = inspect_data(join) ?: install_check_unused(install, false);

	rc = rc ?: network_choose(install, &join->token.servers.addresses[0], &join->network);
	rc = rc ?: network_choose_cores(&join->network, &install->cores);
	join->client = (struct enrollment_client){.servers = join->token.servers,
						  .source = join->network.kernel,
						  .timeout_ns = install->timeout_ns,
						  .cancel_fd = -1};
	memcpy(join->client.fingerprint, join->token.fingerprint, sizeof join->client.fingerprint);
	rc = rc ?: make_request(join) ?: dry_run(join) ?: enroll(join);
	if (rc == 0 && install->is_returning) /* the member that wrote this log has been removed */
		rc = files_set_log_aside(install->data_dir, (char[PATH_MAX]){0});
	rc = rc ?: install_start_member(install);
	if (rc < 0)
		return rc;
	/* This host may become a voter, and outlive those that there are. */
	if (join->token.servers.count < SERVERS_MAX)
		join->token.servers.addresses[join->token.servers.count++] = join->network.kernel;
	snprintf(summary, sizeof summary, "has joined the cluster %s, at %s.", join->cluster,
		 network_describe(&join->network, description));
	install_report(install, summary, &join->token, false);
	return 0;
}

static int stay_in_cluster(struct join *join)
{
	const struct install *install = &join->install;
	int rc = install_check_same(install, NULL) ?: enrollment_client_init(&join->client, install->tls_dir, 0);

	if (rc == 0 && strcmp(join->client.fingerprint, join->token.fingerprint) != 0)
		return weft_set_error(
			WEFT_EEXIST,
			"this host is a member of another cluster than the token's: run `weft leave` first");
	rc = rc ?: diagnosis_check_member(install, &join->token.servers);
	rc = rc ?: install_start_member(install);
	if (rc == 0)
		install_report(install, "is a member of this cluster already.", &join->token, false);
	return rc;
}

int command_join(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse, "TOKEN\n--token-file FILE",
		.doc = "Adds this host to a cluster, with a token from `weft init` or `weft token create`." INSTALL_EXIT_STATUS};
	struct join join = {0};
	int rc;

	parse_arguments(&argp, argc, argv, &join);
	rc = read_token(&join) ?: install_open(&join.install) ?: join.install.is_member ? stay_in_cluster(&join) : join_cluster(&join);
	json_decref(join.request);
	EVP_PKEY_free(join.key);
	return cluster_status(rc);
}
