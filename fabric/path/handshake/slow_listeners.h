/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listeners that have lately been slow. One that answers a request twice, or after its attempt has ended, has queued the
 * retransmissions instead of losing them. Sending more would lengthen that queue, and a new attempt would wait at its end.
 * Thread: runner.
 */
#ifndef PATH_SLOW_LISTENERS_H
#define PATH_SLOW_LISTENERS_H

#include <string.h>
#include <sys/param.h>
#include <weft/net.h>

#define WEFT__SLOW_LISTENERS 8u
#define WEFT__SLOW_DELAY_MAX_NS UINT64_C(4000000000)
#define WEFT__SLOW_LIFETIME_NS UINT64_C(15000000000)

struct weft__slow_listeners {
	struct weft__slow_listener {
		struct weft_net_address address;
		uint64_t delay_ns, until_ns;
	} all[WEFT__SLOW_LISTENERS];
};

/* NULL: it is not known to be slow. */
static inline struct weft__slow_listener *weft__slow_listener_find(struct weft__slow_listeners *slow,
								   const struct weft_net_address *address,
								   uint64_t now_ns)
{
	for (struct weft__slow_listener *each = slow->all; each < slow->all + WEFT__SLOW_LISTENERS; each++)
		if (now_ns < each->until_ns && memcmp(&each->address, address, sizeof *address) == 0)
			return each;
	return NULL;
}

/* A new one replaces the oldest. */
static inline void weft__slow_listener_note(struct weft__slow_listeners *slow, const struct weft_net_address *address,
					    uint64_t delay_ns, uint64_t now_ns)
{
	struct weft__slow_listener *entry = weft__slow_listener_find(slow, address, now_ns);

	if (!entry) {
		entry = slow->all;
		for (unsigned int i = 1; i < WEFT__SLOW_LISTENERS; i++)
			if (slow->all[i].until_ns < entry->until_ns)
				entry = &slow->all[i];
	}
	*entry = (struct weft__slow_listener){*address, MIN(delay_ns, WEFT__SLOW_DELAY_MAX_NS),
					      now_ns + WEFT__SLOW_LIFETIME_NS};
}

#endif
