/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topology policy. The leader broadcasts a probe in each round, times the replies, and stores the topology that it chooses.
 */
#include "adaptive.h"

#include <endian.h>
#include <stdio.h>
#include <string.h>
#include <weft/members.h>
#include <weft_internal/adaptive/topology.h>
#include <weft_internal/mesh_services.h>

#define OWNER_PATH POLICY_PREFIX "topology-choice" /* changed with the topology's key, if this policy sets that */
#define IDLE_SENT_PER_S 50                         /* above the rate of heartbeats */

_Static_assert(TOPOLOGY_NAME_MAX == WEFT_NAME_MAX, "a reply holds the name of a member");

/* Little-endian. A broadcast is a probe, and a routed message its reply. */
struct probe_message {
	uint64_t sent_ns;            /* on the leader's clock */
	uint64_t received_per_1000s; /* in a reply */
};

/* The overlay's thread's. The policies' thread reads sample and current after a call. */
struct topology_probe {
	struct weft_mesh *mesh;
	uint64_t probes, received, received_ns; /* probes seen; other broadcasts at the last of them */
	uint64_t sent_ns, sent_messages;        /* at the leader's last round */
	double total_latency_s;
	struct topology_sample pending, sample;
	char current[TOPOLOGY_TEXT_BYTES];
	uint64_t version;
	bool is_own; /* this policy has set the stored topology; the policies' thread writes it before a call */
};

struct topology_state {
	struct topology_probe probe;
	struct topology_chooser chooser;
	uint64_t chooser_term, chooser_round_ns;
};

struct probe_reply {
	struct topology_probe *probe;
	double received_per_s;
};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* Broadcasts per second since the last call. */
static double take_received_rate(struct topology_probe *probe)
{
	struct weft_overlay_stats stats;
	uint64_t received;
	double rate = 0;

	weft_mesh_stats(probe->mesh, &stats, sizeof stats);
	received = stats.broadcasts_delivered - probe->probes;
	if (received > probe->received && probe->received_ns)
		rate = (double)(received - probe->received) * 1e9 / (double)(now_ns() - probe->received_ns + 1);
	probe->received = received;
	probe->received_ns = now_ns();
	return rate;
}

static void add_reply(struct topology_probe *probe, const char *name, double received_per_s)
{
	struct topology_reply *reply = probe->pending.replies + probe->pending.reply_count;

	if (probe->pending.reply_count == TOPOLOGY_MEMBERS_MAX)
		return;
	snprintf(reply->name, sizeof reply->name, "%s", name);
	reply->received_per_s = received_per_s;
	probe->pending.reply_count++;
}

static void on_reply(const struct weft_overlay_member *member, void *user)
{
	const struct probe_reply *reply = user;
	struct topology_probe *probe = reply->probe;

	add_reply(probe, member->name, reply->received_per_s);
	probe->total_latency_s += (double)(now_ns() - probe->sent_ns) / 1e9;
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct topology_probe *probe = user;
	struct probe_message body;

	if (message->len_bytes < sizeof body)
		return;
	memcpy(&body, message->data, sizeof body);
	if (message->is_broadcast) {
		probe->probes++;
		body.received_per_1000s = htole64((uint64_t)(take_received_rate(probe) * 1000));
		/* If it fails, the leader counts this member as missing. */
		(void)weft_mesh_send(probe->mesh, message->origin, WEFT__MESH_TOPOLOGY_PROBE, &body, sizeof body);
	} else if (le64toh(body.sent_ns) == probe->sent_ns) {
		weft_mesh_find(probe->mesh, message->origin, on_reply,
			       &(struct probe_reply){probe, (double)le64toh(body.received_per_1000s) / 1000});
	}
}

static int attach(struct weft_mesh *mesh, void *user)
{
	const struct weft_mesh_service service = {.size = sizeof service, .on_message = on_message, .user = user};
	struct topology_probe *probe = user;

	probe->mesh = mesh;
	if (weft_mesh_serve(mesh, WEFT__MESH_TOPOLOGY_PROBE, &service) ==
	    0) /* the mesh is new, and so are its counters */
		probe->probes = probe->received = probe->received_ns = probe->sent_messages = 0;
	return 0;
}

static void count_member(const struct weft_overlay_member *member, void *user)
{
	*(unsigned int *)user += member->state <= WEFT_OVERLAY_SUSPECT;
}

