/* SPDX-License-Identifier: Apache-2.0 */
/* What the handlers of requests share. They run after the caller has been authorized, and return 0 or a negative code. */
#ifndef WEFT_ENROLLMENT_REQUESTS_H
#define WEFT_ENROLLMENT_REQUESTS_H

#include "enrollment/ca.h"
#include "enrollment/cluster_file.h"
#include "enrollment/host.h"
#include "enrollment/records.h"

#define MIRRORS_NAMESPACE "weft"
#define MIRROR_PATH "mirrors/%.*s"

struct enrollment_call {
	const struct enrollment_host *host;
	const struct enrollment_request *request;
	const json_t *message;
	struct enrollment_records records;
	char caller[WEFT__SECURE_NAME_MAX + 1]; /* the name in its certificate */
};

/* Add a field to the reply. The first two take the value. The file is in the TLS directory. */
int call_reply(struct enrollment_call *call, const char *key, json_t *value);
int call_reply_pem(struct enrollment_call *call, const char *key, char *text);
int call_reply_file(struct enrollment_call *call, const char *key, const char *name);

/* Gives the certificate with which that host joined, or NULL. */
int call_find_host(struct enrollment_call *call, const char *name, X509 **out);
/* Like call_find_host, but -WEFT_ENOENT if there is none. */
int call_find_leaving_host(struct enrollment_call *call, const char *name, X509 **out);
/* Gives the revision of the stored CRL, which every removal of a host changes. */
int call_crl_revision(struct enrollment_call *call, json_int_t *out);
bool call_is_in_roster(struct enrollment_call *call, const char *name);
int call_list_servers(struct enrollment_call *call, struct servers *out);
/* -WEFT_EACCES unless the caller is a voter whose certificate has not expired. */
int call_check_voter(struct enrollment_call *call);

int handle_join(struct enrollment_call *call);
int handle_status(struct enrollment_call *call);
int handle_pins(struct enrollment_call *call);
int handle_lock(struct enrollment_call *call);
int handle_unlock(struct enrollment_call *call);
int handle_demote(struct enrollment_call *call);
int handle_leave(struct enrollment_call *call);

#endif
