/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From options and environment to a mode and its credentials; and credentials that one node delegates to another.
 */
#include "node/security.h"

#include "node/networks.h"
#include "node/node_private.h"
#include "wire/control.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/opts.h>

_Static_assert(WEFT_KEY_BYTES == WEFT__SECURE_KEY_BYTES && WEFT_NAME_MAX == WEFT__SESSION_NODE_MAX, "the same limits");

/* Exported credentials begin with a version and these flags. */
#define EXPORT_VERSION 1u
#define EXPORT_HEADER 2u
enum { EXPORT_PLAINTEXT = 1 << 0, EXPORT_VERBS = 1 << 1 };
#define EXPORT_POLICY_SHIFT 4u /* the upper bits hold the cipher policy */

/* ---- options ---- */

static bool has_mode(const char *text, const char *mode)
{
	return text && strcspn(text, ",") == strlen(mode) && strncmp(text, mode, strlen(mode)) == 0;
}

static const char *implied_mode(const void *key, const char *key_file, const char *tls_dir)
{
	return tls_dir && *tls_dir ? "tls" : key || (key_file && *key_file) ? "key" : NULL;
}

/* The "security" setting; NULL: there is none. Credentials among the options override the environment's mode. */
static const char *setting_of(const struct weft_node_opts *opts)
{
	const char *text = weft__option_or_environment(opts->security, "WEFT_SECURITY");
	const char *implied = implied_mode(opts->key, opts->key_file, opts->tls_dir);

	if (opts->security)
		return text ? text : implied;
	if (implied)
		return has_mode(text, implied) ? text : implied;
	return text ? text
		    : implied_mode(NULL, weft__option_or_environment(opts->key_file, "WEFT_KEY_FILE"),
				   weft__option_or_environment(opts->tls_dir, "WEFT_TLS_DIR"));
}

static int read_cipher(struct weft__security *security, const char *name)
{
	int policy = weft__cipher_policy_parse(name);
	const struct weft__secure *module;

	if (policy < 0)
		return weft_set_error(WEFT_EINVAL, "security: cipher \"%.40s\" is not " WEFT__CIPHER_POLICIES, name);
	security->cipher_policy = (unsigned int)policy;
	if (!weft__aead_name((unsigned int)policy) || !(module = weft__secure_load()) ||
	    module->aead_is_available((enum weft__aead)policy))
		return 0;
	return weft_set_error(
		WEFT_ENOTSUP,
		"security: this host lacks %s. AEGIS needs libsodium 1.0.19 or later (libsodium.so.26) and "
		"AES instructions, and FIPS mode has only AES-256-GCM",
		name);
}

static int read_modifier(void *user, const char *word)
{
	struct weft__security *security = user;

	if (strcmp(word, "allow-plaintext") == 0)
		security->allow_plaintext = true;
	else if (strcmp(word, "allow-unencrypted-verbs") == 0)
		security->allow_verbs = true;
	else if (strcmp(word, "forward-secrecy") == 0)
		security->allows_psk_only = false;
	else if (strncmp(word, "cipher=", strlen("cipher=")) == 0)
		return read_cipher(security, word + strlen("cipher="));
	else
		return weft_set_error(
			WEFT_EINVAL,
			"security: \"%.40s\" is not allow-plaintext, allow-unencrypted-verbs, forward-secrecy or cipher=NAME",
			word);
	return 0;
}

static bool node_of(const struct weft_hello *bytes, char name[WEFT_NAME_MAX + 1])
{
	struct weft__hello hello;

	if (weft__hello_decode(bytes, &hello) < 0)
		return false;
	strcpy(name, hello.node);
	return true;
}

static bool is_shared_link(const struct weft_hello *bytes)
{
	struct weft__hello hello;

	return weft__hello_decode(bytes, &hello) == 0 && !(hello.flags & (WEFT__RESUMES | WEFT__OWN_LINK)) &&
	       !hello.worker[0] && !hello.target[0];
}

static int open_credentials(struct weft__security *security, const struct weft__credentials_opts *opts)
{
	struct weft__identity own;
	int rc;

	security->module = weft__secure_load();
	if (!security->module)
		return -WEFT_ENODEV;
	rc = security->module->credentials_open(opts, &security->credentials);
	if (rc < 0)
		return rc;
	security->module->credentials_identity(security->credentials, &own);
	security->certificates = own.certificate;
	security->node_of = node_of;
	return 0;
}

