/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Credentials that change while they are in use. A reload compares contents, not file times, so it sees every way of
 * replacing a file.
 */
#include "secure/module.h"

#include <openssl/err.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/problem.h>

struct weft__credentials {
	char path[PATH_MAX];                  /* absolute; empty if there are no files */
	char name[WEFT__SECURE_NAME_MAX + 1]; /* empty: not checked */
	bool directory, member;
	pthread_mutex_t update_lock; /* held for a whole reload, which handshakes must not wait for */
	STACK_OF(X509_CRL) * imported;
	char logged_error[WEFT_ERROR_BYTES];
	bool reports_problems;
	struct weft_metric *expiry; /* only a member has it: the gauges of two nodes in a process would add up */
	pthread_mutex_t lock;       /* of `current` */
	struct weft__snapshot *current;
};

struct weft__snapshot *weft__credentials_snapshot(struct weft__credentials *credentials)
{
	struct weft__snapshot *snapshot;

	pthread_mutex_lock(&credentials->lock);
	snapshot = credentials->current;
	atomic_fetch_add_explicit(&snapshot->references, 1, memory_order_relaxed);
	pthread_mutex_unlock(&credentials->lock);
	return snapshot;
}

static int read_part(const char *path, enum weft__part part, struct weft__credentials_text *out)
{
	snprintf(out->origin[part], sizeof out->origin[part], "%.255s", path);
	return weft__file_read(path, &out->text[part]);
}

static int read_files(const struct weft__credentials *credentials, struct weft__credentials_text *out)
{
	char path[PATH_MAX];
	int result = 0;

	if (!credentials->directory)
		return read_part(credentials->path, WEFT__PART_KEYS, out);
	for (enum weft__part part = WEFT__PART_CA; part < WEFT__PARTS && result == 0; part++)
		if (weft__file_of_part(credentials->path, part, path) || part != WEFT__PART_CRL)
			result = read_part(path, part, out);
	return result;
}

static int read_first(struct weft__credentials *credentials, const struct weft__credentials_opts *opts,
		      struct weft__credentials_text *out)
{
	const char *path = opts->key_file ? opts->key_file : opts->tls_dir;
	char cwd[PATH_MAX] = "";

	if (!!opts->key_file + !!opts->key + !!opts->tls_dir + !!opts->delegated != 1 || (path && !*path))
		return weft_set_error(WEFT_EINVAL, "credentials need either a key file or a TLS directory");
	if (opts->delegated)
		return weft__delegated_read(opts->delegated, opts->delegated_len, out);
	if (!path) {
		out->text[WEFT__PART_KEYS] = weft__secret_alloc(WEFT__KEY_LINE_BYTES);
		if (!out->text[WEFT__PART_KEYS])
			return -WEFT_ENOMEM;
		weft__key_format(opts->key, false, out->text[WEFT__PART_KEYS]);
		snprintf(out->origin[WEFT__PART_KEYS], sizeof out->origin[0], "this job's credentials");
		return 0;
	}
	/* The process may change its directory. Links stay unresolved, since rotation often replaces one. */
	if ((*path != '/' && !getcwd(cwd, sizeof cwd)) ||
	    snprintf(credentials->path, PATH_MAX, "%s%s%s", cwd, *cwd ? "/" : "", path) >= PATH_MAX - 16)
		return weft_set_error(WEFT_EINVAL, "%.200s: the absolute path is too long or unknown", path);
	credentials->directory = opts->tls_dir;
	return read_files(credentials, out);
}

/* Rules go by a member's name, so it gets no suffix. */
static enum weft__refusal check_own_name(const char *name, const struct weft__snapshot *snapshot)
{
	struct weft__peer self = {.identity = snapshot->own, .chain = snapshot->chain};

	return weft__check_name(&self.identity, name);
}

static uint64_t hash_files(const struct weft__credentials_text *source)
{
	return (weft_hash_u64(weft_hash_string(source->text[WEFT__PART_CERT] ?: "")) +
		weft_hash_string(source->text[WEFT__PART_CRL] ?: "")) |
	       1;
}

static int open_snapshot(const struct weft__credentials *credentials, struct weft__credentials_text *source,
			 struct weft__snapshot **out)
{
	int result;

	source->imported = credentials->imported;
	result = weft__snapshot_open(source, credentials->member, out);
	if (result == 0)
		(*out)->files_hash = hash_files(&(*out)->source);
	if (result == 0 && credentials->name[0] && !(*out)->own_refusal)
		(*out)->own_refusal = check_own_name(credentials->name, *out);
	return result;
}

static int error_of(enum weft__refusal refusal)
{
	if (refusal == WEFT__REFUSAL_EXPIRED || refusal == WEFT__REFUSAL_NOT_YET_VALID)
		return -WEFT_EEXPIRED;
	return refusal ? -WEFT_EACCES : 0;
}

