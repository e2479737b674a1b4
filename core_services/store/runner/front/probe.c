/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The probe of one instance: rest, connect if need be, ask, judge. It reads its record anew for each round.
 */
#include "registry/record.h"
#include "runner/front/probes.h"
#include "state/store.h"
#include "wire/command.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft/request.h>

#define MILLISECOND_NS UINT64_C(1000000)
#define LATE_ROUNDS_MAX 14u /* in which an earlier round's answer still counts */

/* A node opens a channel once, however many probe over it. */
struct probe_channel {
	struct weft_list link;
	struct weft_channel *channel;
	unsigned int users;
};

struct probe {
	struct weft_list link;
	struct prefix_entry by_key;
	struct probes *probes; /* NULL: it has ended, and the end of its last request frees it */
	struct name name;
	uint64_t token;
	uint64_t session, node_id; /* of the record; the id is 0 if it names the node of another process */
	enum { RESTING, CONNECTING, ASKING } phase;
	struct weft_timer timer;
	uint64_t deadline_ns; /* of this round's request, which outlasts the round */
	unsigned int outstanding;
	uint32_t failures; /* in a row */
	struct probe_channel *over;
	struct weft_sender *sender;
};

static int take_channel(struct probe *probe, const char *name)
{
	struct probes *probes = probe->probes;
	struct probe_channel *over;
	struct weft_channel_opts opts;
	int rc;

	WEFT_LIST_FOR_EACH(at, &probes->channels) {
		over = WEFT_CONTAINER_OF(at, struct probe_channel, link);
		if (strcmp(weft_channel_name(over->channel), name) == 0)
			goto found;
	}
	if (probes->channel_count == PROBE_CHANNELS_MAX)
		return -WEFT_ENOSPC;
	over = calloc(1, sizeof *over);
	if (!over)
		return -WEFT_ENOMEM;
	weft_channel_opts_init(&opts, sizeof opts);
	opts.request_window = LATE_ROUNDS_MAX + 2;
	rc = weft_channel_open(probes->node, name, &opts, &over->channel);
	if (rc < 0) {
		free(over);
		return rc;
	}
	weft_list_push_back(&probes->channels, &over->link);
	probes->channel_count++;
found:
	over->users++;
	probe->over = over;
	return 0;
}

static void leave_channel(struct probes *probes, struct probe_channel *over)
{
	if (!over || --over->users)
		return;
	weft_list_remove(&over->link);
	probes->channel_count--;
	weft_channel_close(&over->channel);
	free(over);
}

static void disconnect(struct probe *probe)
{
	weft_sender_close(&probe->sender);
	leave_channel(probe->probes, probe->over);
	probe->over = NULL;
}

static void end(struct probe *probe)
{
	struct probes *probes = probe->probes;
	struct probe_channel *over = probe->over;

	weft_list_remove(&probe->link);
	weft__prefixes_remove(&probes->by_key, &probe->by_key);
	weft_timer_cancel(probes->worker, &probe->timer);
	weft_sender_close(&probe->sender);
	probe->probes = NULL;
	if (!probe->outstanding)
		free(probe);
	leave_channel(probes, over);
	if (probes->crowded)
		weft__probes_sweep(probes);
}

/* Returns the session that owns it; 0: there is nothing to probe any more. */
static uint64_t read_record(struct probe *probe, struct weft_instance *out)
{
	const struct store *store = weft__state_store(weft__replica_state(probe->probes->replica));
	const struct version *record = weft__store_get(store, weft__name_record_key(&probe->name, probe->token),
						       STORE_NOW);

	if (!record || !weft__record_decode(version_value(record), record->value_bytes, out) || !*out->probe)
		return 0;
	probe->session = record->owner;
	probe->node_id = weft__record_node_id(version_value(record));
	return record->owner;
}

static void rest(struct probe *probe, uint32_t span_ms)
{
	struct weft_worker *worker = probe->probes->worker;

	probe->phase = RESTING;
	weft_timer_set(worker, &probe->timer, weft_worker_now(worker) + span_ms * MILLISECOND_NS);
}

static void on_proposed(int status, const void *data, size_t len_bytes, void *user)
{
	struct probes *probes = user;

	(void)status, (void)data, (void)len_bytes;
	probes->verdict_count--;
}

/* If it is refused or lost, the next round finds the same difference. */
static void propose(struct probe *probe, bool passes)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct probes *probes = probe->probes;
	uint8_t packed[sizeof probe->name.roster + 64];

	message.what = PB__REGISTRY_COMMAND__WHAT__PROBED;
	message.name = (char *)name_text(&probe->name);
	message.token = probe->token;
	message.value = passes;
	command.what_case = PB__COMMAND__WHAT_REGISTRY;
	command.registry = &message;
	if (probes->verdict_count < PROBE_VERDICTS_MAX &&
	    weft__replica_propose(probes->replica, packed, pb__command__pack(&command, packed), on_proposed, probes) ==
		    0)
		probes->verdict_count++;
}

static void judge(struct probe *probe, int status)
{
	struct weft_instance instance;

	if (!read_record(probe, &instance)) {
		rest(probe, 0);
		return;
	}
	if (status == 0 && probe->failures >= instance.probe_failures)
		weft_log(WEFT_LOG_INFO, "registry",
			 "name %s token %" PRIu64 " passes its probe again action it is made healthy", instance.name,
			 probe->token);
	probe->failures = status == 0 ? 0 : probe->failures + 1;
	if (probe->failures == instance.probe_failures)
		weft_log(WEFT_LOG_WARN, "registry",
			 "%s (token %" PRIu64
			 ", peer %s) fails its probe on channel %s cause %s action it is not picked until one passes",
			 instance.name, probe->token, instance.peer, instance.probe, weft_error_text(status));
	if (instance.conditions & WEFT_UNHEALTHY ? status == 0 : probe->failures >= instance.probe_failures)
		propose(probe, status == 0);
	rest(probe, instance.probe_interval_ms);
}

