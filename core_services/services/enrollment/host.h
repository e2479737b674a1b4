/* SPDX-License-Identifier: Apache-2.0 */
/* What the enrollment thread of weftd knows of its host, and its two jobs: answering requests, and keeping its files current. */
#ifndef WEFT_ENROLLMENT_HOST_H
#define WEFT_ENROLLMENT_HOST_H

#include "enrollment/listener.h"

#include <limits.h>
#include <weft/control.h>

/* Constant while the thread runs. */
struct enrollment_host {
	char name[WEFT_NAME_MAX + 1], tls_dir[PATH_MAX];
	const char *data_dir; /* or NULL */
	union ip_address address;
	long lifetime_s; /* of certificates */
	struct weft_node *node;
	struct own_connection *connection;
	const _Atomic bool *has_saved_peers; /* see service_context */
	int stop_fd;                         /* readable once weftd stops */
};

static inline bool enrollment_is_stopping(const struct enrollment_host *host)
{
	return poll(&(struct pollfd){host->stop_fd, POLLIN, 0}, 1, 0) > 0;
}

/* requests.c. Its user is the host. */
listener_handler_fn enrollment_handle;
/* Gives the key of a PKCS #10 request in PEM, if it is a P-256 key and has signed it. */
int enrollment_read_csr(const char *text, EVP_PKEY **out);

/* maintenance.c. Follows the store: the CRL, the seeds, the servers, and whether this host should have the CA's key. */
int enrollment_follow_store(const struct enrollment_host *host);
struct enrollment_records;
/* Moves RECOVERY_FILE, if there is one, into the store. */
int enrollment_store_recovery(const struct enrollment_host *host, struct enrollment_records *records);
/* Leaves the process's memory out of core dumps from now on. Call it before using the CA's key. */
void enrollment_protect_memory(void);
/* Records in the store whether this host has plain pins, so that `weft leave` knows it when the host is down. */
int enrollment_report_pins(const struct enrollment_host *host, bool has_any);
/* For a host that was removed, and cannot read the store. */
int enrollment_follow_removal(const struct enrollment_host *host);
/* Renews the host's certificate if that is due, and sets when it is due next, in seconds since 1970. */
int enrollment_renew(const struct enrollment_host *host, time_t *due_s);

#endif
