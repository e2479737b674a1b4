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

void access_init(struct access *access, const char *member, struct weft_value **rules)
{
	*access = (struct access){member, geteuid(), PTHREAD_MUTEX_INITIALIZER, .rules = *rules};
	*rules = NULL;
}

void access_fini(struct access *access)
{
	weft_value_free(&access->rules);
	weft_value_free(&access->stored_rules);
}

bool access_replace(struct access *access, struct weft_value **rules)
{
	struct weft_value *old = access->rules;

	pthread_mutex_lock(&access->lock);
	access->rules = *rules;
	pthread_mutex_unlock(&access->lock);
	*rules = old;
	return !weft_value_equal(old, access->rules);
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

int access_authorize(const struct weft_access_request *given, void *user)
{
	char name[WEFT_CACHE_NAME_MAX + 1];
	struct weft_access_request request = translate(*given, name);
	struct access *access = user;
	const char *certificate = request.member ?: access->member;
	int rc = 0;

	pthread_mutex_lock(&access->lock);
	if (!request.member && request.uid && request.uid != access->own_uid &&
	    !rules_allow_user(access->rules, request.uid, &request))
		rc = deny(access, &request, NULL, access->member);
	else if (!rules_allow_certificate(access->rules, certificate, &request))
		rc = deny(access, &request, certificate, access->member);
	pthread_mutex_unlock(&access->lock);
	return rc;
}

int access_authorize_stored(const struct weft_access_request *given, void *user)
{
	char name[WEFT_CACHE_NAME_MAX + 1];
	struct weft_access_request request = translate(*given, name);
	struct access *access = user;
	const char *certificate = request.member ?: access->member;
	int rc = 0;

	pthread_mutex_lock(&access->lock);
	if (access->stored_rules && !rules_have_certificates(access->rules) &&
	    !rules_allow_certificate(access->stored_rules, certificate, &request))
		rc = deny(access, &request, certificate, NULL);
	pthread_mutex_unlock(&access->lock);
	return rc;
}

int access_authorize_local(const struct weft_access_request *request, void *user)
{
	struct access *access = user;
	bool has_rules;
	int rc = 0;

	pthread_mutex_lock(&access->lock);
	has_rules = access->rules;
	if (access->exclusion && request->is_write) /* the change would be lost, or spread after a readmission */
		rc = weft_set_error(WEFT_EACCES, "member %s %s", access->member, access->exclusion);
	else if (access->awaits_stored_rules && request->is_write)
		rc = weft_set_error(WEFT_EAGAIN, "weftd is starting");
	pthread_mutex_unlock(&access->lock);
	rc = rc ?: access_authorize_stored(request, access);
	return rc == 0 && has_rules ? access_authorize(request, access) : rc;
}
