/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/roster.h"

#include "enrollment/records.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/log.h>

#define PREFIX ROSTER_NAMESPACE "/" ROSTER_MIRRORS_FOLDER
#define HOSTS_PREFIX RECORDS_NAMESPACE "/" RECORDS_HOSTS
#define KEY_BYTES 2048 /* holds any key, or the search would not advance */
#define ADDRESS_BYTES 512
#define ADMISSION_PATH "%s/admitted"
#define ADMISSION_LINE "weft admitted 1 %s\n"
#define HEARD_ALL_NS UINT64_C(3000000000) /* after which a new leader has heard every running mirror */
#define FORGET_NS UINT64_C(60000000000)   /* for which a leader lists a silent mirror that was set up by hand */

/* NULL if the name is not listed. */
static const char *listed_address(const struct weft_member *member, const char *name, char buffer[ADDRESS_BYTES])
{
	char path[sizeof ROSTER_MIRRORS_FOLDER + WEFT_NAME_MAX];
	struct weft_config_entry entry;

	if (!*name || (size_t)snprintf(path, sizeof path, ROSTER_MIRRORS_FOLDER "%s", name) >= sizeof path ||
	    weft_member_config_get(member, ROSTER_NAMESPACE, path, buffer, ADDRESS_BYTES, &entry) < 0)
		return NULL;
	return entry.value.type == WEFT_VALUE_STRING ? entry.value.string : NULL;
}

json_t *roster_mirrors(const struct weft_member *member)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "", buffer[ADDRESS_BYTES];
	json_t *mirrors = json_object();

	for (; weft_member_config_next(member, PREFIX, after, key, sizeof key) == 0; stpcpy(after, key)) {
		const char *address = listed_address(member, key + strlen(PREFIX), buffer);

		if (address)
			json_object_set_new(mirrors, key + strlen(PREFIX), json_string(address));
	}
	return mirrors;
}

json_t *roster_records(const struct weft_member *member, const char *folder)
{
	char prefix[RECORDS_PATH_BYTES], key[KEY_BYTES], after[KEY_BYTES] = "", buffer[ADDRESS_BYTES];
	json_t *records = json_object();
	struct weft_config_entry entry;

	snprintf(prefix, sizeof prefix, RECORDS_NAMESPACE "/%s", folder);
	for (; weft_member_config_next(member, prefix, after, key, sizeof key) == 0; stpcpy(after, key))
		if (weft_member_config_get(member, RECORDS_NAMESPACE, key + sizeof RECORDS_NAMESPACE, buffer,
					   sizeof buffer, &entry) == 0 &&
		    entry.value.type == WEFT_VALUE_STRING)
			json_object_set_new(records, key + strlen(prefix), json_string(entry.value.string));
	return records;
}

json_t *roster_enrolled(const struct weft_member *member, const json_t *records)
{
	char key[KEY_BYTES], after[KEY_BYTES] = "";
	const char *name = key + strlen(HOSTS_PREFIX);
	json_t *hosts = json_object();

	for (; weft_member_config_next(member, HOSTS_PREFIX, after, key, sizeof key) == 0; stpcpy(after, key))
		if (strlen(name) <= WEFT_NAME_MAX)
			json_object_set(hosts, name, json_object_get(records, name) ?: json_null());
	return hosts;
}

/* A stored role never gives a vote, and so the CA's key. */
json_t *roster_wanted_roles(const struct weft_member *member, const json_t *stored)
{
	json_t *roles = roster_enrolled(member, stored);

	for (void *at = json_object_iter(roles); at; at = json_object_iter_next(roles, at)) {
		int role = weft__member_assigned_role(member, json_object_iter_key(at));

		if (role >= 0)
			json_object_iter_set_new(roles, at,
						 role > WEFT_MEMBER_VOTER ? json_string(weft_member_role_name(role))
									  : json_null());
	}
	return roles;
}

static bool has_record(const struct weft_member *member, const char *folder, const char *name)
{
	char path[RECORDS_PATH_BYTES], buffer[64];
	int rc = weft_member_config_get(member, RECORDS_NAMESPACE, records_path(folder, name, path), buffer,
					sizeof buffer, &(struct weft_config_entry){0});

	return rc == 0 || rc == -WEFT_ETRUNCATED;
}

