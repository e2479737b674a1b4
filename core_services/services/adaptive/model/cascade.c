/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <weft_internal/adaptive/cascade.h>

#define BURST_FAILURES 10 /* a burst has this many more than BURST_FACTOR times the usual number */
#define BURST_FACTOR 3
#define BURSTS_KEPT 16
#define FOLLOWED_MIN 3
/* The usual number averages over so many rounds, and more slowly during a burst. */
#define USUAL_ROUNDS 60
#define USUAL_ROUNDS_FAILING 1000
#define IDLE_ROUNDS 360 /* after which a service may lose its place to a new one */

static void forget(struct cascade *cascade, int index)
{
	for (int other = 0; other < CASCADE_SERVICES; other++)
		cascade->edges[index][other] = cascade->edges[other][index] = (struct cascade_edge){0};
	for (struct cascade_span *span = cascade->spans; span < cascade->spans + CASCADE_SPANS; span++)
		if (span->service == index + 1 || span->child == index + 1)
			*span = (struct cascade_span){0};
	cascade->services[index] = (struct cascade_service){0};
}

/* Finds or adds a service. -1: it has no name, or there is no room. */
static int find(struct cascade *cascade, const char *name)
{
	struct cascade_service *services = cascade->services;
	int at = 0, oldest = 0;

	if (!name || !*name)
		return -1;
	for (; at < CASCADE_SERVICES && *services[at].name; at++) {
		if (strncmp(services[at].name, name, CASCADE_NAME_BYTES - 1) == 0)
			break;
		if (services[at].seen_round < services[oldest].seen_round)
			oldest = at;
	}
	if (at == CASCADE_SERVICES) {
		if (services[oldest].is_warned || cascade->round - services[oldest].seen_round < IDLE_ROUNDS)
			return -1;
		at = oldest;
		forget(cascade, at);
	}
	if (!*services[at].name)
		snprintf(services[at].name, CASCADE_NAME_BYTES, "%s", name);
	services[at].seen_round = cascade->round;
	return at;
}

void weft__cascade_add_failure(struct cascade *cascade, const char *service)
{
	int index = find(cascade, service);

	if (index >= 0)
		cascade->services[index].failures++;
}

static void add_edge(struct cascade *cascade, int upstream, int downstream)
{
	if (upstream >= 0 && downstream >= 0 && upstream != downstream)
		cascade->edges[upstream][downstream].is_dependency = true;
}

void weft__cascade_add_dependency(struct cascade *cascade, const char *upstream, const char *downstream)
{
	int index = find(cascade, upstream);

	add_edge(cascade, index, find(cascade, downstream));
}

static struct cascade_span *span_slot(struct cascade *cascade, uint64_t id)
{
	struct cascade_span *span = &cascade->spans[id % CASCADE_SPANS];

	if (span->id != id)
		*span = (struct cascade_span){.id = id};
	return span;
}

static void join(struct cascade *cascade, const struct cascade_span *span)
{
	if (span->is_child_consumer)
		add_edge(cascade, span->service - 1, span->child - 1);
	else
		add_edge(cascade, span->child - 1, span->service - 1);
}

void weft__cascade_add_span(struct cascade *cascade, const char *service, uint64_t id, uint64_t parent,
			    bool is_consumer)
{
	uint16_t number = (uint16_t)(find(cascade, service) + 1);
	struct cascade_span *span = span_slot(cascade, id);

	span->service = number;
	join(cascade, span);
	if (!parent)
		return;
	span = span_slot(cascade, parent);
	span->child = number;
	span->is_child_consumer = is_consumer;
	join(cascade, span);
}

static void detect_burst(struct cascade_service *service, uint64_t round)
{
	if (round > CASCADE_WINDOW && service->failures >= BURST_FAILURES + BURST_FACTOR * service->usual) {
		if (!service->is_failing)
			service->onset_round = round;
		service->is_failing = true;
		service->high_round = round;
	} else if (round - service->high_round >= CASCADE_WINDOW) {
		service->is_failing = false;
	}
}

