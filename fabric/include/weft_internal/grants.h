/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The grant that each type of request needs under access rules (docs/operate/access.md); not installed. Each service expands its rows into
 * an array by type. A type without a row is denied, and fails tests/system/test_grants.py.
 */
#ifndef WEFT_INTERNAL_GRANTS_H
#define WEFT_INTERNAL_GRANTS_H

#include <weft/access.h>

#define WEFT__PERF_NAMESPACE "weft.perf"
#define WEFT__TASK_TOKEN_PATH "submit-token"
#define WEFT__TASK_VOUCHER_FOLDER "submitters/" /* then a node's incarnation, as 16 hexadecimal digits */
#define WEFT__UID_ANONYMOUS (UINT32_MAX - 1)    /* a user of another host: only rules for "*" apply */

enum weft__grant_scope {
	WEFT__SCOPE_DENIED,
	WEFT__SCOPE_OPEN,  /* every allowed user */
	WEFT__SCOPE_NAMED, /* a grant for each name that it touches; a listing leaves the others out */
	WEFT__SCOPE_ANY,   /* it has no name, so any grant of that resource will do */
	WEFT__SCOPE_ALL,   /* a grant for "*" */
};

struct weft__grant {
	enum weft__grant_scope scope;
	enum weft_resource resource;
	bool is_write;
};

/* clang-format off */
/* From a program to its member. Where a key is one of the registry, so is the grant. */
#define WEFT__FRAME_GRANTS(X) \
	X(FRAME_COMMAND,     OPEN) /* and the command's row */ \
	X(FRAME_ADMIN,       OPEN) /* and the operation's row */ \
	X(FRAME_BARRIER,     READ(CONFIG, NAMED)) \
	X(FRAME_SCAN,        READ(CONFIG, NAMED)) \
	X(FRAME_WATCH,       READ(CONFIG, NAMED)) \
	X(FRAME_BACKUP,      READ(CONFIG, ALL)) /* and of the registry */ \
	X(FRAME_LEASES,      READ(CONFIG, ALL)) /* except for the user's own */ \
	X(FRAME_CREDENTIALS, READ(REGISTRY, ANY)) \
	X(FRAME_USAGE,       OPEN) \
	X(FRAME_AUTHORIZE,   OPEN) \
	X(FRAME_CLAIM,       OPEN) \
	X(FRAME_UNWATCH,     OPEN)

/* Checked by the program's member, and again by the leader. */
#define WEFT__COMMAND_GRANTS(X) \
	X(PB__COMMAND__WHAT_TRANSACTION, WRITE(CONFIG, NAMED)) /* a compare needs only read */ \
	X(PB__COMMAND__WHAT_REGISTRY,    WRITE(REGISTRY, NAMED)) \
	X(PB__COMMAND__WHAT_GRANT,       WRITE(CONFIG, ANY)) \
	X(PB__COMMAND__WHAT_RENEW,       WRITE(CONFIG, ANY)) /* and of its keys, unless the lease is the user's */ \
	X(PB__COMMAND__WHAT_REVOKE,      WRITE(CONFIG, ANY)) /* and of its keys */ \
	X(PB__COMMAND__WHAT_LIMITS,      WRITE(CONFIG, ALL)) \
	X(PB__COMMAND__WHAT_COMPACT,     WRITE(CONFIG, ALL)) \
	X(PB__COMMAND__WHAT_OPEN,        MEMBERS_ONLY) \
	X(PB__COMMAND__WHAT_ATTACH,      MEMBERS_ONLY) \
	X(PB__COMMAND__WHAT_CLOSE,       MEMBERS_ONLY) \
	X(PB__COMMAND__WHAT_EXPIRE,      MEMBERS_ONLY)

/* Changing these keys of the namespace "weft" acts beyond it, and needs a second grant. */
#define WEFT__KEY_GRANTS(X) \
	X("access/",      WRITE(CONFIG, ALL)) \
	X("upgrade/",     WRITE(CONFIG, ALL)) \
	X("rollout/",     WRITE(CONFIG, ALL)) \
	X("events/rules", WRITE(EVENT, ALL))

/* Reading these keys needs another grant than read on their namespace. A final dot or, in a path, slash makes a prefix. */
#define WEFT__SECRET_GRANTS(X) \
	X("work.", WEFT__TASK_TOKEN_PATH,     WRITE(CONFIG, NAMED)) \
	X("work.", WEFT__TASK_VOUCHER_FOLDER, WRITE(CONFIG, NAMED)) \
	X("weft.enrollment/", "servers/",     OPEN) \
	X("weft/", "upgrade/",                OPEN) \
	X("weft/", "access/aliases",          READ(CONFIG, ALL))

/* Checked by each member up to the leader. */
#define WEFT__ADMIN_GRANTS(X) \
	X(PB__ADMIN__WHAT__STATUS,   OPEN) \
	X(PB__ADMIN__WHAT__TRANSFER, WRITE(CONFIG, ALL)) \
	X(PB__ADMIN__WHAT__ADD,      WRITE(CONFIG, ALL)) \
	X(PB__ADMIN__WHAT__REMOVE,   WRITE(CONFIG, ALL)) \
	X(PB__ADMIN__WHAT__SNAPSHOT, WRITE(CONFIG, ALL))

