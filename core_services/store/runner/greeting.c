/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Greetings (wire/peer.proto): how members learn of each other, of a cluster and of its leader, and how those that do not
 * belong together find that out.
 */
#include "runner/runner.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/config.h>
#include <weft/problem.h>
#include <weft_internal/roster_keys.h>
#include <weft_internal/upgrade.h>

#define CONTACTS_MAX 16
#define NEWCOMER_CONTACTS 3
#define HOLD_NS (3000 * RUNNER_MS)

struct contacts {
	Pb__Contact all[CONTACTS_MAX], *each[CONTACTS_MAX];
	size_t count;
};

const char *weft__greeting_misfit(const struct replica *replica, const Pb__PeerMessage *message)
{
	uint64_t group = replica->raft_opts.group ?: replica->opts.group;

	if (message->version < RUNNER_VERSION_LEAST || message->version_least > RUNNER_VERSION)
		return "runs a version of weft that is incompatible with this one: upgrade the older";
	if (strcmp(message->cluster, replica->opts.cluster) != 0)
		return "is of a cluster with another name: check the cluster's name and the seeds";
	if (message->group && group && message->group != group)
		return "belongs to another cluster with the same name, and clusters never merge: check the seeds, or run `weft repair` on the member to move";
	return NULL;
}

enum refusal weft__greeting_refusal(const Pb__Greeting *greeting)
{
	if (greeting->refusal)
		return (enum refusal)greeting->refusal;
	if (strcmp(greeting->hindrance, RUNNER_REMOVED) == 0)
		return REFUSAL_REMOVED;
	return strcmp(greeting->hindrance, RUNNER_CLONE) == 0 ? REFUSAL_CLONE : REFUSAL_NONE;
}

static void add_contact(struct contacts *contacts, struct peer *peer)
{
	Pb__Contact *contact = &contacts->all[contacts->count];

	if (contacts->count == CONTACTS_MAX || !peer->outlets[PEER_TALK].ready)
		return;
	pb__contact__init(contact);
	contact->name = peer->name;
	contact->address = peer->address;
	contacts->each[contacts->count++] = contact;
}

/* A mirror has no link to the leader, but knows where it is. */
static void add_leader_of_mirror(const struct replica *replica, struct contacts *contacts)
{
	const struct raft_member *leader = weft__raft_membership_find(weft__replica_membership(replica),
								      replica->status.leader);

	if (!leader)
		return;
	pb__contact__init(contacts->all);
	contacts->all->name = (char *)leader->name;
	contacts->all->address = (char *)leader->address;
	contacts->each[contacts->count++] = contacts->all;
}

/*
 * The leader is all that anybody needs. Without one: whom we back, and the other members and founders that we hear. Mere newcomers
 * are left out, or they would all connect to each other.
 */
