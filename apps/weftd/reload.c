/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SIGHUP. Settings that a start would refuse change nothing, not even their good parts.
 */
#include "daemon.h"
#include "watch.h"

#include <string.h>
#include <sys/stat.h>
#include <weft/log.h>
#include <weft/problem.h>

static const char *shown(const struct setting *setting)
{
	return setting->text ? setting->text : "unset";
}

static bool differs(const struct settings *old, const struct settings *new, enum setting_id id)
{
	return strcmp(shown(&old->of[id]), shown(&new->of[id])) != 0;
}

static void apply_rules(struct daemon *daemon, struct setup *new)
{
	if (new->rules && !differs(daemon->setup->settings, new->settings, SETTING_RULES) &&
	    access_replace(&daemon->access, &new->rules))
		daemon_reauthorize(daemon);
}

static int apply(struct daemon *daemon, struct setup *new)
{
	const struct setting *of = new->settings->of;
	int rc = 0;

	/* First what may lack memory; the rest has been checked. */
	if (differs(daemon->setup->settings, new->settings, SETTING_DISCOVERY))
		rc = weft_discovery_set_sources(daemon->discovery, of[SETTING_DISCOVERY].text);
	if (rc == 0)
		rc = weft_member_set_policy(daemon->member, &new->member.policy);
	if (rc < 0)
		return rc;
	events_set_log_level(daemon->setup->services.events, (enum weft_log_level)of[SETTING_LOG].number);
	apply_rules(daemon, new);
	return 0;
}

/* Tells each difference, and takes over those that are in force now. Returns how many are not. */
static unsigned int take_over(struct settings *in_force, struct settings *new)
{
	unsigned int waiting = 0;

	for (enum setting_id id = 0; id < SETTING_COUNT; id++) {
		const char *key = setting_table[id].key;
		struct setting old = in_force->of[id];

		if (!differs(in_force, new, id))
			continue;
		if (!setting_table[id].reloads) {
			weft_log(WEFT_LOG_WARN, "weftd", "needs a restart: %s from %s to %s", key, shown(&old),
				 shown(&new->of[id]));
			weft_problem_raise(WEFT_PROBLEM_WARNING, "setting", key, WEFT_NEVER,
					   "has changed, and needs a restart");
			waiting++;
			continue;
		}
		weft_log(WEFT_LOG_INFO, "weftd", "changed %s from %s to %s", key, shown(&old), shown(&new->of[id]));
		in_force->of[id] = new->of[id];
		new->of[id] = old;
	}
	return waiting;
}

static bool has_any_from(const struct settings *settings, const char *file)
{
	for (enum setting_id id = 0; id < SETTING_COUNT; id++)
		if (strncmp(settings->of[id].origin, file, strlen(file)) == 0 &&
		    settings->of[id].origin[strlen(file)] == ':')
			return true;
	return false;
}

/*
 * A pipe would now be empty, which means all defaults, or hold up the runner until somebody writes to it. A file that has become
 * empty is being rewritten, or its disk is full.
 */
static int check_file(const char *file, const struct settings *in_force)
{
	struct stat info;

	if (!file || stat(file, &info) < 0)
		return 0;
	if (!S_ISREG(info.st_mode))
		return weft_set_error(WEFT_EINVAL, "%s is not a regular file, and cannot be read again", file);
	if (!info.st_size && has_any_from(in_force, file))
		return weft_set_error(WEFT_EINVAL, "%s is empty: to go back to all defaults, write {} into it", file);
	return 0;
}

const char *daemon_reload(struct daemon *daemon)
{
	const char *remark = "; the last reload was refused";
	struct setup new = {0};

	watch_note_read(daemon->origins->file);
	if (check_file(daemon->origins->file, daemon->setup->settings) < 0 || setup_init(&new, daemon->origins) < 0 ||
	    apply(daemon, &new) < 0) {
		weft_log(WEFT_LOG_ERROR, "weftd", "not reloaded, all stays as it is: %s", weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_WARNING, "setting", "files", WEFT_NEVER, "were not reloaded: %s",
				   weft_last_error());
	} else {
		weft_problem_clear("setting", NULL);
		remark = take_over(daemon->setup->settings, new.settings) ? "; settings wait for a restart" : "";
		weft_log(WEFT_LOG_INFO, "weftd", "reloaded");
	}
	setup_fini(&new);
	return remark;
}
