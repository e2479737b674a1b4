/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the supervisor's own settings file.
 */
#include "supervisor/supervisor.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/parse.h>

static const char settings_schema[] = "{type: map, required: [user], properties: {user: {type: [string, integer]}, "
				      "capabilities: {type: list, items: {type: string}}, grace: {type: string}}}";

static int blame(const struct weft_yaml *file, const char *key, int error)
{
	char reason[WEFT_ERROR_BYTES];

	snprintf(reason, sizeof reason, "%s", weft_last_error());
	return weft_set_error(-error, "%s:%u: %s: %s", file->name ?: "settings",
			      weft_value_yaml_line(file->text, file->len_bytes, key), key, reason);
}

int weft__supervisor_read_settings(struct supervisor *supervisor, const struct weft_yaml *file)
{
	struct weft_value *schema = NULL, user, grace;
	char number[24];
	int rc = weft_value_from_yaml(settings_schema, strlen(settings_schema), NULL, NULL, &schema)
			 ?: weft_value_from_yaml(file->text, file->len_bytes, file->name, schema,
						 &supervisor->settings);

	weft_value_free(&schema);
	if (rc < 0)
		return rc;
	grace = weft_value_find(supervisor->settings, "grace");
	supervisor->planner.grace_ns = GRACE_DEFAULT_NS;
	if (grace.type)
		rc = weft_parse_duration(grace.string, 0, SECOND_NS, GRACE_MAX_NS, &supervisor->planner.grace_ns);
	if (rc < 0)
		return blame(file, "grace", rc);
	user = weft_value_find(supervisor->settings, "user");
	snprintf(number, sizeof number, "%lld", (long long)user.integer);
	rc = weft__account_find(user.type == WEFT_VALUE_STRING ? user.string : number, &supervisor->account);
	if (rc == 0 && supervisor->account.uid == geteuid())
		weft_log(WEFT_LOG_WARN, "supervisor", "services run as the supervisor's own user, and have its rights");
	return rc < 0 ? blame(file, "user", rc) : 0;
}
