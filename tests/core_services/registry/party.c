/* SPDX-License-Identifier: Apache-2.0 */
#include "party.h"

#include "client/control_private.h"

#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#define PARTIES_MAX 4

struct cluster cluster;
const struct weft_filter available = {.allow_stale = true};
const struct weft_filter registered = {.allow_stale = true, .tolerated = WEFT_ANY_CONDITION};
static struct party parties[PARTIES_MAX];

static void require(int rc)
{
	if (rc < 0) {
		weft_fail(NULL);
		abort();
	}
}

static void on_request(struct weft_rx *rx, void *user)
{
	struct party *party = user;

	party->asked++;
	if (party->holds && party->held_count < PARTY_HELD_MAX)
		require(weft_rx_defer(rx, &party->held[party->held_count++]));
	else if (party->refusal)
		weft_reply_error(rx, party->refusal);
	else
		weft_reply(rx, "", 0);
}

void party_release(struct party *party)
{
	party->holds = false;
	while (party->held_count)
		weft_call_reply(party->held[--party->held_count], 0, "", 0);
}

static void on_registration(enum weft_registration_event event, const struct weft_instance *instance, void *user)
{
	struct party *party = user;

	party->events[event]++;
	party->told = *instance;
}

static struct party *open_at(const char *cluster_name, const char *member)
{
	static unsigned int opened;
	struct party *party = parties;
	struct weft_control_opts opts;
	struct weft_node_opts node;
	char name[WEFT_NAME_MAX];

	while (party->node)
		party++;
	*party = (struct party){0};
	snprintf(name, sizeof name, "party-%d-%u", getpid(), opened++);
	weft_node_opts_init(&node, sizeof node);
	node.name = name;
	node.worker_count = 0;
	node.idle = WEFT_IDLE_BLOCK;
	node.pages = WEFT_PAGES_SMALL;
	require(weft_node_open(&node, &party->node));
	require(weft_channel_open(party->node, PARTY_CHANNEL, NULL, &party->channel));
	weft_channel_handle(party->channel, on_request, party);
	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = cluster_name;
	opts.member = member;
	opts.node = party->node;
	require(weft_control_open(&opts, patience_end_ns(), &party->control));
	weft_register_opts_init(&party->opts, sizeof party->opts);
	party->opts.on_event = on_registration;
	party->opts.user = party;
	party->opts.probe_interval_ns = 10 * MS;
	return party;
}

static char *name_of(int member)
{
	return member < 0 ? NULL : cluster.members[member].name;
}

struct party *party_open(int member)
{
	return open_at(cluster.name, name_of(member));
}

void party_close(struct party *party)
{
	party_release(party);
	weft_control_close(&party->control);
	weft_node_close(&party->node);
}

uint64_t party_register(struct party *party, const char *name)
{
	struct weft_instance instance;

	require(weft_registry_register(party->control, name, &party->opts, patience_end_ns(), &instance));
	return instance.token;
}

static int serve(const char *name, const char *cluster_name, const char *member)
{
	struct party *party;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	setpgid(0, 0); /* tests stop this process too: see test_member.c */
	party = open_at(cluster_name, member);
	party->opts.unique = true;
	party->opts.probe = PARTY_CHANNEL;
	party->opts.probe_timeout_ns = 50 * MS;
	party_register(party, name);
	return weft_node_run(party->node);
}

pid_t party_spawn(int member, const char *name, struct party *witness)
{
	char *argv[] = {"service", "--serve", (char *)name, cluster.name, name_of(member), NULL};
	struct weft_instance instance;
	pid_t pid;

	if (posix_spawn(&pid, "/proc/self/exe", NULL, NULL, argv, environ) != 0)
		abort();
	do
		require(weft_registry_wait(witness->control, name, NULL, patience_end_ns(), &instance));
	while (instance.pid != (uint32_t)pid);
	return pid;
}

int parties_main(const char *name, const struct suite_case *cases, unsigned int case_count, int argc, char **argv)
{
	if (argc >= 4 && strcmp(argv[1], "--serve") == 0)
		return serve(argv[2], argv[3], argv[4]);
	return suite_main(name, cases, case_count, argc, argv);
}

void parties_begin(void)
{
	cluster = (struct cluster){.count = 1, .grace_ms = 10 * PATIENCE_NS / MS};
	cluster_open(&cluster);
}

void parties_end(void)
{
	for (unsigned int i = 0; i < PARTIES_MAX; i++)
		if (parties[i].node)
			party_close(&parties[i]);
	cluster_close(&cluster);
}

void parties_turn(void)
{
	for (unsigned int i = 0; i < PARTIES_MAX; i++)
		if (parties[i].node)
			weft_worker_turn(weft_node_worker(parties[i].node, 0),
					 weft_clock_now(weft_clock_real()) + MS / 5);
}

static void print_party(const struct party *party)
{
	const struct weft_control *control = party->control;
	const struct member_connection *line = control->line;

	fprintf(stderr,
		"%s: session %" PRIu64 " in phase %d, watched to revision %" PRIu64
		", calls %u, lost %u, regained %u\n",
		weft_node_name(party->node), control->session.id, (int)control->session.phase,
		control->watches.progress, control->calls.count, party->events[WEFT_REGISTRATION_LOST],
		party->events[WEFT_REGISTRATION_REGAINED]);
	if (control->connected)
		fprintf(stderr, "  member %s, view %s, sender status %d, requests %u, bytes unsent %zu, unread %zu\n",
			line->member, weft__views_are_fresh(&control->views) ? "fresh" : "stale",
			weft_sender_status(line->sender), line->chunks_out, frames_len(&control->outbox),
			frames_len(&control->inbox));
	else
		fprintf(stderr, "  %s\n", control->trouble);
}

void parties_time_out(const char *file, int line, const char *condition)
{
	fprintf(stderr, "FAILED: %s:%d: timed out waiting for %s\n", file, line, condition);
	cluster_print_threads(&cluster);
	for (unsigned int i = 0; i < PARTIES_MAX; i++) {
		if (!parties[i].control)
			continue;
		print_party(&parties[i]);
		cluster_print_status(parties[i].control);
	}
	cluster_print_members(&cluster);
	abort();
}

uint64_t token_of(struct party *party, const char *name, const struct weft_filter *filter)
{
	struct weft_instance instance;

	return weft_registry_lookup(party->control, name, filter, &instance) == 0 ? instance.token : 0;
}

void note_outcome(int status, const struct weft_instance *instance, void *user)
{
	struct outcome *outcome = user;

	CU_ASSERT_FALSE(outcome->over);
	*outcome = (struct outcome){true, status, instance ? instance->token : 0};
}
