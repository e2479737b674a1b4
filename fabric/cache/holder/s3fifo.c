/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The queues and the ghost table of S3-FIFO.
 */
#include "holder/s3fifo.h"

#include <stdlib.h>

#define HITS_MAX 3
#define SMALL_FRACTION 10

struct s3fifo_ghost {
	uint64_t key;
	uint64_t eviction; /* its number, from 1 */
};

void weft__s3fifo_init(struct s3fifo *fifo)
{
	*fifo = (struct s3fifo){0};
	weft_list_init(&fifo->small.entries);
	weft_list_init(&fifo->main.entries);
}

void weft__s3fifo_fini(struct s3fifo *fifo)
{
	free(fifo->ghosts);
}

static void push(struct s3fifo *fifo, struct s3fifo_entry *entry, bool to_main)
{
	struct s3fifo_queue *queue = to_main ? &fifo->main : &fifo->small;

	entry->in_main = to_main;
	weft_list_push_back(&queue->entries, &entry->link);
	queue->count++;
	queue->bytes += entry->size_bytes;
}

static void pull(struct s3fifo *fifo, struct s3fifo_entry *entry)
{
	struct s3fifo_queue *queue = entry->in_main ? &fifo->main : &fifo->small;

	weft_list_remove(&entry->link);
	queue->count--;
	queue->bytes -= entry->size_bytes;
}

/* A ghost expires after as many evictions as there are entries, as if it were in a queue of that length. */
static bool is_ghost(const struct s3fifo *fifo, uint64_t key)
{
	const struct s3fifo_ghost *ghost = fifo->ghosts ? &fifo->ghosts[key % fifo->ghost_count] : NULL;

	return ghost && ghost->eviction && ghost->key == key &&
	       fifo->evictions - ghost->eviction <= fifo->small.count + fifo->main.count;
}

static void add_ghost(struct s3fifo *fifo, uint64_t key)
{
	uint64_t wanted = 2 * (fifo->small.count + fifo->main.count + 1);

	if (fifo->ghost_count < wanted) { /* forgets the old ghosts, which only costs some hits */
		free(fifo->ghosts);
		fifo->ghosts = calloc(2 * wanted, sizeof *fifo->ghosts);
		fifo->ghost_count = fifo->ghosts ? 2 * wanted : 0;
	}
	if (fifo->ghosts)
		fifo->ghosts[key % fifo->ghost_count] = (struct s3fifo_ghost){key, ++fifo->evictions};
}

void weft__s3fifo_insert(struct s3fifo *fifo, struct s3fifo_entry *entry)
{
	entry->hits = 0;
	push(fifo, entry, is_ghost(fifo, entry->key));
}

void weft__s3fifo_hit(struct s3fifo_entry *entry)
{
	entry->hits += entry->hits < HITS_MAX;
}

struct s3fifo_entry *weft__s3fifo_victim(struct s3fifo *fifo, struct s3fifo_scan *scan,
					 bool (*eligible)(struct s3fifo_entry *entry, void *user), void *user)
{
	for (;;) {
		bool has_small = scan->skipped_small < fifo->small.count,
		     has_main = scan->skipped_main < fifo->main.count;
		bool from_small = has_small &&
				  (!has_main || fifo->small.bytes * (SMALL_FRACTION - 1) >= fifo->main.bytes);
		struct s3fifo_entry *entry;

		if (!has_small && !has_main)
			return NULL;
		entry = WEFT_CONTAINER_OF((from_small ? &fifo->small : &fifo->main)->entries.next, struct s3fifo_entry,
					  link);
		if (!entry->hits && eligible(entry, user))
			return entry;
		pull(fifo, entry);
		push(fifo, entry, !from_small || entry->hits);
		if (entry->hits) {
			entry->hits = from_small ? 0 : entry->hits - 1;
			scan->skipped_main = 0;
		} else if (from_small) {
			scan->skipped_small++;
		} else {
			scan->skipped_main++;
		}
	}
}

void weft__s3fifo_remove(struct s3fifo *fifo, struct s3fifo_entry *entry, bool evicted)
{
	pull(fifo, entry);
	if (evicted && !entry->in_main)
		add_ghost(fifo, entry->key);
}
