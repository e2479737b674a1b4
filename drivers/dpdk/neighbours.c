/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The neighbour table. Requests for an unknown host back off. A known host is probed from time to time, and its old MAC
 * address is used meanwhile.
 *
 * An entry belongs to its host while it has users. One without users goes to the thread that first sets CHANGES, and others
 * skip it meanwhile. Two threads that add a host at once may make two entries; both are updated.
 */
#include "dpdk/neighbours.h"

#include <string.h>

#define MS UINT64_C(1000000)
#define WAIT_FIRST_NS (10 * MS)
#define WAIT_MAX_NS (1000 * MS)
#define FRESH_NS (15000 * MS) /* a neighbour that was heard this recently is not probed */
#define STALE_NS (20000 * MS) /* unicast probes went unanswered, so requests are broadcast */
#define KNOWN (UINT64_C(1) << 48)

#define CHANGES (UINT32_C(1) << 31) /* in users: the entry is being given to another host */

struct host_words {
	uint64_t at[3];
};

static struct host_words words_of(const struct frame_host *host)
{
	struct host_words words = {{0}};

	_Static_assert(sizeof *host <= sizeof words, "a host fits");
	memcpy(&words, host, sizeof *host);
	return words;
}

static bool is_host(const struct neighbour *neighbour, const struct host_words *host)
{
	for (unsigned int i = 0; i < 3; i++)
		if (atomic_load_explicit(&neighbour->host[i], memory_order_relaxed) != host->at[i])
			return false;
	return true;
}

void weft__neighbour_put(struct neighbour *neighbour)
{
	/* release: pairs with the acquire of assign_entry, so that nobody reads what it writes. */
	atomic_fetch_sub_explicit(&neighbour->users, 1, memory_order_release);
}

/* One user more, if the entry is this host's. */
static bool hold(struct neighbour *neighbour, const struct host_words *host)
{
	uint32_t users = atomic_load_explicit(&neighbour->users, memory_order_relaxed);

	/* acquire: pairs with the release of assign_entry, which wrote the host. */
	do {
		if ((users & CHANGES) || !is_host(neighbour, host))
			return false;
	} while (!atomic_compare_exchange_weak_explicit(&neighbour->users, &users, users + 1, memory_order_acquire,
							memory_order_relaxed));
	/* It may have become another's since it was compared, but no longer does. */
	if (is_host(neighbour, host))
		return true;
	weft__neighbour_put(neighbour);
	return false;
}

static unsigned int count_of(const struct neighbours *all)
{
	return atomic_load_explicit(&all->count, memory_order_relaxed);
}

static struct neighbour *find(struct neighbours *all, const struct host_words *host)
{
	for (unsigned int i = 0, count = count_of(all); i < count; i++)
		if (hold(&all->entries[i], host))
			return &all->entries[i];
	return NULL;
}

/* An unused entry, or the least recently heard one without users; NULL: there is none. */
static struct neighbour *find_free_entry(struct neighbours *all)
{
	struct neighbour *oldest = NULL;
	unsigned int count = count_of(all);
	uint64_t oldest_ns = UINT64_MAX;

	while (count < NEIGHBOURS_MAX)
		if (atomic_compare_exchange_weak_explicit(&all->count, &count, count + 1, memory_order_relaxed,
							  memory_order_relaxed))
			return &all->entries[count];
	for (unsigned int i = 0; i < NEIGHBOURS_MAX; i++) {
		struct neighbour *at = &all->entries[i];
		uint64_t heard_ns = atomic_load_explicit(&at->heard_ns, memory_order_relaxed);

		if (!atomic_load_explicit(&at->users, memory_order_relaxed) && heard_ns < oldest_ns) {
			oldest = at;
			oldest_ns = heard_ns;
		}
	}
	return oldest;
}

/* False: somebody was quicker, or holds it. */
static bool assign_entry(struct neighbour *entry, const struct host_words *host)
{
	uint32_t nobody = 0;

	/* acquire: pairs with the release of weft__neighbour_put. */
	if (!atomic_compare_exchange_strong_explicit(&entry->users, &nobody, CHANGES, memory_order_acquire,
						     memory_order_relaxed))
		return false;
	for (unsigned int i = 0; i < 3; i++)
		atomic_store_explicit(&entry->host[i], host->at[i], memory_order_relaxed);
	atomic_store_explicit(&entry->mac, 0, memory_order_relaxed);
	atomic_store_explicit(&entry->heard_ns, 0, memory_order_relaxed);
	atomic_store_explicit(&entry->next_ask_ns, 0, memory_order_relaxed);
	atomic_store_explicit(&entry->wait_ns, 0, memory_order_relaxed);
	/* release: pairs with the acquire of hold. */
	atomic_store_explicit(&entry->users, 1, memory_order_release);
	return true;
}

