/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What enrollment keeps in the store, which is nothing secret. All values but the last are strings.
 *
 *   hosts/NAME     the certificate that the host got when it joined; NAME is in lower case
 *   tokens/ID      a token's digest, a space and its expiry, under a lease
 *   servers/NAME   the address of a host that has the CA's key
 *   left/NAME      empty, under a lease: a host that has left, and that the roster or a recording may still list
 *   pins/NAME      empty: a host that has plain pins in its cache
 *   roles/NAME     learner or client, if an operator has assigned that: a recovery forgets the roles in Raft's list
 *   versions/NAME  the version of weftd that the leader last saw on an enrolled host
 *   recovered/ID   the last term and index that a recovery has kept of the cluster with that id
 *   leaving        under a lease: the name of the host that is leaving, unless the CRL is newer
 *   crl            the CA's revocation list
 *   changed        a number that changes with the servers and the CRL
 */
#ifndef WEFT_ENROLLMENT_RECORDS_H
#define WEFT_ENROLLMENT_RECORDS_H

#include "enrollment/token.h"
#include "runtime/connection.h"

#include <jansson.h>
#include <weft/config.h>
#include <weft/raft.h>

#define RECORDS_NAMESPACE "weft.enrollment"
#define RECORDS_CHANGED "changed"
#define RECORDS_CRL "crl"
#define RECORDS_HOSTS "hosts/"
#define RECORDS_LEAVING "leaving"
#define RECORDS_LEFT "left/"
#define RECORDS_PINS "pins/"
#define RECORDS_RECOVERED "recovered/"
#define RECORDS_ROLES "roles/"
#define RECORDS_SERVERS "servers/"
#define RECORDS_TOKENS "tokens/"
#define RECORDS_VERSIONS "versions/"
#define RECORDS_PATH_BYTES (16 + WEFT_NAME_MAX)

/* Holds weftd's connection for one task. Calls block until one common deadline. */
struct enrollment_records {
	struct own_connection *connection;
	struct weft_control *control;
	uint64_t deadline_ns;
	struct weft_raft_status *status;
};

/* Waits until reads include all that is committed. Call records_close also after an error. */
int records_open(struct own_connection *connection, struct enrollment_records *out);
void records_close(struct enrollment_records *records);

const char *records_path(const char *folder, const char *name, char out[RECORDS_PATH_BYTES]);
/* Gives a string's entry, for free(3). If there is none, *out is NULL and the result is 0. */
int records_get(struct enrollment_records *records, const char *path, struct weft_config_entry **out);
/* Gives the strings in a folder by name. */
int records_list(struct enrollment_records *records, const char *folder, json_t **out);
/* Applies up to four operations, if `guarded` is NULL or was last changed at `revision`. With notify, all hosts look again. */
int records_commit(struct enrollment_records *records, const struct weft_config_op *ops, size_t count,
		   const char *guarded, uint64_t revision, bool notify);
int records_add_token(struct enrollment_records *records, const struct token *token);
/* Returns 1 if that host has reported plain pins, else 0 or an error. */
int records_has_pins(struct enrollment_records *records, const char *name);
int records_set_pins(struct enrollment_records *records, const char *name, bool has_any);

/* A member of Raft, or NULL. Case is ignored, as in certificates. */
const struct weft_raft_member *records_member(const struct enrollment_records *records, const char *name);
bool records_is_voter(const struct enrollment_records *records, const char *name);
/* Gives addresses of Raft's members: that of `first`, then the voters', then others. */
json_t *records_seeds(const struct enrollment_records *records, const char *first);
/* Gets the servers, with the working voters first. Returns how many of those have another name than `except`. */
int records_servers(struct enrollment_records *records, const char *except, struct servers *out);

#endif