static void list_contacts(const struct replica *replica, struct contacts *contacts)
{
	uint64_t first = replica->raft ? replica->status.leader : replica->joining.founding.backs;

	contacts->count = 0;
	if (replica->mirroring.is_mirror) {
		add_leader_of_mirror(replica, contacts);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (first && (PEER_OF(at)->id == first || PEER_OF(at)->said.id == first))
			add_contact(contacts, PEER_OF(at));
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (!replica->status.leader &&
		    (PEER_OF(at)->id || PEER_OF(at)->is_founder || PEER_OF(at)->was_admitted))
			add_contact(contacts, PEER_OF(at));
}

/* One that was removed stays out, unless it has left to be a mirror. */
static unsigned int own_mirror_threshold(const struct replica *replica)
{
	if (replica->opts.role == WEFT_MEMBER_MIRROR)
		return 1;
	return replica->opts.role == WEFT_MEMBER_AUTO && !replica->joining.was_admitted ? replica->opts.mirror_threshold
											: 0;
}

static void describe_self(const struct replica *replica, Pb__Greeting *greeting)
{
	greeting->id = replica->self.id;
	greeting->address = (char *)replica->self.address;
	greeting->flags = replica->self.flags;
	greeting->format = FORMAT_CURRENT;
	greeting->priority = replica->self.priority;
	greeting->was_admitted = replica->joining.was_admitted;
	greeting->mirror_threshold = own_mirror_threshold(replica);
	greeting->peer_count = replica->peers.count;
	if (replica->raft) /* a mirror has few peers, however large its cluster is */
		greeting->peer_count = MAX(greeting->peer_count, weft__replica_membership(replica)->count);
}

static void greet(struct replica *replica, struct peer *peer, const Pb__Greeting *asked,
		  const struct namesake *namesake)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting greeting = PB__GREETING__INIT;
	struct contacts contacts;

	list_contacts(replica, &contacts);
	describe_self(replica, &greeting);
	greeting.backs = replica->opts.founders ? replica->joining.founding.backs : 0;
	greeting.sent_ns = asked ? asked->sent_ns : weft_worker_renew_now(replica->worker);
	greeting.is_answer = asked != NULL;
	/* Nobody is drawn into a group that has lost its majority, and could never admit it. */
	greeting.welcome = replica->status.leader ||
			   (replica->raft && weft__raft_membership_find(weft__raft_membership(replica->raft),
									asked ? asked->id : peer->said.id));
	if (asked)
		greeting.is_duplicate = namesake && namesake->is_duplicate;
	else
		greeting.is_duplicate = replica->joining.is_duplicate && !replica->joining.was_admitted;
	if (peer->refusal == REFUSAL_REMOVED &&
	    weft__raft_membership_find(weft__raft_membership(replica->raft), peer->said.id)) {
		peer->hindrance = NULL; /* it has been added again */
		peer->refusal = REFUSAL_NONE;
	}
	if (!namesake && peer->hindrance && weft__replica_leads(replica)) {
		greeting.hindrance = (char *)peer->hindrance;
		greeting.refusal = peer->refusal;
	}
	greeting.contacts = contacts.each;
	greeting.n_contacts = contacts.count;
	message.greeting = &greeting;
	weft__post_talk(replica, namesake ? NULL : peer, &message);
}

void weft__greet(struct replica *replica, struct peer *peer)
{
	greet(replica, peer, NULL, NULL);
}

static bool is_listed_elsewhere(struct replica *replica, const char *name, const char *address)
{
	char listed[RAFT_ADDRESS_MAX + 1];

	return weft__roster_address(replica, name, listed) && strcmp(listed, address) != 0;
}

/* Any current member can tell a newcomer to be a mirror. It only replies, and keeps no peer: a seed may hear thousands. */
static bool admit_as_mirror(struct replica *replica, const char *name, const Pb__Greeting *asked, bool has_joined)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting greeting = PB__GREETING__INIT;

	if (asked->is_answer || !replica->raft || strcmp(name, replica->self.name) == 0 ||
	    !weft__roles_is_mirror(weft__replica_membership(replica), name, asked->mirror_threshold))
		return false;
	if (!weft__replica_is_current(replica)) /* in an outage all mirrors ask, and there is nothing to tell them */
		return has_joined;
	if (weft__gap_delays(replica, name, (uint16_t)asked->flags))
		return false;
	greeting.membership.data = weft__scratch_take(&replica->scratch, RAFT_MEMBERSHIP_MAX_BYTES);
	if (!greeting.membership.data)
		return false;
	greeting.membership.len = weft__raft_membership_encode(weft__replica_membership(replica),
							       greeting.membership.data);
	describe_self(replica, &greeting);
	greeting.is_answer = greeting.welcome = true;
	/* A parent takes only one child of a name, so the mirror may never get to read the roster itself. */
	greeting.is_duplicate = is_listed_elsewhere(replica, name, asked->address);
	message.greeting = &greeting;
	weft__post_talk(replica, NULL, &message);
	return true;
}

