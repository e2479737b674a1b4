/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the overlay's topology, one step per round (docs/observe/adaptive.md). It leaves HyParView while another topology
 * suits the broadcast traffic, and returns when that ends or the switch has made things worse.
 */
#ifndef WEFT_ADAPTIVE_TOPOLOGY_H
#define WEFT_ADAPTIVE_TOPOLOGY_H

#include <stddef.h>
#include <weft_internal/adaptive/policy.h>

#define TOPOLOGY_DEFAULT "hyparview"
#define TOPOLOGY_MEMBERS_MIN 8 /* in a smaller cluster, HyParView is almost a mesh */
#define TOPOLOGY_MEMBERS_MAX 256
#define TOPOLOGY_BROADCASTS_MIN 5 /* per second; with fewer, it stays with HyParView */
#define TOPOLOGY_SERVERS 3
#define TOPOLOGY_NAME_MAX 64
#define TOPOLOGY_TEXT_BYTES (sizeof "client-server:" + (size_t)TOPOLOGY_SERVERS * (TOPOLOGY_NAME_MAX + 1))
#define TOPOLOGY_WINDOW 6 /* rounds that confirm a finding, let a switch settle, or measure it */
#define TOPOLOGY_BACKOFF_ROUNDS 360

struct topology_reply {
	char name[TOPOLOGY_NAME_MAX + 1];
	double received_per_s; /* broadcasts of other members */
};

/* One round's probe. Without replies, there was none. */
struct topology_sample {
	unsigned int member_count, reply_count;
	double latency_s; /* the mean time from the broadcast to a reply */
	struct topology_reply replies[TOPOLOGY_MEMBERS_MAX];
};

struct topology_window {
	unsigned int count;
	double latency_s[TOPOLOGY_WINDOW], reply_share[TOPOLOGY_WINDOW];
};

struct topology_chooser {
	struct policy_guard guard;
	char current[TOPOLOGY_TEXT_BYTES], target[TOPOLOGY_TEXT_BYTES];
	unsigned int streak; /* rounds in a row that have called for the same kind of change */
	bool wants_mesh;
	unsigned int trial_rounds, backoff_rounds; /* that are left */
	struct topology_window recent, before;
	bool is_advice_open;
	enum policy_outcome advice_outcome;
};

void weft__topology_chooser_init(struct topology_chooser *chooser, uint64_t round_ns);
/*
 * current is the topology in force; if is_pinned, the operator has set it, and it stays. True: there is a decision to report.
 * *switch_to is then NULL or a topology that the caller must set, borrowed until the next step.
 */
bool weft__topology_chooser_step(struct topology_chooser *chooser, const struct policy_context *context,
				 const char *current, bool is_pinned, const struct topology_sample *sample,
				 struct policy_decision *decision, const char **switch_to);

#endif
