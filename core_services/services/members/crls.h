/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spreads certificate revocation lists over the overlay. Raft would not do: the revoked host may lead, and the member that has
 * the CRL then cannot reach it. All of it belongs to the overlay's thread.
 */
#ifndef WEFT_DAEMON_CRLS_H
#define WEFT_DAEMON_CRLS_H

#include <weft/mesh.h>
#include <weft_internal/mesh_services.h>

#define CRLS_SEEN_MAX 16

struct crl_text {
	char *text;
	uint64_t len_bytes, hash;
};

/* Begins as zeros. */
struct crls {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
	struct weft_timer timer;
	struct crl_text own;
	uint64_t version;
	uint64_t changed_ns, offered_ns; /* changed: our text, or the members */
	struct {
		struct crl_text of; /* no text: none is under way */
		uint64_t member, received_bytes, progress_ns;
	} fetch;
	uint64_t seen[CRLS_SEEN_MAX], seen_count; /* hashes of texts that add nothing to ours */
};

/* Keeps all three until crls_detach. Does nothing if the node has no certificate. */
void crls_attach(struct crls *crls, struct weft_node *node, struct weft_worker *worker, struct weft_mesh *mesh);
void crls_detach(struct crls *crls);
/* The service's callbacks. The first returns false for a message of another protocol. */
bool crls_on_message(struct crls *crls, const struct weft_overlay_message *message);
void crls_on_member(struct crls *crls, const struct weft_overlay_member *member);

#endif
