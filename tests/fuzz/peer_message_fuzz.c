/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What members say to each other, and operators to them, given to one that leads and to one that is new. The first byte picks
 * member and speaker, and whether the message gets a head that fits. Opening a member takes too long for each input: one is
 * opened anew when an input has changed what it is.
 */
#include "client/client.h"
#include "runner/runner.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/raft.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct weft_member *members[2];

static void close_members(void)
{
	weft_member_close(&members[0]);
	weft_member_close(&members[1]);
}

static void open_member(bool leads)
{
	static char names[2][32];
	struct weft_member_opts opts;
	struct weft_node_opts node;

	if (!names[0][0] && !names[1][0])
		atexit(close_members);
	snprintf(names[leads], sizeof names[0], "fuzz-%d-%d", (int)getpid(), leads);
	weft_node_opts_init(&node, sizeof node);
	weft_member_opts_init(&opts, sizeof opts);
	opts.cluster = node.name = names[leads];
	node.pages = WEFT_PAGES_SMALL;
	opts.node = &node;
	opts.founders = leads ? 1 : 2;
	WEFT_ASSERT(weft_member_open(&opts, &members[leads]) == 0);
	while (leads && weft_member_phase(members[leads]) != WEFT_MEMBER_SERVING)
		weft_worker_poll(weft_member_worker(members[leads]));
}

static void read_answer(int status, const void *data, size_t len_bytes, void *user)
{
	struct weft_raft_status *answer = NULL;

	(void)user;
	if (status == 0)
		weft__client_admin_answer(data, len_bytes, &answer);
	weft_raft_status_free(&answer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Pb__PeerMessage head = PB__PEER_MESSAGE__INIT;
	uint8_t message[4096 + 128];
	struct replica *replica;
	size_t head_bytes;
	bool leads;

	if (!size-- || size > 4096)
		return 0;
	leads = *data & 1;
	if (!members[leads])
		open_member(leads);
	replica = &members[leads]->replica;
	head.version = RUNNER_VERSION;
	head.cluster = (char *)replica->opts.cluster;
	head.group = replica->raft_opts.group;
	head_bytes = *data & 2 ? pb__peer_message__pack(&head, message) : 0;
	memcpy(message + head_bytes, data + 1, size);
	weft__post_receive(replica, PEER_TALK, *data & 4 ? "fuzz-a" : "fuzz-b", message, head_bytes + size);
	weft__replica_admin(replica, data + 1, size, read_answer, NULL);
	read_answer(0, data + 1, size, NULL);
	weft__review(&replica->review, replica);
	while (weft_worker_poll(replica->worker))
		;
	WEFT_ASSERT(!replica->failed && weft__replica_leads(replica) == leads);
	if (!leads && (replica->raft || replica->peers.count > 16))
		weft_member_close(&members[leads]);
	return 0;
}
