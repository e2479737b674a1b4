/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The health policy. The leader measures and decides; each member avoids those of its own links that the record names.
 */
#include "health.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#define MEMBERS_PER_INTERVAL 64 /* larger clusters have longer rounds */
#define TRANSFER_ROUNDS 30      /* between two attempts, and before leadership returns to a recovered host */
#define AVOID_INTERVALS 3       /* an avoided link is used again unless that is renewed */

struct health_state {
	struct health_record record;
	const char *self;
	uint64_t avoid_ns;
	bool avoids, has_failed;

	/* The leader's. */
	struct heal *heal;
	uint64_t term, round_ns, next_round_ns;
	unsigned int transfer_wait_rounds, recovered_rounds;
	bool is_transfer_withheld;
};

static const char *text_at(const json_t *array, size_t index)
{
	return json_string_value(json_array_get(array, index)) ?: "";
}

static int avoid_links(struct weft_mesh *mesh, void *user)
{
	struct health_state *state = user;
	const json_t *links = json_object_get(state->record.json, "links");
	uint64_t members[WEFT_MESH_AVOIDED_MAX];
	size_t count = 0;

	for (size_t i = 0; i < json_array_size(links) && count < WEFT_MESH_AVOIDED_MAX; i++)
		for (size_t end = 0; end < 2; end++)
			if (strcmp(text_at(json_array_get(links, i), end), state->self) == 0 &&
			    count < WEFT_MESH_AVOIDED_MAX)
				members[count++] = weft_overlay_id(text_at(json_array_get(links, i), !end));
	state->avoids = count > 0;
	return weft_mesh_avoid(mesh, members, count, state->avoid_ns);
}

static int start_leading(struct health_state *state, const struct adaptive_tick *tick)
{
	const json_t *hosts = json_object_get(state->record.json, "hosts");
	const json_t *links = json_object_get(state->record.json, "links");

	state->heal = state->heal ?: malloc(sizeof *state->heal);
	if (!state->heal)
		return weft_set_error(WEFT_ENOMEM, "no memory for the health policy");
	weft__heal_init(state->heal, tick->interval_ns, adaptive_emit, state->record.host);
	for (size_t i = 0; i < json_array_size(hosts); i++)
		weft__heal_adopt(state->heal, text_at(hosts, i), "");
	for (size_t i = 0; i < json_array_size(links); i++)
		weft__heal_adopt(state->heal, text_at(json_array_get(links, i), 0),
				 text_at(json_array_get(links, i), 1));
	state->term = tick->leader_term;
	state->round_ns = tick->interval_ns;
	state->next_round_ns = 0;
	state->transfer_wait_rounds = state->recovered_rounds = 0;
	state->is_transfer_withheld = false;
	return 0;
}

static void review_leadership(struct health_state *state)
{
	const char *former = json_string_value(json_object_get(state->record.json, "former_leader")) ?: "";
	const struct heal_case *own = weft__heal_find(state->heal, state->self, "");
	const struct heal_case *other = weft__heal_find(state->heal, former, "");
	bool is_drained = own && own->is_applied;
	struct policy_decision decision;

	state->recovered_rounds = *former && !(other && other->is_confirmed) ? state->recovered_rounds + 1 : 0;
	if (state->transfer_wait_rounds && --state->transfer_wait_rounds)
		return;
	if (!is_drained && state->is_transfer_withheld) {
		weft__policy_decide(&decision, "move leadership", state->self, "Leadership stays with %s", state->self);
		decision.outcome = POLICY_RESOLVED;
		adaptive_emit(&decision, state->record.host);
		state->is_transfer_withheld = false;
	}
	if (!is_drained && state->recovered_rounds < TRANSFER_ROUNDS)
		return;
	health_move_leadership(&state->record, state->heal, state->self, !is_drained, &decision);
	if (is_drained && own->bad_rounds) /* a new leader has not counted any */
		weft__policy_add_evidence(&decision, "time degraded", "rounds", own->bad_rounds, NAN);
	else if (!is_drained)
		weft__policy_add_evidence(&decision, "time since recovery", "rounds", state->recovered_rounds, NAN);
	if (decision.outcome != POLICY_WITHHELD || !state->is_transfer_withheld)
		adaptive_emit(&decision, state->record.host);
	state->is_transfer_withheld = decision.outcome == POLICY_WITHHELD;
	state->transfer_wait_rounds = state->is_transfer_withheld ? HEAL_CONFIRM_ROUNDS : TRANSFER_ROUNDS;
}

static int lead(struct health_state *state, const struct adaptive_tick *tick, bool is_record_new)
{
	size_t member_count = 0;
	int rc = 0;

	if (is_record_new || state->term != tick->leader_term || state->round_ns != tick->interval_ns)
		rc = start_leading(state, tick);
	/* A change of the record causes a tick too. */
	if (rc < 0 || tick->context.now_ns < state->next_round_ns)
		return rc;
	if (tick->context.mode == POLICY_OFF)
		weft__heal_step(state->heal, &tick->context, &(struct health_report){0}, 0);
	else if (health_measure(tick->host, state->heal, &tick->context, &member_count) < 0)
		return 0; /* the overlay is not up yet, or busy: the next round will do */
	state->next_round_ns = tick->context.now_ns + tick->interval_ns * (1 + member_count / MEMBERS_PER_INTERVAL);
	rc = health_apply(&state->record, state->heal);
	if (rc == 0 && tick->context.mode == POLICY_ACT)
		review_leadership(state);
	return rc;
}

static void report_failure(struct health_state *state, bool has_failed)
{
	struct policy_decision decision;

	if (has_failed == state->has_failed)
		return;
	state->has_failed = has_failed;
	weft__policy_decide(&decision, "apply", "cluster", "The health policy %s carry out its decisions",
			    has_failed ? "cannot" : "can again");
	weft__policy_set_outcome(&decision, has_failed ? POLICY_FAILED : POLICY_RESOLVED,
				 has_failed ? weft_last_error() : "");
	adaptive_emit(&decision, state->record.host);
}

static void tick_health(void *user, struct adaptive_tick *tick)
{
	struct health_state *state = user;
	uint64_t revision = state->record.revision;
	int rc;

	if (!tick->context.has_quorum)
		return;
	rc = health_record_load(&state->record);
	if (rc == 0 && tick->leader_term)
		rc = lead(state, tick, state->record.revision != revision);
	if (tick->leader_term && rc != -WEFT_ECLOSED)
		report_failure(state, rc < 0);
	state->avoid_ns = AVOID_INTERVALS * (tick->interval_ns + ADAPTIVE_TIMEOUT_NS);
	if (state->avoids || json_array_size(json_object_get(state->record.json, "links")))
		(void)adaptive_call_mesh(state->record.host, avoid_links,
					 state); /* without a mesh there is nothing to route */
}

static int open_health(struct adaptive_tick *tick, void **out)
{
	struct health_state *state = calloc(1, sizeof *state);

	if (!state)
		return weft_set_error(WEFT_ENOMEM, "no memory for the health policy");
	state->self = tick->self;
	state->record.host = tick->host;
	*out = state;
	return 0;
}

static void close_health(void *user)
{
	struct health_state *state = user;

	json_decref(state->record.json);
	free(state->heal);
	free(state);
}

const struct adaptive_policy health_policy = {.runs_when_off = true,
					      .watched_path = HEALTH_RECORD_PATH,
					      .query = &health_query,
					      .lasting_bytes = sizeof(struct health_history),
					      .init = health_history_init,
					      .fini = health_history_fini,
					      .open = open_health,
					      .tick = tick_health,
					      .close = close_health};
