/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two nodes that reach each other over shared memory, which is cut as the test wants it, and over udp. Near has connected;
 * it sends numbered messages of many lengths, and far checks that they come once and in order.
 */
#ifndef MOVING_H
#define MOVING_H

#include "patience.h"

#include <weft/weft.h>

#define MOVING_MAX_BYTES 200000

struct moving {
	/* before moving_open: none of these has to be set */
	const char *near_faults, *far_faults;
	bool no_other_way;       /* near does not know far's address */
	const char *far_address; /* or takes this for it */
	bool has_faulty_address; /* near first tries far's address through the fault driver */
	struct weft_node_opts opts;
	struct weft_channel_opts channel_opts;

	struct weft_node *near_node, *far_node;
	struct weft_worker *near_worker, *far_worker;
	struct weft_channel *near_channel, *far_channel;
	struct weft_sender *sender;      /* near's, after moving_connect */
	unsigned int on_udp, on_first;   /* how often a link went on there; the first way is one with faults */
	unsigned int broken;             /* and how often one of them noticed that its path had broken */
	unsigned int reached, unreached; /* the way after a break, tried before there is one */
	unsigned int silent;             /* failbacks that were not made, as the better path carried no data */
	unsigned int lost, refused;
	uint32_t arrived, wrong; /* by moving_on_message, whose user is this */
};

void moving_init(struct moving *moving);
void moving_open(struct moving *moving);
/* Counts how often links break and go on: for a test that opens the nodes by itself. */
void moving_watch(struct moving *moving);
/* Far once more, under its name and at its address, after its node was closed. */
void moving_open_far_again(struct moving *moving);
void moving_connect(struct moving *moving);
void moving_close(struct moving *moving);
/* Closes near while far goes on, in a thread. */
void moving_close_near(struct moving *moving);
/* As moving_close, where near waits in vain for an answer to its farewell; here it gets one. */
void moving_close_quickly(struct moving *moving);
void moving_turn(struct moving *moving);

size_t moving_length_of(uint32_t number);
void moving_fill(unsigned char *to, uint32_t number);
void moving_on_message(struct weft_rx *rx, void *user);
/* Sends one: by copy, or as a loan; false: not now. */
bool moving_send_one(struct moving *moving, uint32_t number);
/* Opens both, with faults on near's shared memory, and connects them: far checks what comes. */
void moving_begin(struct moving *moving, const char *near_faults);
/* Sends so many, from number on, while both take turns. */
void moving_send_more(struct moving *moving, uint32_t number, uint32_t count);
/* Waits until so many have arrived altogether, as they should. */
void moving_expect(struct moving *moving, uint32_t count);
/* Connects, sends so many to far, and checks that they came as they should. */
void moving_send_all(struct moving *moving, uint32_t count);

#define MOVING_UNTIL(moving, condition) PATIENCE_UNTIL(moving_turn(moving), condition)

#endif
