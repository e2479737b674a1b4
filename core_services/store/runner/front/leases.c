/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits and lists the leases of users. The limit is applied before the log, so that members of all versions agree on the state.
 */
#include "runner/front/front_private.h"
#include "state/lease.h"

#include <stdio.h>
#include <weft/problem.h>

#define USER_LEASES_MAX 8192u
#define RESERVED_LEASES 8192u /* for root and the members' own user */
#define PAGE_LEASES 128u

int weft__front_check_lease_limit(const struct front *front, uint32_t uid, unsigned int pending)
{
	char user[16];

	if (weft__lease_count(front_state(front)) + pending >= LEASES_MAX - RESERVED_LEASES)
		return weft_set_error(WEFT_EQUOTA,
				      "the cluster's last %u leases are reserved: see `weft config leases`",
				      RESERVED_LEASES);
	if (weft__lease_count_of(front_state(front), uid) + pending < USER_LEASES_MAX)
		return 0;
	snprintf(user, sizeof user, "%u", uid);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "user", user, WEFT_PROBLEM_RECENT_NS,
			   "has reached the limit of %u leases: see `weft config leases`", USER_LEASES_MAX);
	return weft_set_error(WEFT_EQUOTA,
			      "user %u may have %u leases: let keys share them, or see `weft config leases`", uid,
			      USER_LEASES_MAX);
}

static Pb__Lease *describe(const struct guest *guest, const struct lease *lease, Pb__Lease *out)
{
	const struct version *first = weft__store_next_owned(front_store(guest->front), lease->id, KEY_EMPTY);
	uint64_t now_ns = weft_worker_now(guest->front->worker);

	pb__lease__init(out);
	out->id = lease->id;
	out->ttl_ns = lease->ttl_ns;
	out->left_ns = lease->deadline_ns > now_ns ? lease->deadline_ns - now_ns : 0;
	out->uid = *lease->member ? lease->uid : UINT32_MAX;
	out->member = (char *)lease->member;
	if (first && weft__guest_sees(guest, version_key(first)))
		out->key = (char *)version_key(first).data + 1;
	return out;
}

int weft__guest_list_leases(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	const Pb__Leases *query = pb__leases__unpack(weft__scratch_reset(&guest->front->scratch), frame->len_bytes,
						     body);
	bool sees_all = weft__guest_may(guest, FRAME_LEASES);
	Pb__Lease leases[PAGE_LEASES], *pointers[PAGE_LEASES];
	Pb__Leases page = PB__LEASES__INIT;

	if (!query)
		return -WEFT_EPROTO;
	page.leases = pointers;
	page.after = query->after;
	for (unsigned int i = 0; i < PAGE_LEASES; i++) {
		const struct lease *lease = weft__lease_next(front_state(guest->front), page.after);

		page.after = lease ? lease->id : 0;
		if (!lease)
			break;
		if (sees_all || lease->uid == guest->who.uid)
			pointers[page.n_leases++] = describe(guest, lease, &leases[i]);
	}
	weft__frames_put_message(&guest->outbox, (struct frame){.kind = FRAME_ANSWER, .number = frame->number},
				 &page.base);
	return 0;
}
