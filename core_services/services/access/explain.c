/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names the rules that decide a request, for `weft access check`.
 */
#include "access/rules.h"

#include <string.h>
#include <weft/service.h>

static void add_check(json_t *checks, const char *subject, const char *source, size_t number)
{
	json_array_append_new(checks, json_pack("{ss ss sb so?}", "subject", subject, "rules", source, "allowed",
						number != 0, "rule", number ? json_integer((json_int_t)number) : NULL));
}

json_t *rules_explain(const struct rule_sets *sets, const char *host, bool is_operator,
		      const struct weft_access_request *request)
{
	const struct weft_value *for_users = rule_sets_for_users(sets), *for_hosts = rule_sets_for_hosts(sets);
	bool is_store = request->resource <= WEFT_RESOURCE_REGISTRY, limits_users = sets->file || sets->is_applied;
	json_t *checks = json_array();

	/* These two cases are decided in store/runner/front/access.c. */
	if (is_store && !request->is_write && (is_operator || !limits_users))
		return checks;
	if (!is_operator && !limits_users && request->resource == WEFT_RESOURCE_CONFIG &&
	    strcmp(request->name, WEFT_SERVICE_NAMESPACE) == 0)
		add_check(checks, "user", "cluster", 0);
	if (!is_operator && for_users)
		add_check(checks, "user", "cluster", rules_find(for_users, NULL, request->uid, request));
	if (!is_operator && sets->file)
		add_check(checks, "user", "file", rules_find(sets->file, NULL, request->uid, request));
	if (for_hosts)
		add_check(checks, "host", "cluster", rules_find(for_hosts, host, 0, request));
	if (rules_have_certificates(sets->file))
		add_check(checks, "host", "file", rules_find(sets->file, host, 0, request));
	return checks;
}