/* A late answer passes too, since it shows that a busy instance makes progress. The timer counts the rounds without one. */
static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct probe *probe = user;

	(void)reply;
	probe->outstanding--;
	if (!probe->probes) {
		if (!probe->outstanding)
			free(probe);
	} else if (status == 0 || (probe->phase == ASKING && (status != -WEFT_ETIMEDOUT || !probe->outstanding))) {
		judge(probe, status);
	}
}

static void ask(struct probe *probe)
{
	int rc = weft_request(probe->sender, "", 0, probe->deadline_ns, on_reply, probe, NULL);

	if (rc == 0) {
		probe->phase = ASKING;
		probe->outstanding++;
	} else if (rc != -WEFT_EAGAIN) {
		judge(probe, rc);
	}
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct probe *probe = user;

	(void)sender, (void)event, (void)cause;
	if (probe->phase == CONNECTING)
		ask(probe);
}

static bool is_named_like_a_member(const struct probe *probe, const char *peer)
{
	char node[WEFT_NAME_MAX + 1];

	snprintf(node, sizeof node, "%.*s", (int)strcspn(peer, "/"), peer);
	return weft__replica_has_peer(probe->probes->replica, node);
}

static int connect_to(struct probe *probe, const struct weft_instance *instance)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender, .user = probe};
	int rc = probe->sender ? weft_sender_status(probe->sender) : -WEFT_ECLOSED;

	if (probe->over && strcmp(weft_channel_name(probe->over->channel), instance->probe) != 0)
		disconnect(probe);
	else if ((rc == 0 || rc == -WEFT_EAGAIN) && strcmp(weft_sender_peer(probe->sender), instance->peer) == 0)
		return 0;
	weft_sender_close(&probe->sender);
	rc = probe->over ? 0 : take_channel(probe, instance->probe);
	if (rc < 0)
		return rc;
	if (probe->node_id || probe->probes->needs_peer_id || is_named_like_a_member(probe, instance->peer))
		opts.peer_id = probe->node_id ?: WEFT_ANY_PEER_ID; /* keeps it off the link to that member */
	/* In a shared runtime directory, another user may have a node with the same name. */
	opts.has_peer_uid = probe->node_id && probe->probes->user_of(probe->probes, probe->session, &opts.peer_uid);
	return weft_sender_open(probe->probes->worker, probe->over->channel, instance->peer, &opts, &probe->sender);
}

static void begin_round(struct probe *probe, const struct weft_instance *instance)
{
	struct weft_worker *worker = probe->probes->worker;
	uint64_t round_ns = ((uint64_t)instance->probe_timeout_ms + instance->probe_interval_ms) * MILLISECOND_NS;
	int rc = connect_to(probe, instance);

	if (rc < 0) {
		judge(probe, rc);
		return;
	}
	probe->phase = CONNECTING;
	probe->deadline_ns = weft_worker_renew_now(worker) + instance->probe_timeout_ms * MILLISECOND_NS;
	weft_timer_set(worker, &probe->timer, probe->deadline_ns);
	probe->deadline_ns += MIN(instance->probe_failures - 1, LATE_ROUNDS_MAX) * round_ns;
	ask(probe);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct probe *probe = user;
	struct weft_instance instance;
	uint64_t session = read_record(probe, &instance);

	(void)timer;
	if (!session || !weft__probes_serve(probe->probes, session))
		end(probe);
	else if (probe->phase != RESTING)
		judge(probe, -WEFT_ETIMEDOUT);
	else
		begin_round(probe, &instance);
}

void weft__probe_ensure(struct probes *probes, struct key key, const struct weft_instance *instance)
{
	struct probe *probe;

	if (weft__prefixes_find(&probes->by_key, key))
		return;
	probe = probes->by_key.count < PROBES_MAX ? calloc(1, sizeof *probe) : NULL;
	if (!probe || weft__name_parse(&probe->name, instance->name) < 0 ||
	    weft__prefixes_add(&probes->by_key, key, &probe->by_key) < 0) {
		if (!probes->crowded) {
			weft_log(WEFT_LOG_ERROR, "registry",
				 "name %s token %" PRIu64
				 " is not probed cause no room beside %zu others action probe fewer on this machine",
				 instance->name, instance->token, probes->by_key.count);
			weft_problem_raise(WEFT_PROBLEM_WARNING, "registry", "probes", WEFT_PROBLEM_RECENT_NS,
					   "are at their limit, so some instances are not probed");
		}
		probes->crowded = true;
		free(probe);
		return;
	}
	probe->probes = probes;
	probe->token = instance->token;
	weft_timer_init(&probe->timer, on_timer, probe);
	weft_list_push_back(&probes->all, &probe->link);
	rest(probe, 0);
}

void weft__probe_end(struct probes *probes, struct key key)
{
	struct weft_list *entries = weft__prefixes_find(&probes->by_key, key);

	if (entries)
		end(WEFT_CONTAINER_OF(entries->next, struct probe, by_key.link));
}

void weft__probe_end_all(struct probes *probes)
{
	WEFT_LIST_FOR_EACH(at, &probes->all)
		end(WEFT_CONTAINER_OF(at, struct probe, link));
}