static struct neighbour *add(struct neighbours *all, const struct host_words *host)
{
	struct neighbour *entry;

	/* Each time round, somebody else has got one. */
	do {
		entry = find_free_entry(all);
	} while (entry && !assign_entry(entry, host));
	return entry;
}

struct neighbour *weft__neighbour_get(struct neighbours *all, const struct frame_host *host)
{
	struct host_words words = words_of(host);
	struct neighbour *found = find(all, &words);

	return found ? found : add(all, &words);
}

void weft__neighbour_host(const struct neighbour *neighbour, struct frame_host *out)
{
	struct host_words words;

	for (unsigned int i = 0; i < 3; i++)
		words.at[i] = atomic_load_explicit(&neighbour->host[i], memory_order_relaxed);
	memcpy(out, &words, sizeof *out);
}

static void note(struct neighbour *neighbour, uint64_t mac, uint64_t now_ns)
{
	atomic_store_explicit(&neighbour->mac, mac, memory_order_relaxed);
	atomic_store_explicit(&neighbour->heard_ns, now_ns, memory_order_relaxed);
	atomic_store_explicit(&neighbour->wait_ns, 0, memory_order_relaxed);
	weft__neighbour_put(neighbour);
}

bool weft__neighbours_hear(struct neighbours *all, const struct frame_end *peer, bool asked, uint64_t now_ns)
{
	struct host_words words = words_of(&peer->host);
	struct neighbour *added;
	uint64_t word = KNOWN;
	bool found = false;

	for (unsigned int i = 0; i < FRAME_MAC_BYTES; i++)
		word |= (uint64_t)peer->mac[i] << 8 * i;
	for (unsigned int i = 0, count = count_of(all); i < count; i++) {
		if (!hold(&all->entries[i], &words))
			continue;
		note(&all->entries[i], word, now_ns);
		found = true;
	}
	added = !found && asked ? add(all, &words) : NULL;
	if (added)
		note(added, word, now_ns);
	return found || added;
}

bool weft__neighbour_mac(struct neighbour *neighbour, uint8_t *mac)
{
	uint64_t word = atomic_load_explicit(&neighbour->mac, memory_order_relaxed);

	for (unsigned int i = 0; i < FRAME_MAC_BYTES; i++)
		mac[i] = (uint8_t)(word >> 8 * i);
	return word != 0;
}

void weft__neighbour_expire(struct neighbour *neighbour)
{
	atomic_store_explicit(&neighbour->heard_ns, 0, memory_order_relaxed);
}

enum neighbour_ask weft__neighbour_ask(struct neighbour *neighbour, uint64_t now_ns)
{
	uint64_t next_ns = atomic_load_explicit(&neighbour->next_ask_ns, memory_order_relaxed);
	uint64_t heard_ns = atomic_load_explicit(&neighbour->heard_ns, memory_order_relaxed);
	bool known = atomic_load_explicit(&neighbour->mac, memory_order_relaxed) != 0;
	uint64_t wait_ns;

	if (now_ns < next_ns || (known && heard_ns && now_ns < heard_ns + FRESH_NS))
		return ASK_NOBODY;
	wait_ns = known ? WAIT_MAX_NS : atomic_load_explicit(&neighbour->wait_ns, memory_order_relaxed) * 2;
	if (wait_ns < WAIT_FIRST_NS)
		wait_ns = WAIT_FIRST_NS;
	if (wait_ns > WAIT_MAX_NS)
		wait_ns = WAIT_MAX_NS;
	if (!atomic_compare_exchange_strong_explicit(&neighbour->next_ask_ns, &next_ns, now_ns + wait_ns,
						     memory_order_relaxed, memory_order_relaxed))
		return ASK_NOBODY;
	atomic_store_explicit(&neighbour->wait_ns, wait_ns, memory_order_relaxed);
	return known && heard_ns && now_ns < heard_ns + STALE_NS ? ASK_HIM : ASK_ALL;
}
