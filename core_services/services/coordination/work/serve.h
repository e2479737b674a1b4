/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The serving side of a handle.
 */
#ifndef WORK_SERVE_H
#define WORK_SERVE_H

#include "coordination/work/queue.h"

/* One attempt. A durable task keeps its slot from the claim until the store has its result. */
struct task_slot {
	struct weft_task task; /* what the application is given */
	struct weft_list link; /* unused, or its result has to be written again */
	struct task_server *server;
	bool is_running, has_failed;
	struct weft_call *call; /* of a fast task */
	struct task_copy copy;  /* of a durable one */
	uint64_t revision;      /* of its record: any later claim changes it */
	char error[WEFT_TASK_TEXT_MAX + 1];
};

#define OLD_SUBMITTERS_MAX 32 /* that are remembered */

struct old_submitter {
	uint64_t incarnation;
	uint64_t since_ns; /* when its voucher was last seen, or else its first task */
	bool is_vouched;
};

/* Submitters poll for a slot, but one that has just got a reply always asks first. So a slot is reserved for one that keeps failing. */
struct slot_reservation {
	uint64_t incarnation; /* of the submitter; 0: none */
	uint64_t first_refused_ns, last_refused_ns;
	uint64_t previous_incarnation, previous_ns; /* who had it last, and until when */
};

struct task_server {
	struct weft_task_queue *queue;
	struct weft_task_serve_opts opts;
	char capabilities[WEFT_TASK_TEXT_MAX + 1];
	struct weft_list unused, unrecorded;
	unsigned int busy;
	bool is_accepting, is_granting;
	bool has_claimed_last; /* a durable task has taken the latest slot */
	struct slot_reservation reservation;
	uint64_t lease; /* of all its claims; 0: none */
	struct weft_config_keeper *keeper;
	struct weft_timer timer;
	struct weft_sampler sampler;
	uint64_t paused_until_ns;
	int store_status; /* the last that was logged */
	struct {
		struct weft_timer timer;
		uint64_t used_revision, first_use_ns;
		bool is_needed, is_writing;
	} token;
	struct old_submitter old_submitters[OLD_SUBMITTERS_MAX];
	uint8_t request[TASK_RECORD_MAX];
	struct task_slot slots[];
};

static inline bool task_has_input(const struct task_server *server, const struct weft_task *task)
{
	return server->opts.has_input && server->opts.has_input(task->input, server->opts.user);
}

/* serve.c */
struct task_slot *weft__task_slot_take(struct task_server *server);
void weft__task_slot_free(struct task_slot *slot);
void weft__task_slot_run(struct task_slot *slot, const struct weft_task *task);
/* Until when the last free slot is kept for the submitter that has the reservation; 0: it is not. */
uint64_t weft__task_reserved_until_ns(const struct task_server *server);
/* access.c */
/* Whether the sender of a fast task may submit it. Returns as weft_control_authorize, or TASK_NEEDS_TOKEN. */
int weft__task_authorize_sender(struct task_server *server, const struct weft_rx *rx, const struct task_record *record);
/* Creates and rotates the queue's token, if the rules call for one. */
void weft__task_maintain_token(struct weft_timer *timer, void *server);
/* claim.c */
/* Logs that the store has refused a call, and pauses the claims. */
void weft__task_back_off(struct task_server *server, int status);
void weft__task_claim_next(struct weft_timer *timer, void *server);
void weft__task_record_result(struct task_slot *slot);
int weft__task_keep_lease(struct task_server *server, uint64_t lease);

#endif