static bool is_printable(const char *text, size_t max_bytes)
{
	size_t len = 0;

	while (text[len] >= ' ' && text[len] <= '~')
		len++;
	return !text[len] && len <= max_bytes;
}

static bool is_sound(const Pb__Greeting *greeting)
{
	for (size_t i = 0; i < greeting->n_contacts; i++)
		if (!is_printable(greeting->contacts[i]->address, RAFT_ADDRESS_MAX))
			return false;
	return greeting->id && greeting->priority <= UINT8_MAX && greeting->n_contacts <= CONTACTS_MAX &&
	       is_printable(greeting->address, RAFT_ADDRESS_MAX) && is_printable(greeting->hindrance, 200);
}

/* It is told who we are, and no more, so that its log can say the same. */
static void turn_away(struct replica *replica, struct peer *peer, const Pb__Greeting *asked, const char *misfit)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting greeting = PB__GREETING__INIT;

	replica->refused++;
	if (asked->is_answer) /* a seed is wrong, or we are: a second cluster would mend neither */
		replica->joining.hold_ns = peer->greeted_ns + HOLD_NS;
	if (asked->is_answer && !replica->current)
		weft__joining_hindered(replica, "%s %s", peer->name, misfit);
	else if (peer->misfit != misfit)
		weft_log(WEFT_LOG_WARN, "member", "%s refuses %s, which %s", replica->self.name, peer->name, misfit);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "peer", peer->name, WEFT_PROBLEM_RECENT_NS, "%s", misfit);
	peer->misfit = misfit;
	greeting.is_answer = true;
	message.greeting = &greeting;
	if (!asked->is_answer)
		weft__post_talk(replica, peer, &message);
}

/* Raft's few members need each other. A crowd of mirrors and newcomers that connected to them all would keep them from electing. */
static size_t contacts_wanted(const struct replica *replica, const Pb__Greeting *greeting)
{
	if (replica->current)
		return 0;
	if (replica->mirroring.is_mirror)
		return greeting->is_answer ? 1 : 0; /* a root of 0.3.0 without a leader greets its children */
	if (replica->status.term > 1)
		return NEWCOMER_CONTACTS; /* it also tries the voters and seeds */
	return replica->opts.founders || replica->joining.was_admitted ? CONTACTS_MAX : NEWCOMER_CONTACTS;
}

static void note(struct replica *replica, struct peer *peer, const Pb__Greeting *greeting)
{
	peer->said = (struct raft_member){.id = greeting->id,
					  .priority = (uint8_t)greeting->priority,
					  .flags = (uint16_t)(greeting->flags &
							      (ROLE_ASKED_MASK | ROLE_DISKLESS | ROLE_LEVEL_1_MASK))};
	strcpy(peer->said.name, peer->name);
	strcpy(peer->said.address, greeting->address);
	peer->was_admitted = greeting->was_admitted;
	peer->format = greeting->format;
	peer->is_founder = greeting->backs != 0;
	peer->mirror_threshold = greeting->mirror_threshold;
	weft__peer_locate(peer, greeting->address);
	for (size_t i = 0; i < MIN(greeting->n_contacts, contacts_wanted(replica, greeting)); i++) {
		struct peer *contact = weft__peers_want(&replica->peers, greeting->contacts[i]->name, false);

		if (contact)
			weft__peer_hearsay(contact, greeting->contacts[i]->address);
	}
}

