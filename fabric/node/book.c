/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The book as a hash table that workers read without a lock. A page is never unlinked, only left blank for the next peer, and
 * all that a worker wants to know of it is one word. The addresses themselves are for the runner, which takes the lock.
 */
#include "node/book.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

/* A summary is the hash of the name, but for its lowest bits: how many addresses there are, and which are of connections. */
#define COUNT_BITS 3u
#define COUNT_MASK ((1u << COUNT_BITS) - 1)
#define HASH_SHIFT (COUNT_BITS + WEFT__ADDRESSES_MAX)

struct weft__book_page {
	struct weft__book_page *next;
	_Atomic uint64_t summary; /* 0: blank */
	_Atomic bool is_scouted;  /* relaxed: at worst a way is tried once more, or once less */
	struct weft__book_entry entry;
};

static uint64_t hash_of(const char *peer)
{
	return weft_hash_u64(weft_hash_string(peer));
}

static struct weft__book_page *first_page(const struct weft__book *book, uint64_t hash)
{
	/* pairs with the release in blank_page */
	return atomic_load_explicit(&book->chains[hash % WEFT__BOOK_CHAINS], memory_order_acquire);
}

static struct weft__book_page *page_of(const struct weft__book *book, const char *peer)
{
	struct weft__book_page *page = first_page(book, hash_of(peer));

	while (page && strcmp(page->entry.peer, peer) != 0)
		page = page->next;
	return page;
}

static struct weft__book_page *blank_page(struct weft__book *book, uint64_t hash)
{
	struct weft__book_page *page;

	for (page = first_page(book, hash); page; page = page->next)
		if (!page->entry.count)
			return page;
	page = calloc(1, sizeof *page);
	if (!page)
		return NULL;
	page->next = first_page(book, hash);
	/* pairs with the acquire in first_page */
	atomic_store_explicit(&book->chains[hash % WEFT__BOOK_CHAINS], page, memory_order_release);
	return page;
}

static uint64_t summary_of(const struct weft__book_entry *entry)
{
	uint64_t summary = hash_of(entry->peer) >> HASH_SHIFT << HASH_SHIFT | entry->count;

	for (unsigned int i = 0; i < entry->count; i++)
		summary |= (uint64_t)entry->addresses[i].is_connection << (COUNT_BITS + i);
	return entry->count ? summary : 0;
}

static bool have_same_addresses(const struct weft__book_entry *a, const struct weft__book_entry *b)
{
	bool same = a->count == b->count;

	for (unsigned int i = 0; same && i < a->count; i++)
		same = a->addresses[i].rail == b->addresses[i].rail &&
		       strcmp(a->addresses[i].text, b->addresses[i].text) == 0;
	return same;
}

int weft__book_write(struct weft__book *book, const struct weft__book_entry *entry)
{
	struct weft__book_page *page;

	pthread_mutex_lock(&book->lock);
	page = page_of(book, entry->peer);
	if (!page && entry->count)
		page = blank_page(book, hash_of(entry->peer));
	if (page) {
		if (!have_same_addresses(&page->entry, entry))
			atomic_store_explicit(&page->is_scouted, false, memory_order_relaxed);
		page->entry = *entry;
		atomic_store_explicit(&page->summary, summary_of(entry), memory_order_relaxed);
	}
	pthread_mutex_unlock(&book->lock);
	return page || !entry->count ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for the addresses of peers");
}

/* Without the lock: the page, and its summary as it was when it was found. */
static struct weft__book_page *find_by_hash(const struct weft__book *book, const char *peer, uint64_t *summary)
{
	uint64_t hash = hash_of(peer);

	for (struct weft__book_page *page = first_page(book, hash); page; page = page->next) {
		*summary = atomic_load_explicit(&page->summary, memory_order_relaxed);
		if (*summary >> HASH_SHIFT == hash >> HASH_SHIFT)
			return page;
	}
	return NULL;
}

struct weft__ways weft__book_ways(const struct weft__book *book, const char *peer)
{
	uint64_t summary;
	unsigned int low = find_by_hash(book, peer, &summary) ? summary & ((1u << HASH_SHIFT) - 1) : 0;

	return (struct weft__ways){.count = 1 + (low & COUNT_MASK), .connections = low >> COUNT_BITS << 1};
}

bool weft__book_set_scouted(struct weft__book *book, const char *peer, bool is_scouted)
{
	uint64_t summary;
	struct weft__book_page *page = find_by_hash(book, peer, &summary);

	return !page || atomic_exchange_explicit(&page->is_scouted, is_scouted, memory_order_relaxed);
}

bool weft__book_address(struct weft__book *book, const char *peer, unsigned int index, struct weft__address *out)
{
	const struct weft__book_page *page;
	bool found;

	pthread_mutex_lock(&book->lock);
	page = page_of(book, peer);
	found = page && index < page->entry.count;
	if (found)
		*out = page->entry.addresses[index];
	pthread_mutex_unlock(&book->lock);
	return found;
}

void weft__book_init(struct weft__book *book)
{
	*book = (struct weft__book){.lock = PTHREAD_MUTEX_INITIALIZER};
}

void weft__book_fini(struct weft__book *book)
{
	for (unsigned int i = 0; i < WEFT__BOOK_CHAINS; i++)
		for (struct weft__book_page *page = first_page(book, i), *next; page; page = next) {
			next = page->next;
			free(page);
		}
	weft__hosts_fini(&book->hosts);
	pthread_mutex_destroy(&book->lock);
}