static void report_problems(struct weft__credentials *credentials)
{
	if (!credentials->reports_problems)
		return;
	if (credentials->directory)
		weft__certificate_report(credentials->current, credentials->path,
					 credentials->member ? &credentials->expiry : NULL);
	if (credentials->logged_error[0])
		weft_problem_raise(WEFT_PROBLEM_WARNING, "credentials", credentials->path, WEFT_NEVER,
				   "cannot be reloaded: %s", credentials->logged_error);
	else
		weft_problem_clear("credentials", credentials->path);
}

int weft__credentials_open(const struct weft__credentials_opts *opts, struct weft__credentials **out)
{
	struct weft__credentials *credentials = calloc(1, sizeof *credentials);
	bool protected = weft__secure_init();
	struct weft__credentials_text source = {0};
	int result;

	if (!credentials)
		return weft_set_error(WEFT_ENOMEM, "no memory for credentials");
	pthread_mutex_init(&credentials->update_lock, NULL);
	pthread_mutex_init(&credentials->lock, NULL);
	credentials->member = opts->member;
	snprintf(credentials->name, sizeof credentials->name, "%s", opts->name ? opts->name : "");
	weft__secret_begin();
	result = read_first(credentials, opts, &source);
	if (result == 0)
		result = open_snapshot(credentials, &source, &credentials->current);
	if (result == 0 && opts->strict)
		result = error_of(credentials->current->own_refusal);
	weft__credentials_text_clear(&source);
	weft__secret_end(0);
	if (result < 0) {
		weft__credentials_close(credentials);
		return result;
	}
	/* Not an error: the clock may not be set yet, and a reload can fix the rest. */
	if (credentials->current->own_refusal)
		weft_log(WEFT_LOG_WARN, "security", "peers may refuse our credentials: %s", weft_last_error());
	if (!protected && credentials->path[0])
		weft_log(WEFT_LOG_WARN, "security",
			 "a core dump may contain keys: the program used OpenSSL before weft did action "
			 "preload libweft-secure.so");
	credentials->reports_problems = credentials->path[0] && !opts->strict;
	report_problems(credentials);
	*out = credentials;
	return 0;
}

void weft__credentials_close(struct weft__credentials *credentials)
{
	if (!credentials)
		return;
	if (credentials->reports_problems) {
		weft_problem_clear("credentials", credentials->path);
		weft_problem_clear("certificate", credentials->path);
		weft_problem_clear("CRL", credentials->path);
	}
	weft_metric_close(&credentials->expiry);
	weft__snapshot_release(credentials->current);
	sk_X509_CRL_pop_free(credentials->imported, X509_CRL_free);
	pthread_mutex_destroy(&credentials->lock);
	pthread_mutex_destroy(&credentials->update_lock);
	free(credentials);
}

/* ---- rotation ---- */

static bool same_text(const struct weft__credentials_text *a, const struct weft__credentials_text *b)
{
	for (unsigned int part = 0; part < WEFT__PARTS; part++)
		if (!a->text[part] != !b->text[part] || (a->text[part] && strcmp(a->text[part], b->text[part]) != 0))
			return false;
	return true;
}

/* Our certificate or its CA has expired while in use, which is no fault of the new files. */
static bool has_aged(const struct weft__snapshot *old, const struct weft__snapshot *fresh)
{
	return fresh->own_refusal == WEFT__REFUSAL_EXPIRED && old->source.text[WEFT__PART_CERT] &&
	       strcmp(old->source.text[WEFT__PART_CERT], fresh->source.text[WEFT__PART_CERT]) == 0 &&
	       strcmp(old->source.text[WEFT__PART_CA], fresh->source.text[WEFT__PART_CA]) == 0;
}

static int install(struct weft__credentials *credentials, struct weft__credentials_text *source)
{
	struct weft__snapshot *old = credentials->current, *fresh;
	enum weft__refusal refusal;
	int result = open_snapshot(credentials, source, &fresh);

	if (result < 0)
		return result;
	/* A CRL counts even if it revokes us; and a defect that the old files had too is no reason to keep them. */
	refusal = fresh->own_refusal;
	if (refusal && refusal != WEFT__REFUSAL_REVOKED && refusal != old->own_refusal && !has_aged(old, fresh)) {
		weft__snapshot_release(fresh);
		return -WEFT_EACCES;
	}
	if (refusal)
		weft_log(WEFT_LOG_WARN, "security", "peers may refuse our credentials: %s", weft_last_error());
	weft_log(WEFT_LOG_INFO, "security", "reloaded the credentials of %s", fresh->own.name);
	pthread_mutex_lock(&credentials->lock);
	credentials->current = fresh;
	pthread_mutex_unlock(&credentials->lock);
	weft__snapshot_release(old);
	return 1;
}

