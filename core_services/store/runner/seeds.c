/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where other members may be.
 */
#include "runner/seeds.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/log.h>

#define ASK_AGAIN_NS UINT64_C(3000000000)
#define HANDSHAKE_RTTS 3
#define WARN_NS UINT64_C(2000000000)

static void name_probe(unsigned int index, char name[WEFT_NAME_MAX + 1])
{
	snprintf(name, WEFT_NAME_MAX + 1, WEFT_SWITCH_ANYONE "%u", index);
}

static int parse(const char *text, struct seed *seed)
{
	size_t len = strcspn(text, "=:");
	const char *address = text[len] == ':' ? text : text + len + (text[len] == '=');

	*seed = (struct seed){.nameless = text[len] == ':'};
	if (!seed->nameless && len <= WEFT_NAME_MAX)
		memcpy(seed->name, text, len);
	if (strlen(address) > RAFT_ADDRESS_MAX ||
	    !(seed->nameless || weft__runner_name_valid(seed->name, WEFT_NAME_MAX)))
		return weft_set_error(
			WEFT_EINVAL,
			"seed \"%.100s\" is not of the form udp:10.0.0.1:7000, NAME=udp:10.0.0.1:7000 or NAME", text);
	strcpy(seed->address, address);
	return 0;
}

int weft__join_seeds_add(struct seeds *seeds, struct peers *peers, const char *text)
{
	char probe[WEFT_NAME_MAX + 1];
	struct seed seed;
	int rc = parse(text, &seed);

	if (rc < 0)
		return rc;
	for (const struct seed *old = seeds->all; old < seeds->all + seeds->count; old++)
		if (old->nameless == seed.nameless && strcmp(old->address, seed.address) == 0 &&
		    (seed.nameless || strcmp(old->name, seed.name) == 0))
			return 0;
	name_probe(seeds->next, probe);
	rc = seed.address[0] ? weft_node_set_peer(peers->node, probe, seed.address) : 0; /* which checks it */
	if (rc < 0)
		return rc;
	if (!seed.address[0])
		seed.warn_ns = weft_worker_now(peers->worker) + WARN_NS;
	weft_sender_close(&seeds->all[seeds->next].probe);
	weft_sender_close(&seeds->all[seeds->next].own_name);
	seeds->all[seeds->next] = seed;
	seeds->next = (seeds->next + 1) % SEEDS_MAX;
	seeds->count += seeds->count < SEEDS_MAX;
	return 1;
}

/* The probe does not retry by itself, because the refusal that tells the name costs a handshake each time. */
static void ask_name(struct seed *seed, struct peers *peers, unsigned int index)
{
	char probe[WEFT_NAME_MAX + 1];

	name_probe(index, probe);
	seed->probe_ns = weft_worker_now(peers->worker);
	(void)weft_sender_open(peers->worker, peers->channels[PEER_TALK], probe, NULL,
			       &seed->probe); /* or the next time */
}

/* On a member that has a network, a bare name is usually meant as a host. */
static void warn_of_bare_name(struct seed *seed, struct peers *peers)
{
	char address[RAFT_ADDRESS_MAX + 1];

	if (!seed->warn_ns || weft_worker_now(peers->worker) < seed->warn_ns)
		return;
	seed->warn_ns = 0;
	if (weft_node_address(peers->node, 0, address, sizeof address) == 0)
		weft_log(
			WEFT_LOG_WARN, "member",
			"seed %s is not a member on this machine: for a host write udp:%s:PORT, or dns NAME for SRV records",
			seed->name, seed->name);
}

uint64_t weft__seeds_collect(struct seeds *seeds, struct peers *peers)
{
	uint64_t longest_ns = 0;

	for (unsigned int i = 0; i < seeds->count; i++) {
		struct seed *seed = &seeds->all[i];
		const char *name = seed->probe ? weft_sender_stranger(seed->probe) : NULL;
		uint64_t took_ns = weft_worker_now(peers->worker) - seed->probe_ns;

		if (name) {
			snprintf(seed->name, sizeof seed->name, "%s", name);
			seed->has_answered = true;
			weft__peers_note_rtt(peers, took_ns / HANDSHAKE_RTTS);
			longest_ns = MAX(longest_ns, took_ns);
		}
		if (name || (seed->probe && weft_sender_status(seed->probe) != -WEFT_EAGAIN))
			weft_sender_close(&seed->probe);
	}
	return longest_ns;
}

static bool sow(struct seed *seed, struct peers *peers, unsigned int index)
{
	bool answered = seed->has_answered;
	struct peer *peer;

	seed->has_answered = false;
	if (answered)
		seed->again_ns = weft_worker_now(peers->worker) + ASK_AGAIN_NS + weft__peers_slack_ns(peers);
	if (strcmp(seed->name, weft_node_name(peers->node)) == 0)
		return true;
	peer = weft__peers_want(peers, seed->name, false);
	if (peer && peer->outlets[PEER_TALK].ready) {
		seed->warn_ns = 0;
		return peer->greeted_ns != 0;
	}
	warn_of_bare_name(seed, peers);
	if (peer && answered)
		weft__peer_locate(peer, seed->address);
	else if (peer && !seed->nameless)
		weft__peer_hearsay(peer, seed->address);
	else if (seed->nameless && !seed->probe && weft_worker_now(peers->worker) >= seed->again_ns)
		ask_name(seed, peers, index);
	return false;
}

bool weft__seeds_sow(struct seeds *seeds, struct peers *peers, unsigned int limit)
{
	unsigned int heard = 0;

	for (unsigned int i = 0; i < seeds->count && i < limit; i++) {
		unsigned int index = (seeds->first + i) % seeds->count;

		heard += sow(&seeds->all[index], peers, index);
	}
	return heard == seeds->count;
}

void weft__seeds_rest(struct seeds *seeds)
{
	for (unsigned int i = 0; i < seeds->count; i++) {
		weft_sender_close(&seeds->all[i].probe);
		weft_sender_close(&seeds->all[i].own_name);
	}
}

void weft__seeds_withdraw(struct seeds *seeds, struct peers *peers, uint64_t random)
{
	weft__seeds_rest(seeds);
	for (unsigned int i = 0; i < seeds->count; i++) {
		unsigned int index = (unsigned int)((random % seeds->count + i) % seeds->count);
		struct seed *seed = &seeds->all[index];

		seed->has_answered = seed->nameless && *seed->name;
		if (*seed->name)
			seeds->first = index;
	}
	WEFT_LIST_FOR_EACH(at, &peers->all)
		PEER_OF(at)->expires_ns = 0;
}