/* WEFT_SECURITY=none may be left over from before the keys, and must not turn them off unnoticed. */
static int check_none(const struct weft_node_opts *opts)
{
	const char *key_file = weft__option_or_environment(opts->key_file, "WEFT_KEY_FILE");

	if (opts->security || (!key_file && !weft__option_or_environment(opts->tls_dir, "WEFT_TLS_DIR")))
		return 0;
	return weft_set_error(WEFT_EINVAL, "WEFT_SECURITY is none, but %s is set: unset one of them",
			      key_file ? "WEFT_KEY_FILE" : "WEFT_TLS_DIR");
}

static int read_options(struct weft__node_security *security, const struct weft_node_opts *opts, bool strict)
{
	/* Other nodes may never use a network, and then their names do not matter. */
	struct weft__credentials_opts source = {.member = opts->members_only,
						.name = opts->members_only ? opts->name : NULL,
						.strict = strict};
	const char *text = setting_of(opts), *implied = implied_mode(opts->key, opts->key_file, opts->tls_dir);
	int rc = 0;

	security->is_set = text;
	if (!text)
		return 0;
	if (strcmp(text, "none") != 0 && !has_mode(text, "key") && !has_mode(text, "tls"))
		return weft_set_error(WEFT_EINVAL, "security \"%.40s\" is not known: choose key, tls or none", text);
	if (implied && !has_mode(text, implied))
		return weft_set_error(WEFT_EINVAL, "security is \"%.40s\", but the credentials are for \"%s\"", text,
				      implied);
	if (has_mode(text, "none"))
		return check_none(opts);
	if (has_mode(text, "tls"))
		source.tls_dir = weft__option_or_environment(opts->tls_dir, "WEFT_TLS_DIR");
	else if (!(source.key = opts->key))
		source.key_file = weft__option_or_environment(opts->key_file, "WEFT_KEY_FILE");
	if (!source.tls_dir && !source.key && !source.key_file)
		return weft_set_error(
			WEFT_EINVAL, "%s",
			has_mode(text, "tls")
				? "security tls needs --tls-dir or WEFT_TLS_DIR; `weft pki issue` makes the files"
				: "security key needs --key-file or WEFT_KEY_FILE; `weft pki key` prints a key");
	security->shared.allows_psk_only = opts->flags & WEFT_NODE_PSK_ONLY;
	if (strchr(text, ','))
		rc = weft__network_each(strchr(text, ',') + 1, ',', read_modifier, &security->shared);
	return rc < 0 ? rc : open_credentials(&security->shared, &source);
}

static bool is_none(const char *option)
{
	return option && (!*option || strcmp(option, "none") == 0);
}

/* Such a node ignores the environment's credentials, which its user may not be able to read. */
static bool stays_local(const struct weft_node_opts *opts)
{
	const char *driver = weft__option_or_environment(opts->driver, "WEFT_DRIVER");

	return is_none(opts->listen) && is_none(opts->peers) && !weft__network_addresses(opts->share, "WEFT_SHARE") &&
	       (!driver || strcmp(driver, "shm") == 0) && !opts->members_only && !opts->security &&
	       !implied_mode(opts->key, opts->key_file, opts->tls_dir);
}

int weft__security_open(struct weft_node *node, const struct weft_node_opts *opts)
{
	struct weft__security *shared = &node->security.shared;
	struct weft__identity own;
	char name[WEFT_NAME_MAX + 1];
	int rc = stays_local(opts) ? 0 : read_options(&node->security, opts, false);

	shared->is_memory_shared = opts->members_only || node->core.opts.allowed_uid_count;
	if (opts->flags & WEFT_NODE_MANY_PEERS && opts->worker_count <= 1)
		shared->is_shared_link = is_shared_link;
	if (rc < 0 || opts->name || !shared->certificates)
		return rc;
	shared->module->credentials_identity(shared->credentials, &own);
	if (snprintf(name, sizeof name, "%s_%d", own.name, (int)getpid()) < (int)sizeof name && weft__name_valid(name))
		strcpy(node->core.name, name);
	return 0;
}

void weft__security_close(struct weft__node_security *security)
{
	if (!security->shared.credentials)
		return;
	security->shared.module->secret_free(security->exported.iov_base);
	security->shared.module->credentials_close(security->shared.credentials);
}

int weft_security_check(const struct weft_node_opts *opts)
{
	struct weft__node_security security = {0};
	struct weft_node_opts full;
	int rc = WEFT_OPTS_TAKE(weft_node_opts, &full, opts);

	if (rc == 0)
		rc = read_options(&security, &full, true);
	weft__security_close(&security);
	return rc;
}

