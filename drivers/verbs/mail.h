/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the runner and a worker tell each other. A letter lies in what it is about and says several things at once, as bits;
 * so there is always room for it, and nobody waits. A message in the reader's mailbox wakes it; if that is full the reader
 * is awake, and looks into its box in each turn.
 */
#ifndef VERBS_MAIL_H
#define VERBS_MAIL_H

#include <pthread.h>
#include <stdatomic.h>
#include <weft/worker.h>

struct verbs_letter {
	struct weft_list link; /* of the box, until it is read */
	unsigned int what;     /* bits, with the lock */
	void (*read)(struct verbs_letter *letter, unsigned int what);
};

struct verbs_box {
	pthread_mutex_t lock;
	struct weft_list letters;
	struct weft_worker *reader;
	_Atomic bool any;
	_Atomic bool silent; /* the reader does not run: only looks into the box bring letters */
};

void weft__verbs_box_open(struct verbs_box *box, struct weft_worker *reader);
void weft__verbs_box_close(struct verbs_box *box);
void weft__verbs_letter_init(struct verbs_letter *letter, void (*read)(struct verbs_letter *letter, unsigned int what));
/* Tells the box's reader these too. Thread: any. */
void weft__verbs_post(struct verbs_box *box, struct verbs_letter *letter, unsigned int what);
/* Takes a letter back; returns what of it was not read. Thread: the reader, or any while it does not run. */
unsigned int weft__verbs_unpost(struct verbs_box *box, struct verbs_letter *letter);
/* Reads what is there. Thread: the reader. */
void weft__verbs_box_read_all(struct verbs_box *box);

static inline void weft__verbs_box_read(struct verbs_box *box)
{
	/* The lock orders what is in letters; a flag that is seen late is seen in the next turn. */
	if (WEFT_UNLIKELY(atomic_load_explicit(&box->any, memory_order_relaxed)))
		weft__verbs_box_read_all(box);
}

#endif
