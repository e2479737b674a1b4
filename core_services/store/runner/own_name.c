/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A seed with this member's own name is either the member itself or another one with the same name. Members address each other
 * by name, so two such members could never form a cluster, and would wait for each other without a word.
 */
#include "runner/runner.h"

#include <inttypes.h>
#include <string.h>
#include <weft/problem.h>

static void report(struct replica *replica, const char *address)
{
	weft__joining_hindered(replica, "another member is named %s, at %s: give one of them another name",
			       replica->self.name, *address ? address : "an unknown address");
}

/* The other member may have no seed that leads here. */
static void tell(const struct replica *replica, struct weft_sender *sender)
{
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting greeting = PB__GREETING__INIT;
	uint8_t *packed = (uint8_t *)replica->peers.out;

	greeting.id = replica->self.id;
	greeting.address = (char *)replica->self.address;
	message.version = RUNNER_VERSION;
	message.version_least = RUNNER_VERSION_LEAST;
	message.cluster = (char *)replica->opts.cluster;
	message.greeting = &greeting;
	(void)weft_send(sender, packed, pb__peer_message__pack(&message, packed)); /* or in the next round */
}

/* A sender that is given addresses never connects to its own node, which it reports as a stranger. */
static void check_seed(struct replica *replica, struct seed *seed)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true, .addresses = seed->address};
	const char *stranger = seed->own_name ? weft_sender_stranger(seed->own_name) : NULL;

	if (!seed->own_name) {
		(void)weft_sender_open(replica->worker, replica->peers.channels[PEER_TALK], seed->name, &opts,
				       &seed->own_name); /* or in the next round */
	} else if (weft_sender_status(seed->own_name) == 0) {
		report(replica, seed->address);
		tell(replica, seed->own_name);
	} else if (stranger && strcmp(stranger, seed->name) == 0) {
		seed->is_self = true;
		weft_sender_close(&seed->own_name);
	} else if (seed->nameless && weft_worker_now(replica->worker) >= seed->again_ns) {
		*seed->name = 0; /* it may have been renamed, so it is asked again */
		weft_sender_close(&seed->own_name);
	}
}

void weft__own_name_check(struct replica *replica)
{
	struct seeds *seeds = &replica->joining.seeds;

	for (struct seed *seed = seeds->all; seed < seeds->all + seeds->count; seed++)
		if (*seed->address && !seed->is_self && strcmp(seed->name, replica->self.name) == 0)
			check_seed(replica, seed);
}

void weft__own_name_heard(struct replica *replica, const Pb__Greeting *greeting)
{
	if (!replica->current)
		report(replica, greeting->address);
	else if (replica->joining.duplicate_id != greeting->id) {
		weft_log(WEFT_LOG_WARN, "member",
			 "%s refuses a second %s (%016" PRIx64 ", address %s): give that one another name",
			 replica->self.name, replica->self.name, greeting->id, greeting->address);
		weft_problem_raise(WEFT_PROBLEM_WARNING, "peer", replica->self.name, WEFT_PROBLEM_RECENT_NS,
				   "has the name of another member: rename one of them");
	}
	replica->joining.duplicate_id = greeting->id;
}