struct mirror_survey {
	json_t *stored, *wanted;
	json_t *confirmed; /* the names that run at their stored address */
	bool has_heard_all;
};

/* A name moves to another address only if nothing runs at the old one, and never to a known duplicate. */
static void note_mirror(const struct weft_member_mirror *mirror, void *user)
{
	const struct mirror_survey *survey = user;
	json_t *stored = json_object_get(survey->stored, mirror->name);
	bool is_stored = stored && strcmp(json_string_value(stored), mirror->address) == 0, is_settled;

	if (is_stored && mirror->is_running)
		json_object_set_new(survey->confirmed, mirror->name, json_true());
	is_settled = stored && (json_object_get(survey->confirmed, mirror->name) || !survey->has_heard_all);
	if (!is_settled && mirror->is_running && !mirror->is_duplicate)
		json_object_set_new(survey->wanted, mirror->name, json_string(mirror->address));
	else if (is_settled || (stored && !json_object_get(survey->wanted, mirror->name)))
		json_object_set(survey->wanted, mirror->name, stored);
}

static void delist(const char *name, const char *address, bool has_overlay, void *mirrors)
{
	(void)address, (void)has_overlay;
	json_object_del(mirrors, name);
}

json_t *roster_wanted_mirrors(const struct weft_member *member, json_t *stored)
{
	uint64_t age_ns = weft_member_mirrors(member, NULL, NULL);
	struct mirror_survey survey = {stored, json_object(), json_object(), age_ns >= HEARD_ALL_NS};
	const char *name;
	json_t *address;
	void *next;

	json_object_foreach(stored, name, address)
		if (age_ns < FORGET_NS || has_record(member, RECORDS_HOSTS, name))
			json_object_set(survey.wanted, name, address);
	weft_member_mirrors(member, note_mirror, &survey);
	/* A host that has left still counts as running for a moment. */
	for (void *at = json_object_iter(survey.wanted); at; at = next) {
		next = json_object_iter_next(survey.wanted, at);
		name = json_object_iter_key(at);
		if (has_record(member, RECORDS_LEFT, name) && !has_record(member, RECORDS_HOSTS, name))
			json_object_del(survey.wanted, name);
	}
	weft_member_peers(member, delist, survey.wanted);
	json_decref(survey.confirmed);
	return survey.wanted;
}

bool roster_refuses(const struct weft_member *member, const char *name)
{
	char buffer[ADDRESS_BYTES];
	const char *address = weft_member_admission(member) == WEFT_ADMITTED_AS_MIRROR
				      ? listed_address(member, name, buffer)
				      : NULL;

	return address && strcmp(address, weft_member_address(member)) != 0;
}

bool roster_was_admitted(const char *directory, const char *address)
{
	char path[PATH_MAX], line[sizeof ADMISSION_LINE + ADDRESS_BYTES], expected[sizeof line];
	bool is_same;
	FILE *file;

	if (!directory || (size_t)snprintf(path, sizeof path, ADMISSION_PATH, directory) >= sizeof path)
		return false;
	file = fopen(path, "re");
	if (!file)
		return false;
	snprintf(expected, sizeof expected, ADMISSION_LINE, address);
	is_same = fgets(line, sizeof line, file) && strcmp(line, expected) == 0;
	fclose(file);
	return is_same;
}

void roster_save_admission(const char *directory, const char *address)
{
	char path[PATH_MAX];
	bool is_written;
	FILE *file;

	if (!directory || (size_t)snprintf(path, sizeof path, ADMISSION_PATH, directory) >= sizeof path)
		return;
	if (!address) {
		unlink(path);
		return;
	}
	file = fopen(path, "we");
	is_written = file && fprintf(file, ADMISSION_LINE, address) > 0;
	if ((file && fclose(file) != 0) || !is_written)
		weft_log(WEFT_LOG_WARN, "overlay", "%s cannot be written, so a restart will need a leader: %s", path,
			 strerror(errno));
}