static void warn(struct cascade *cascade, int from, int to, policy_decision_fn *emit, void *user)
{
	struct cascade_service *upstream = &cascade->services[from], *downstream = &cascade->services[to];
	struct cascade_edge *edge = &cascade->edges[from][to];
	unsigned int followed = (unsigned int)__builtin_popcount(edge->followed);
	struct policy_decision decision;

	if (!edge->is_dependency || followed < FOLLOWED_MIN || 2 * followed < upstream->bursts)
		return;
	weft__policy_decide(&decision, "warn", downstream->name,
			    "Service %s is failing, and %s failed too after %u of its last %u bursts of failures",
			    upstream->name, downstream->name, followed, upstream->bursts);
	weft__policy_add_evidence(&decision, upstream->name, "failures", upstream->failures, upstream->usual);
	weft__policy_add_evidence(&decision, "followed", "bursts", followed, upstream->bursts);
	edge->is_warning = downstream->is_warned = true;
	emit(&decision, user);
}

/* Warns by the earlier bursts, and then counts the present one. */
static void follow_burst(struct cascade *cascade, int from, policy_decision_fn *emit, void *user)
{
	struct cascade_service *upstream = &cascade->services[from];
	bool is_onset = upstream->onset_round == cascade->round;

	if (!upstream->onset_round || cascade->round - upstream->onset_round > CASCADE_WINDOW)
		return;
	for (int to = 0; to < CASCADE_SERVICES; to++) {
		struct cascade_edge *edge = &cascade->edges[from][to];

		if (is_onset) {
			warn(cascade, from, to, emit, user);
			edge->followed = (uint16_t)(edge->followed << 1);
		}
		if (cascade->services[to].onset_round == cascade->round)
			edge->followed |= 1;
	}
	if (is_onset && upstream->bursts < BURSTS_KEPT)
		upstream->bursts++;
}

static void resolve(struct cascade_service *service, const char *why, policy_decision_fn *emit, void *user)
{
	struct policy_decision decision;

	weft__policy_decide(&decision, "warn", service->name, "The warning to %s ends: %s", service->name, why);
	weft__policy_set_outcome(&decision, POLICY_RESOLVED, "");
	service->is_warned = false;
	emit(&decision, user);
}

static bool keeps_warning(struct cascade *cascade, int to)
{
	bool is_kept = false;

	for (int from = 0; from < CASCADE_SERVICES; from++) {
		cascade->edges[from][to].is_warning &= cascade->services[from].is_failing;
		is_kept |= cascade->edges[from][to].is_warning;
	}
	return is_kept;
}

void weft__cascade_end_round(struct cascade *cascade, policy_decision_fn *emit, void *user)
{
	int count = 0;

	cascade->round++;
	for (; count < CASCADE_SERVICES && *cascade->services[count].name; count++)
		detect_burst(&cascade->services[count], cascade->round);
	for (int i = 0; i < count; i++)
		follow_burst(cascade, i, emit, user);
	for (int i = 0; i < count; i++) {
		struct cascade_service *service = &cascade->services[i];
		double rounds = service->is_failing ? USUAL_ROUNDS_FAILING : fmin((double)cascade->round, USUAL_ROUNDS);

		if (service->is_warned && !keeps_warning(cascade, i))
			resolve(service, "the services that it depends on fail no more than usual", emit, user);
		service->usual += (service->failures - service->usual) / rounds;
		service->failures = 0;
	}
}

void weft__cascade_withdraw(struct cascade *cascade, policy_decision_fn *emit, void *user)
{
	for (int i = 0; i < CASCADE_SERVICES; i++)
		if (cascade->services[i].is_warned)
			resolve(&cascade->services[i], "this member no longer runs the policy", emit, user);
}
