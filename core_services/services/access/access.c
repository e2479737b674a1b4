/* SPDX-License-Identifier: Apache-2.0 */
#include "access/access.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/clock.h>
#include <weft/log.h>
#include <weft_internal/cache_names.h>

#define LOG_INTERVAL_NS UINT64_C(1000000000)
#define LOG_BURST 20

static void summarize(struct access *access)
{
	atomic_store_explicit(&access->has_any, access->sets.file || access->sets.stored, memory_order_relaxed);
	atomic_store_explicit(&access->limits_users, access->sets.file || access->sets.is_applied,
			      memory_order_relaxed);
}

void access_init(struct access *access, const char *member, struct weft_value **rules)
{
	*access = (struct access){member, geteuid(), .lock = PTHREAD_MUTEX_INITIALIZER, .sets.file = *rules};
	*rules = NULL;
	summarize(access);
}

void access_fini(struct access *access)
{
	weft_value_free(&access->sets.file);
	weft_value_free(&access->sets.stored);
}

bool access_replace(struct access *access, struct weft_value **rules)
{
	struct weft_value *old = access->sets.file;

	pthread_mutex_lock(&access->lock);
	access->sets.file = *rules;
	pthread_mutex_unlock(&access->lock);
	*rules = old;
	return !weft_value_equal(old, access->sets.file);
}

void access_replace_stored(struct access *access, struct weft_value *rules, bool is_applied, uint64_t hash)
{
	pthread_mutex_lock(&access->lock);
	weft_value_free(&access->sets.stored);
	access->sets.stored = rules;
	access->sets.is_applied = is_applied;
	access->stored_hash = hash;
	summarize(access);
	pthread_mutex_unlock(&access->lock);
}

bool access_limits_users(const struct access *access)
{
	return atomic_load_explicit(&access->limits_users, memory_order_relaxed);
}

bool access_has_rules(const struct access *access)
{
	return atomic_load_explicit(&access->has_any, memory_order_relaxed);
}

/* With the lock. certificate NULL: the user is denied. whose NULL: the rules are the stored ones. */
static int deny(struct access *access, const struct weft_access_request *request, const char *certificate,
		const char *whose)
{
	char who[WEFT_NAME_MAX + 16], what[320];
	uint64_t now_ns;

	if (request->is_filter)
		return -WEFT_EACCES;
	if (certificate)
		snprintf(who, sizeof who, "certificate %s", certificate);
	else
		snprintf(who, sizeof who, "user %u", request->uid);
	snprintf(what, sizeof what, "%s %s%s%s", request->is_write ? "write" : "read",
		 rules_resource_prefix(request->resource), request->name,
		 !request->is_prefix ? ""
		 : *request->name    ? ">"
				     : "<any>");
	for (char *at = what; *at; at++) /* the requester has chosen the name */
		if ((unsigned char)*at < ' ')
			*at = '?';
	now_ns = weft_clock_now(weft_clock_real());
	if (access->logged_until_ns < now_ns + LOG_BURST * LOG_INTERVAL_NS) {
		access->logged_until_ns = MAX(access->logged_until_ns, now_ns) + LOG_INTERVAL_NS;
		weft_log(WEFT_LOG_WARN, "access", "denied %s: %s unlogged %u", who, what, access->unlogged);
		access->unlogged = 0;
	} else {
		access->unlogged++;
	}
	return weft_set_error(WEFT_EACCES, "%s may not %s: the rules of %s%s must grant it", who, what,
			      whose ? "member " : "the cluster", whose ?: "");
}

/* Other hosts see a change of a cache name as one of the configuration. */
static struct weft_access_request translate(struct weft_access_request request, char name[WEFT_CACHE_NAME_MAX + 1])
{
	if (request.path && cache_name_of_key(request.name, request.path, name)) {
		request.resource = WEFT_RESOURCE_CACHE;
		request.name = name;
	}
	return request;
}

/* Both with the lock. rules may be NULL; whose is as for deny. */
static int check_user(struct access *access, const struct weft_value *rules, const char *whose,
		      const struct weft_access_request *request)
{
	if (!rules || request->member || !request->uid || request->uid == access->own_uid ||
	    rules_allow_user(rules, request->uid, request))
		return 0;
	return deny(access, request, NULL, whose);
}

static int check_host(struct access *access, const struct weft_value *rules, const char *whose,
		      const struct weft_access_request *request)
{
	const char *certificate = request->member ?: access->member;

	return rules_allow_certificate(rules, certificate, request) ? 0 : deny(access, request, certificate, whose);
}

int access_authorize(const struct weft_access_request *given, void *user)
{
	char name[WEFT_CACHE_NAME_MAX + 1];
	struct weft_access_request request;
	struct access *access = user;
	int rc;

	if (!access_has_rules(access))
		return 0;
	request = translate(*given, name);
	pthread_mutex_lock(&access->lock);
	rc = check_user(access, access->sets.file, access->member, &request);
	rc = rc ?: check_user(access, rule_sets_for_users(&access->sets), NULL, &request);
	rc = rc ?: check_host(access, access->sets.file, access->member, &request);
	rc = rc ?: check_host(access, rule_sets_for_hosts(&access->sets), NULL, &request);
	pthread_mutex_unlock(&access->lock);
	return rc;
}

int access_authorize_stored(const struct weft_access_request *given, void *user)
{
	char name[WEFT_CACHE_NAME_MAX + 1];
	struct weft_access_request request = translate(*given, name);
	struct access *access = user;
	int rc;

	pthread_mutex_lock(&access->lock);
	rc = check_host(access, rule_sets_for_hosts(&access->sets), NULL, &request);
	pthread_mutex_unlock(&access->lock);
	return rc;
}

int access_authorize_local(const struct weft_access_request *request, void *user)
{
	struct access *access = user;
	int rc = 0;

	pthread_mutex_lock(&access->lock);
	if (request->member) { /* what this host accepts, all others accept from it */
		if (access->awaits_stored_rules && strcmp(request->member, access->member) != 0)
			rc = -WEFT_EAGAIN;
	} else if (access->exclusion &&
		   request->is_write) { /* the change would be lost, or spread after a readmission */
		rc = weft_set_error(WEFT_EACCES, "member %s %s", access->member, access->exclusion);
	} else if (access->awaits_stored_rules && request->is_write && !rules_have_certificates(access->sets.file)) {
		rc = weft_set_error(WEFT_EAGAIN, "weftd is starting");
	}
	pthread_mutex_unlock(&access->lock);
	return rc ?: access_authorize(request, access);
}