/* Takes the last probe's sample, and sends the next probe unless it could change nothing. */
static int run_round(struct weft_mesh *mesh, void *user)
{
	const struct adaptive_tick *tick = user;
	struct topology_probe *probe = &((struct topology_state *)tick->lasting)->probe;
	unsigned int member_count = 0, others = probe->pending.reply_count;
	double elapsed_s = (double)(now_ns() - probe->sent_ns) / 1e9, rate = take_received_rate(probe);
	struct probe_message body = {htole64(now_ns()), 0};
	struct weft_overlay_stats stats;
	bool is_useful;

	weft_mesh_members(mesh, count_member, &member_count);
	weft_mesh_stats(mesh, &stats, sizeof stats);
	snprintf(probe->current, sizeof probe->current, "%s", weft_mesh_topology(mesh, &probe->version, NULL));
	if (others)
		add_reply(probe, tick->self, rate);
	probe->sample = probe->pending;
	probe->sample.member_count = member_count;
	probe->sample.latency_s = others ? probe->total_latency_s / others : 0;
	is_useful = member_count >= TOPOLOGY_MEMBERS_MIN &&
		    (rate >= TOPOLOGY_BROADCASTS_MIN ||
		     (double)(stats.sent_messages - probe->sent_messages) >= IDLE_SENT_PER_S * elapsed_s);
	probe->pending.reply_count = 0;
	probe->total_latency_s = 0;
	probe->sent_ns = le64toh(body.sent_ns);
	probe->sent_messages = stats.sent_messages;
	if (member_count <= TOPOLOGY_MEMBERS_MAX && tick->context.mode != POLICY_OFF &&
	    (strcmp(probe->current, TOPOLOGY_DEFAULT) == 0 ? is_useful : probe->is_own))
		(void)weft_mesh_broadcast(mesh, WEFT__MESH_TOPOLOGY_PROBE, &body,
					  sizeof body); /* or the sample is empty */
	return 0;
}

/* 0: there is no such key. */
static int read_revision(struct adaptive *host, const char *path, uint64_t *revision)
{
	struct weft_config_entry entry = {0};
	int rc = adaptive_config_get(host, POLICY_NAMESPACE, path, adaptive_scratch(host),
				     WEFT_OVERLAY_TOPOLOGY_MAX + 2, &entry);

	*revision = entry.revision;
	return rc == -WEFT_ENOENT ? 0 : rc;
}

/* The comparison stops a deposed leader, and lets an operator's concurrent switch win. */
static int store(struct adaptive *host, const char *topology, uint64_t revision)
{
	const struct weft_config_compare compare = {.test = WEFT_CONFIG_IF_REVISION,
						    .path = WEFT_TOPOLOGY_PATH,
						    .revision = revision};
	const struct weft_config_op ops[] = {{.path = WEFT_TOPOLOGY_PATH, .value = weft_value_string(topology)},
					     {.path = OWNER_PATH, .value = weft_value_string(topology)}};
	const struct weft_config_txn txn = {POLICY_NAMESPACE, &compare, 1, ops, 2, 0};
	struct weft_control *control = adaptive_control(host);

	return control ? weft_config_commit(control, &txn, adaptive_deadline(), NULL) : -WEFT_EUNREACHABLE;
}

static void tick_topology(void *state, struct adaptive_tick *tick)
{
	struct topology_state *own = tick->lasting;
	struct topology_probe *probe = &own->probe;
	uint64_t revision, own_revision;
	struct policy_decision decision;
	const char *switch_to;
	bool is_pinned;

	(void)state;
	if (adaptive_call_mesh(tick->host, attach, probe) < 0 || !tick->leader_term)
		return;
	if (own->chooser_term != tick->leader_term || own->chooser_round_ns != tick->interval_ns)
		weft__topology_chooser_init(&own->chooser, tick->interval_ns);
	own->chooser_term = tick->leader_term;
	own->chooser_round_ns = tick->interval_ns;
	if (read_revision(tick->host, WEFT_TOPOLOGY_PATH, &revision) < 0 ||
	    read_revision(tick->host, OWNER_PATH, &own_revision) < 0)
		return;
	probe->is_own = revision && revision == own_revision;
	/* The overlay takes a stored topology a moment later. */
	if (adaptive_call_mesh(tick->host, run_round, tick) < 0 || probe->version < revision)
		return;
	/* Without the key, any other topology comes from weftd's settings, or from an earlier switch by the operator. */
	is_pinned = revision ? !probe->is_own : strcmp(probe->current, TOPOLOGY_DEFAULT) != 0;
	if (!weft__topology_chooser_step(&own->chooser, &tick->context, probe->current, is_pinned, &probe->sample,
					 &decision, &switch_to))
		return;
	if (switch_to && store(tick->host, switch_to, revision) < 0)
		weft__policy_set_outcome(&decision, POLICY_FAILED, weft_last_error());
	adaptive_emit(&decision, tick->host);
}

const struct adaptive_policy topology_policy = {.runs_when_off = true,
						.lasting_bytes = sizeof(struct topology_state),
						.tick = tick_topology};
