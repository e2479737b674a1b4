/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks requests against the access rules.
 */
#include "holder/holder.h"

#include <weft_internal/grants.h>

static const struct weft__grant grants[] = {WEFT__CACHE_GRANTS(WEFT__GRANT_ROW)};

static int check(const struct cache_request *request, struct weft__grant grant, struct weft_access_request access)
{
	if (!request->client)
		return 0;
	access.uid = request->client->user->uid;
	return weft__grant_check(grant, access, request->holder->authorize, request->holder->authorize_user);
}

int weft__cache_request_authorize(const struct cache_request *request)
{
	struct weft__grant grant = WEFT__GRANT_OF(grants, request->header.type);

	return grant.scope == WEFT__SCOPE_NAMED ? 0 : check(request, grant, (struct weft_access_request){0});
}

int weft__name_authorize(const struct cache_request *request, const char *name)
{
	return check(request, WEFT__GRANT_OF(grants, request->header.type),
		     (struct weft_access_request){.name = name, .is_filter = request->header.type == CACHE_NAME_LIST});
}

bool weft__cache_may_list_all(const struct cache_request *request)
{
	return check(request, (struct weft__grant)WEFT__GRANT_READ(CACHE, ALL),
		     (struct weft_access_request){.is_filter = true}) == 0;
}

int weft__holder_authorize_member(const struct weft_cache_holder *holder, const char *member, bool is_broadcast)
{
	return weft__grant_check(grants[is_broadcast ? CACHE_BROADCAST : CACHE_GET],
				 (struct weft_access_request){.member = member}, holder->authorize,
				 holder->authorize_user);
}

bool weft__holder_member_may_remove(const struct weft_cache_holder *holder, const char *member)
{
	return weft__grant_check((struct weft__grant)WEFT__GRANT_WRITE(CACHE, ALL),
				 (struct weft_access_request){.member = member}, holder->authorize,
				 holder->authorize_user) == 0;
}
