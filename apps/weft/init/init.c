/* SPDX-License-Identifier: Apache-2.0 */
/* `weft init`: makes this host the first of a new cluster. */
#include "enrollment/ca.h"
#include "host/diagnosis.h"
#include "host/network.h"

#include <string.h>
#include <unistd.h>
#include <weft_internal/local_socket.h>

#define CLOCK_MIN_S 1735689600 /* 2025, which is before this version */
#define CLUSTER_NAME_MAX 32
#define FIRST_LIFETIME_S (90 * WEFT__DAY_S) /* weftd renews it if its settings say less */

static const char default_cluster[] = "weft";

struct init {
	struct install install;
	const char *cluster;
};

static const struct argp_option options[] = {
	MEMBER_OPTIONS,
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster's name (default: weft)", 0},
	{"ttl", OPTION_TTL, "TIME", 0, "how long the token is valid (default: 24h)", 0},
	INSTALL_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct init *init = state->input;

	if (key != OPTION_CLUSTER)
		return install_option(&init->install, key, arg);
	if (!*arg || !weft__local_is_name(arg, CLUSTER_NAME_MAX))
		usage_error("--cluster: a cluster's name is 1 to %d of [A-Za-z0-9._-]", CLUSTER_NAME_MAX);
	init->cluster = arg;
	return 0;
}

static int write_files(const struct init *init, const struct host_network *network, struct token *token)
{
	const struct install *install = &init->install;
	const struct ca_request request = {.name = install->name,
					   .unit = WEFT__MEMBER_OU,
					   .lifetime_s = FIRST_LIFETIME_S};
	char path[PATH_MAX], text[TOKEN_TEXT_BYTES], addresses[NETWORK_SETTINGS_BYTES],
		lines[2 * NETWORK_SETTINGS_BYTES], *certificate = NULL;
	STACK_OF(X509) *chain = NULL;
	EVP_PKEY *key = NULL;
	struct ca ca;
	int rc = ca_create(install->tls_dir, CA_LIFETIME_S, true, &ca);

	snprintf(lines, sizeof lines, "%scluster: \"%s\"\n", network_settings(network, addresses), init->cluster);
	rc = rc ?: ca_issue(&ca, &request, &chain, &key) ?: token_create(sk_X509_value(ca.certificates, 0), install->ttl_s, token);
	rc = rc ?: file_write_pem(file_path(install->tls_dir, "tls.key", path), key, NULL, NULL);
	rc = rc ?: file_write(file_path(install->tls_dir, FIRST_TOKEN_FILE, path), token_format(token, text), true);
	if (rc == 0)
		rc = (certificate = pem_format(NULL, chain, NULL)) ? install_commit(install, lines, certificate)
								   : -WEFT_ENOMEM;
	weft__secret_free(certificate);
	sk_X509_pop_free(chain, X509_free);
	EVP_PKEY_free(key);
	return ca_close(&ca, rc);
}

static int check_clock(void)
{
	char now[TIME_TEXT_BYTES];

	return time(NULL) >= CLOCK_MIN_S
		       ? 0
		       : weft_set_error(
				 WEFT_ERANGE,
				 "this host's clock says %s: set it first, or the cluster's CA would expire early",
				 format_time(time(NULL), 0, 0, now));
}

static int create_cluster(struct init *init)
{
	struct install *install = &init->install;
	char description[NETWORK_SETTINGS_BYTES], summary[2 * NETWORK_SETTINGS_BYTES];
	struct token token = {.servers.count = 1};
	struct host_network network;
	int udp_fd = -1;
	/* Data without settings is from `weft restore`. */
	int rc = check_clock() ?: install_check_unused(install, true) ?: network_choose(install, NULL, &network) ?: network_reserve(&network, &udp_fd);

	if (udp_fd >= 0)
		close(udp_fd);
	rc = rc ?: network_choose_cores(&network, &install->cores);
	if (rc != 0)
		return rc;
	token.servers.addresses[0] = network.kernel;
	rc = install_begin(install, &token.servers) ?: write_files(init, &network, &token);
	if (rc < 0)
		install_undo(install);
	rc = rc ?: install_start_member(install);
	snprintf(summary, sizeof summary, "is the first member of the cluster %s, at %s.", init->cluster,
		 network_describe(&network, description));
	if (rc == 0)
		install_report(install, summary, &token, true);
	return rc;
}

/* The first token, if weftd has not started yet, or else a new one. */
static int find_token(const struct install *install, struct token *out)
{
	struct enrollment_client client;
	char path[PATH_MAX], *text = NULL;
	json_t *reply = NULL;
	int rc;

	if (weft__file_read(file_path(install->tls_dir, FIRST_TOKEN_FILE, path), &text) == 0) {
		rc = token_parse(text, out);
		weft__secret_free(text);
		return rc
			       ?: out->expires_s > time(NULL)
				  ? 0
				  : weft_set_error(WEFT_EEXPIRED, "the first token has expired");
	}
	rc = enrollment_client_init(&client, install->tls_dir, install->timeout_ns);
	rc = rc
		     ?: enrollment_call(&client,
					json_pack("{sssI}", "type", "token-create", "ttl", (json_int_t)install->ttl_s),
					&reply);
	rc = rc ?: token_parse(message_text(reply, "token"), out);
	json_decref(reply);
	return rc;
}

static int keep_cluster(const struct init *init)
{
	const struct install *install = &init->install;
	struct token token;
	int rc = install_check_same(install, init->cluster == default_cluster ? NULL : init->cluster)
?: diagnosis_check_member(install, NULL) ?: install_start_member(install);
	bool has_token = rc == 0 && find_token(install, &token) == 0;

	if (rc < 0)
		return rc;
	if (!has_token)
		fprintf(stderr, "weft init: there is no new token: %s\n", weft_last_error());
	install_report(install, "is a member of a cluster already.", has_token ? &token : NULL, true);
	return 0;
}

int command_init(int argc, char **argv)
{
	static const struct argp argp = {
		options, parse,
		.doc = "Makes this host the first of a new encrypted cluster, and prints a token for `weft join`." INSTALL_EXIT_STATUS};
	struct init init = {.cluster = default_cluster};

	parse_arguments(&argp, argc, argv, &init);
	return cluster_status(install_open(&init.install)
				      ?: init.install.is_member ? keep_cluster(&init)
								: create_cluster(&init));
}
