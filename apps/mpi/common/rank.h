/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What an MPI rank's node needs on either path: its options, its host, the limit on handshakes, and its counters.
 */
#ifndef WMPI_RANK_H
#define WMPI_RANK_H

#include <weft/node.h>

/* Outlasts a rank that is stopped, or a network that is out, for a minute. */
#define WMPI_TIMEOUT_NS UINT64_C(75000000000)
/* A rank that has finished looks dead if its last packets are dropped, so a loss during MPI_Finalize counts only after this. */
#define WMPI_FINALIZE_GRACE_NS UINT64_C(30000000000)

/* Those in progress with peers on this host. */
struct wmpi_handshakes {
	unsigned int count, limit;
	uint64_t last_change_ns;
};

struct wmpi_counters {
	unsigned int shm_peers, network_peers;
	uint64_t single_copy_bytes, registrations;
};

/* The settings that a spawned process needs, and then NULL. Not those of one process, such as WEFT_LISTEN. */
extern const char *const wmpi_inherited_variables[];

/* Equal for processes that reach each other by shared memory; never 0. */
uint64_t wmpi_host_id(void);
/* By the launcher's variables, so that not every rank repeats a notice. True if it sets none. */
bool wmpi_is_first_rank(void);
/* Whether WEFT_KEY_FILE names the key that `weft mpi-env` creates. */
bool wmpi_uses_default_key(void);
bool wmpi_is_first_on_host(void);
/* Raises the limit on descriptors, sets that on handshakes, and may let the other ranks read this process's memory. */
void wmpi_prepare_process(struct wmpi_handshakes *handshakes, bool uses_single_copy);
/* Sends weft's log to standard error at the level of WEFT_LOG, unless the program has its own sink. */
void wmpi_start_log(void);
/* Fails if the launcher has made each rank a job of its own. */
int wmpi_check_launcher(void);
void wmpi_node_opts_init(struct weft_node_opts *opts);
/* prefix is a driver and a colon. */
bool wmpi_listens_on(const struct weft_node *node, const char *prefix);
bool wmpi_may_start_handshake(const struct wmpi_handshakes *handshakes, uint64_t now_ns);
/* Sets a peer's flag, and counts it. */
void wmpi_set_in_handshake(struct wmpi_handshakes *handshakes, bool *flag, bool in_handshake, uint64_t now_ns);
/* Says why a peer has failed, and what to do. theirs and ours are addresses; theirs is empty if unknown. */
void wmpi_warn_of_failure(const char *peer, const char *theirs, const char *ours, bool was_reached, bool is_remote,
			  int cause);
/* The launcher reports the first exit that it sees, which should be that of a lost local peer. Sleeps once per process. */
void wmpi_wait_for_launcher(void);
void wmpi_print_counters(struct weft_node *node, const char *addresses, const struct wmpi_counters *counters);

#endif