/* Other hosts check GET and BROADCAST again. */
#define WEFT__CACHE_GRANTS(X) \
	X(CACHE_PUT,        WRITE(CACHE, ANY)) \
	X(CACHE_RESERVE,    WRITE(CACHE, ANY)) \
	X(CACHE_GROW,       WRITE(CACHE, ANY)) \
	X(CACHE_SEAL,       WRITE(CACHE, ANY)) \
	X(CACHE_OFFER,      WRITE(CACHE, ANY)) \
	X(CACHE_PIN,        WRITE(CACHE, ANY)) \
	X(CACHE_REMOVE,     WRITE(CACHE, ANY)) \
	X(CACHE_BROADCAST,  WRITE(CACHE, ANY)) \
	X(CACHE_GET,        READ(CACHE, ANY)) \
	X(CACHE_LIST,       READ(CACHE, ANY)) /* ALL to learn the ids of other users' blobs */ \
	X(CACHE_NAME_GET,   READ(CACHE, NAMED)) \
	X(CACHE_NAME_WATCH, READ(CACHE, NAMED)) \
	X(CACHE_NAME_LIST,  READ(CACHE, NAMED)) \
	X(CACHE_NAME_SET,   WRITE(CACHE, NAMED)) \
	X(CACHE_SYNC,       READ(CACHE, ANY)) \
	X(CACHE_COPIES,     READ(CACHE, NAMED)) \
	X(CACHE_STATS,      OPEN)

/* Checked once for each stream, at both ends. */
#define WEFT__TOPIC_GRANTS(X) \
	X(TOPIC_ACCESS_PUBLISH,   WRITE(TOPIC, NAMED)) \
	X(TOPIC_ACCESS_SUBSCRIBE, READ(TOPIC, NAMED))

/* The host that stores the events checks READ again. */
#define WEFT__EVENT_GRANTS(X) \
	X(EVENTS_EMIT,  WRITE(EVENT, NAMED)) \
	X(EVENTS_READ,  READ(EVENT, NAMED)) \
	X(EVENTS_FLUSH, OPEN) \
	X(EVENTS_HOSTS, OPEN)

/* Replicated data. */
#define WEFT__STATE_GRANTS(X) \
	X(STATE_GET,    READ(STATE, NAMED)) \
	X(STATE_WRITE,  WRITE(STATE, NAMED)) \
	X(STATE_REMOVE, WRITE(STATE, NAMED))

/* Fast tasks bypass weftd, so the submitter and the worker each ask theirs. The name is the queue's namespace. */
#define WEFT__TASK_GRANTS(X) \
	X(TASK_REQUEST_RUN, WRITE(CONFIG, NAMED))

/* weftd's member table and metrics. It checks nothing for these, so they must be open. */
#define WEFT__OVERLAY_GRANTS(X) \
	X("members", OPEN) \
	X("watch",   OPEN) \
	X("status",  OPEN) \
	X("survey",  OPEN) \
	X("ping",    OPEN) \
	X("query",   OPEN) /* and the row of its kind */

/* Cluster-wide queries. A kind for members only is denied to programs, even without rules. */
#define WEFT__QUERY_GRANTS(X) \
	X("metrics", OPEN) \
	X("summary", OPEN) \
	X("copies",  OPEN) \
	X("host",    OPEN) \
	X("perf",    WRITE(REGISTRY, NAMED)) /* WEFT__PERF_NAMESPACE; the other host checks again */ \
	X("health",  MEMBERS_ONLY) /* each answer ages the history */

#define WEFT__GRANT_OPEN {.scope = WEFT__SCOPE_OPEN}
#define WEFT__GRANT_MEMBERS_ONLY {.scope = WEFT__SCOPE_DENIED}
#define WEFT__GRANT_READ(resource, scope) {WEFT__SCOPE_##scope, WEFT_RESOURCE_##resource, false}
#define WEFT__GRANT_WRITE(resource, scope) {WEFT__SCOPE_##scope, WEFT_RESOURCE_##resource, true}
#define WEFT__GRANT_ROW(type, grant) [type] = WEFT__GRANT_##grant,
/* clang-format on */

/* The row for any number, in an array of WEFT__GRANT_ROW. */
#define WEFT__GRANT_OF(rows, type) \
	((size_t)(type) < sizeof(rows) / sizeof *(rows) ? (rows)[type] : (struct weft__grant){0})

/* request says who asks, and for WEFT__SCOPE_NAMED the name. authorize is NULL if there are no rules. Returns as it does. */
static inline int weft__grant_check(struct weft__grant grant, struct weft_access_request request,
				    weft_authorize_fn *authorize, void *user)
{
	if (!authorize || grant.scope == WEFT__SCOPE_OPEN)
		return 0;
	if (grant.scope == WEFT__SCOPE_DENIED)
		return weft_set_error_static(WEFT_EACCES, "no grant covers this type of request");
	request.resource = grant.resource;
	request.is_write = grant.is_write;
	if (grant.scope != WEFT__SCOPE_NAMED) {
		request.is_prefix = grant.scope == WEFT__SCOPE_ANY;
		request.name = request.is_prefix ? "" : "*";
		request.path = NULL;
	}
	return authorize(&request, user);
}

#endif