/* Of a member that belongs to no group yet. */
static void hear_as_new(struct replica *replica, struct peer *peer, const Pb__PeerMessage *message, uint64_t now_ns)
{
	const Pb__Greeting *greeting = message->greeting;
	struct founding *founding = &replica->joining.founding;
	uint64_t backed = founding->backs;
	unsigned int backers = founding->backer_count;

	if (message->group) {
		replica->joining.hold_ns = now_ns + HOLD_NS;
		if (greeting->welcome)
			weft__replica_enter(replica, message->group, NULL);
		else if (greeting->was_admitted)
			weft__joining_hindered(
				replica,
				"the cluster of %s has no leader: bring back a majority of its voters, or run `weft repair`",
				peer->name);
		return;
	}
	if (!replica->opts.founders || !greeting->backs)
		return;
	if ((greeting->flags ^ replica->self.flags) & ROLE_DISKLESS) {
		weft__joining_hindered(replica,
				       "only one of it and %s has a data directory: give all founders one, or none",
				       peer->name);
		return;
	}
	weft__founding_hear(founding, greeting->id, greeting->backs, greeting->is_answer ? greeting->sent_ns : 0,
			    now_ns);
	if (founding->backs != backed || founding->backer_count != backers)
		weft__joining_hurry(replica);
	else if (!greeting->is_answer && greeting->backs == founding->id && backed == founding->id)
		weft__greet(replica, peer); /* only an answer counts */
}

/* A mirror that has moved is listed elsewhere too, so it first gets its time to find a parent. */
static void hear_of_duplicate(struct replica *replica)
{
	if (replica->current || (replica->mirroring.is_mirror && weft__mirroring_is_settled(replica)))
		return;
	replica->joining.is_duplicate = true;
	if (replica->mirroring.is_mirror)
		weft__joining_hindered(replica, ROSTER_NAME_IS_TAKEN);
	else
		weft__joining_hindered(
			replica,
			"another member is named %s: give this one another name, or end the other and `weft raft remove` it",
			replica->self.name);
}

void weft__greeting_receive(struct replica *replica, const char *name, const Pb__PeerMessage *message)
{
	const char *misfit = weft__greeting_misfit(replica, message);
	const Pb__Greeting *greeting = message->greeting;
	uint64_t now_ns = weft_worker_renew_now(replica->worker);
	const struct namesake *namesake;
	struct peer *peer;

	if (!misfit && is_sound(greeting) &&
	    (!weft__clone_admits_greeting(replica, name, greeting) ||
	     admit_as_mirror(replica, name, greeting, message->group != 0)))
		return;
	peer = misfit || is_sound(greeting) ? weft__peers_want(&replica->peers, name, false) : NULL;
	if (!peer) {
		if (!misfit && is_sound(greeting) && strcmp(name, replica->self.name) == 0)
			weft__own_name_heard(replica, greeting);
		replica->refused++;
		return;
	}
	namesake = misfit ? NULL : weft__namesakes_hear(replica, peer, message);
	if (namesake) {
		if (!greeting->is_answer)
			greet(replica, peer, greeting, namesake);
		return;
	}
	peer->greeted_ns = now_ns;
	if (misfit) {
		turn_away(replica, peer, greeting, misfit);
		weft__fork_hear_greeting(replica, peer, message);
		return;
	}
	note(replica, peer, greeting);
	peer->has_group = message->group != 0;
	peer->foreign_role = FOREIGN_NONE;
	peer->has_other_group = false;
	if (!replica->raft) {
		hear_as_new(replica, peer, message, peer->greeted_ns);
	} else if (message->group && !greeting->is_answer) {
		if (!peer->applies)
			weft__review_soon(replica);
		peer->applies = !weft__gap_delays(replica, name, peer->said.flags);
	}
	if (!message->group)
		peer->applies = false;
	if (greeting->membership.len && message->group && replica->raft && own_mirror_threshold(replica) &&
	    !weft__joining_backs_off(replica))
		weft__mirroring_start(replica, name, greeting->membership.data, greeting->membership.len);
	if (greeting->is_answer && greeting->is_duplicate)
		hear_of_duplicate(replica);
	replica->joining.is_removed |= !replica->current && replica->joining.was_admitted &&
				       weft__greeting_refusal(greeting) == REFUSAL_REMOVED;
	if (greeting->hindrance[0] && !replica->current)
		weft__joining_hindered(replica, "it %s", greeting->hindrance);
	if (!greeting->is_answer)
		greet(replica, peer, greeting, NULL);
}
