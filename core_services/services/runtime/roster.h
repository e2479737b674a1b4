/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster's roster in the store: Raft's members, and a key for each mirror that holds the mirror's address. The leader writes
 * those keys, and keeps that of an enrolled host until it leaves. All functions belong to the runner's thread.
 */
#ifndef WEFTD_ROSTER_H
#define WEFTD_ROSTER_H

#include <jansson.h>
#include <weft/member.h>
#include <weft_internal/roster_keys.h>

/* Gives an object with each listed mirror's address by name, or NULL without memory. */
json_t *roster_mirrors(const struct weft_member *member);
/* On the leader: gives the object that the store should hold instead of stored, which it borrows. NULL without memory. */
json_t *roster_wanted_mirrors(const struct weft_member *member, json_t *stored);
/* Gives an object with the short strings in a folder of enrollment/records.h, by name. NULL without memory. */
json_t *roster_records(const struct weft_member *member, const char *folder);
/* Gives such an object for the enrolled hosts, with each one's entry of records, or else null. */
json_t *roster_enrolled(const struct weft_member *member, const json_t *records);
/* On the leader: gives what RECORDS_ROLES should hold instead of stored, in that form. */
json_t *roster_wanted_roles(const struct weft_member *member, const json_t *stored);
/* Whether this member is a mirror whose name the roster gives to another address. */
bool roster_refuses(const struct weft_member *member, const char *name);

/*
 * A mirror stores no log, so a file in its data directory says at which address it was admitted. The directory may be NULL. If the
 * file cannot be written, the mirror waits for a leader after a restart.
 */
bool roster_was_admitted(const char *directory, const char *address);
/* A NULL address deletes the file. */
void roster_save_admission(const char *directory, const char *address);

#endif
