/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which of some new members begins the cluster: backing flows to the lowest id.
 */
#include "cluster/founding.h"

static void back(struct founding *founding, uint64_t id, uint64_t now_ns)
{
	founding->backs = id;
	founding->since_ns = now_ns;
	founding->backer_count = 0;
}

void weft__founding_init(struct founding *founding, uint64_t id, unsigned int wanted, uint64_t now_ns)
{
	founding->id = id;
	founding->wanted = wanted;
	back(founding, id, now_ns);
}

static void count(struct founding *founding, uint64_t id, uint64_t asked_ns)
{
	unsigned int i = 0;

	while (i < founding->backer_count && founding->backers[i].id != id)
		i++;
	if (i == RAFT_MEMBERS_MAX - 1)
		return;
	founding->backers[i] = (struct founding_backer){id, asked_ns};
	founding->backer_count += i == founding->backer_count;
}

void weft__founding_hear(struct founding *founding, uint64_t id, uint64_t backs, uint64_t asked_ns, uint64_t now_ns)
{
	if (id == founding->id)
		return;
	if (founding->backs != founding->id) {
		/* Who has given up has forgotten its backers, so they are free. */
		if (id == founding->backs)
			back(founding, backs == id ? id : founding->id, now_ns);
	} else if (backs == id && id < founding->id) {
		back(founding, id, now_ns);
	} else if (backs == founding->id && asked_ns > founding->since_ns && asked_ns <= now_ns) {
		count(founding, id, asked_ns);
	}
}

bool weft__founding_tick(struct founding *founding, uint64_t now_ns)
{
	if (founding->backs != founding->id && now_ns - founding->since_ns > FOUNDING_BINDS_NS)
		back(founding, founding->id, now_ns);
	for (unsigned int i = founding->backer_count; i-- > 0;)
		if (now_ns - founding->backers[i].asked_ns > FOUNDING_COUNTS_NS)
			founding->backers[i] = founding->backers[--founding->backer_count];
	return founding->wanted && founding->backs == founding->id && founding->backer_count + 1 >= founding->wanted;
}