/* From the files if `delegated` is NULL. */
static int update(struct weft__credentials *credentials, const void *delegated, size_t len)
{
	struct weft__credentials_text source = {0};
	int result;

	pthread_mutex_lock(&credentials->update_lock);
	weft__secret_begin();
	result = delegated ? weft__delegated_read(delegated, len, &source) : read_files(credentials, &source);
	if (result == 0 && !same_text(&source, &credentials->current->source))
		result = install(credentials, &source);
	weft__credentials_text_clear(&source);
	weft__secret_end(0);
	if (result >= 0) {
		credentials->logged_error[0] = '\0';
	} else if (strcmp(credentials->logged_error, weft_last_error()) != 0) {
		snprintf(credentials->logged_error, sizeof credentials->logged_error, "%s", weft_last_error());
		weft_log(WEFT_LOG_WARN, "security", "keeping the old credentials: %s", credentials->logged_error);
	}
	report_problems(credentials);
	pthread_mutex_unlock(&credentials->update_lock);
	return result;
}

int weft__credentials_reload(struct weft__credentials *credentials)
{
	return credentials->path[0] ? update(credentials, NULL, 0) : 0;
}

int weft__credentials_replace(struct weft__credentials *credentials, const void *delegated, size_t len)
{
	if (credentials->path[0] || !delegated)
		return weft_set_error(WEFT_EINVAL, "only delegated credentials can be replaced, and only by others");
	return update(credentials, delegated, len);
}

/* From the text in use, because the files may be damaged at the moment. */
static int reinstall(struct weft__credentials *credentials)
{
	const struct weft__credentials_text *current = &credentials->current->source;
	struct weft__credentials_text source = {0};
	int result = 0;

	memcpy(source.origin, current->origin, sizeof source.origin);
	for (unsigned int part = 0; part < WEFT__PARTS && result == 0; part++) {
		size_t bytes = current->text[part] ? strlen(current->text[part]) + 1 : 0;

		if (bytes && (source.text[part] = weft__secret_alloc(bytes)))
			memcpy(source.text[part], current->text[part], bytes);
		else if (bytes)
			result = -WEFT_ENOMEM;
	}
	if (result == 0)
		result = install(credentials, &source);
	weft__credentials_text_clear(&source);
	return result;
}

int weft__credentials_import_crls(struct weft__credentials *credentials, const char *text)
{
	STACK_OF(X509_CRL) *offered = NULL;
	int result = weft__pem_crls(text, "a peer's CRLs", &offered);
	bool has_news = false;

	pthread_mutex_lock(&credentials->update_lock);
	weft__secret_begin();
	credentials->imported = credentials->imported ?: sk_X509_CRL_new_null();
	for (int i = 0; result == 0 && i < sk_X509_CRL_num(offered); i++) {
		X509_CRL *crl = sk_X509_CRL_value(offered, i);

		if (!weft__crl_is_news(credentials->current, crl))
			continue;
		has_news = true;
		if (!weft__crl_merge(credentials->current, credentials->imported, crl))
			result = weft_set_error(WEFT_ENOMEM, "no memory for a CRL");
	}
	ERR_clear_error();
	if (result == 0 && has_news)
		result = reinstall(credentials);
	weft__secret_end(0);
	report_problems(credentials);
	pthread_mutex_unlock(&credentials->update_lock);
	sk_X509_CRL_pop_free(offered, X509_CRL_free);
	return result;
}

/* ---- who we are ---- */

bool weft__credentials_are_revoked(struct weft__credentials *credentials)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	bool is_revoked = snapshot->own_refusal == WEFT__REFUSAL_REVOKED;

	weft__snapshot_release(snapshot);
	return is_revoked;
}

uint64_t weft__credentials_hash(struct weft__credentials *credentials)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	uint64_t hash = snapshot->files_hash;

	weft__snapshot_release(snapshot);
	return hash;
}

void weft__credentials_identity(struct weft__credentials *credentials, struct weft__identity *out)
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);

	*out = snapshot->own;
	weft__snapshot_release(snapshot);
}

void weft__credentials_key_hint(struct weft__credentials *credentials, uint8_t out[WEFT__SECURE_KEY_ID_BYTES])
{
	struct weft__snapshot *snapshot = weft__credentials_snapshot(credentials);
	const struct weft__key *key = weft__snapshot_key(snapshot, NULL);

	memset(out, 0, WEFT__SECURE_KEY_ID_BYTES);
	if (key)
		memcpy(out, key->id, sizeof key->id);
	weft__snapshot_release(snapshot);
}