/* ---- delegation ---- */

/* With the node's lock. */
static int export(struct weft__node_security *security, unsigned char *to, size_t size_bytes, size_t *len_bytes)
{
	struct weft__security *shared = &security->shared;
	unsigned int reloads = atomic_load_explicit(&shared->reloads, memory_order_relaxed);

	if (!security->exported.iov_base || security->exported_reloads != reloads) {
		struct iovec delegated;
		int rc = shared->module->delegate(shared->credentials, &delegated);

		if (rc < 0)
			return rc;
		shared->module->secret_free(security->exported.iov_base);
		security->exported = delegated;
		security->exported_reloads = reloads;
	}
	*len_bytes = EXPORT_HEADER + security->exported.iov_len;
	if (*len_bytes > size_bytes)
		return weft_set_error(WEFT_ERANGE, "the credentials need %zu bytes, not %zu", *len_bytes, size_bytes);
	to[0] = EXPORT_VERSION;
	to[1] = (shared->allow_plaintext ? EXPORT_PLAINTEXT : 0) | (shared->allow_verbs ? EXPORT_VERBS : 0);
	to[1] |= (unsigned char)(shared->cipher_policy << EXPORT_POLICY_SHIFT);
	memcpy(to + EXPORT_HEADER, security->exported.iov_base, security->exported.iov_len);
	return 0;
}

int weft_node_export_credentials(struct weft_node *node, void *buffer, size_t size_bytes, size_t *len_bytes)
{
	int rc = weft__node_fork_check(&node->core);

	if (rc < 0)
		return rc;
	if (!node->security.is_set || !node->security.shared.credentials)
		return weft_set_error(WEFT_ENOENT, "node \"%s\" has no credentials of its own", node->core.name);
	if (node->core.rail_count == 1 && !node->core.simulation) /* else its networks do that, on the runner */
		weft__security_reload(&node->security.shared);
	pthread_mutex_lock(&node->core.lock);
	rc = export(&node->security, buffer, size_bytes, len_bytes);
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

/* With the node's lock, which orders this before a join. */
static int import(struct weft_node *node, const unsigned char *from, size_t len_bytes)
{
	struct weft__credentials_opts source = {.delegated = from + EXPORT_HEADER,
						.delegated_len = len_bytes - EXPORT_HEADER};
	struct weft__security *security = &node->security.shared;
	int rc = 0;

	if (security->credentials) {
		rc = security->module->credentials_replace(security->credentials, source.delegated,
							   source.delegated_len);
		atomic_fetch_add_explicit(&security->reloads, rc > 0, memory_order_relaxed);
		atomic_fetch_add_explicit(&security->generation, 1, memory_order_relaxed);
	} else if (node->core.rail_count > 1 || node->join.state == WEFT__JOIN_RUNNING) {
		rc = weft_set_error(WEFT_EEXIST,
				    "node \"%s\" is already on a network without keys: restart its program",
				    node->core.name);
	} else {
		rc = open_credentials(security, &source);
		security->is_imported = rc == 0;
	}
	if (rc < 0)
		return rc;
	atomic_store_explicit(&security->is_withdrawn, false, memory_order_relaxed);
	security->allow_plaintext = from[1] & EXPORT_PLAINTEXT;
	security->allow_verbs = from[1] & EXPORT_VERBS;
	security->cipher_policy = from[1] >> EXPORT_POLICY_SHIFT;
	return 0;
}

int weft_node_import_credentials(struct weft_node *node, const void *credentials, size_t len_bytes)
{
	const unsigned char *from = credentials;
	int rc = weft__node_fork_check(&node->core);

	if (rc < 0)
		return rc;
	if (node->security.is_set)
		return weft_set_error(WEFT_EEXIST, "node \"%s\" has security settings of its own", node->core.name);
	if (len_bytes <= EXPORT_HEADER)
		return weft_set_error(
			WEFT_EINVAL,
			"the credentials are empty; weftd gives none on a removed host, or without a registry grant");
	if (from[0] != EXPORT_VERSION)
		return weft_set_error(WEFT_EINVAL, "the credentials are damaged, or from another version of weft");
	pthread_mutex_lock(&node->core.lock);
	rc = import(node, from, len_bytes);
	pthread_mutex_unlock(&node->core.lock);
	return rc;
}

void weft_node_withdraw_credentials(struct weft_node *node)
{
	if (!node->security.is_set)
		atomic_store_explicit(&node->security.shared.is_withdrawn, true, memory_order_relaxed);
}
