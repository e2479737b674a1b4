/* SPDX-License-Identifier: Apache-2.0 */
#include "path/migration/prober.h"

#include <sys/param.h>
#include <weft/assert.h>

#define FALLBACK_MISSES 3u
#define REPORTED_MISSES 7u
#define RETURN_REPLIES 8u                      /* in a row, so that a route which loses much stays unused */
#define WAIT_MAX_NS UINT64_C(250000000)        /* so that a fallback fits into the peer timeout several times */
#define SILENT_WAIT_MAX_NS UINT64_C(750000000) /* no route answers: more probes would only queue at a slow peer */
#define BLOCKED_WAIT_MAX_NS UINT64_C(8000000000)
#define PROMPTED_GAP_NS UINT64_C(100000000) /* between rounds that the peer's direct probes cause */
#define BIT(state) (1u << WEFT__PROBER_##state)

static void set_state(struct weft__prober *prober, enum weft__prober_state state)
{
	static const unsigned int next[] = {
		[WEFT__PROBER_IDLE] = BIT(PROBING),
		[WEFT__PROBER_PROBING] = BIT(IDLE) | BIT(PROBING) | BIT(DIRECT) | BIT(BLOCKED),
		[WEFT__PROBER_DIRECT] = BIT(CHECKING),
		[WEFT__PROBER_CHECKING] = BIT(DIRECT) | BIT(BLOCKED),
		[WEFT__PROBER_BLOCKED] = BIT(DIRECT),
	};

	WEFT_ASSERT(next[prober->state] & 1u << state);
	WEFT_ASSERT(state <= WEFT__PROBER_PROBING || (prober->own_port && prober->peer_port));
	prober->state = (uint8_t)state;
	if (state == WEFT__PROBER_BLOCKED)
		return;
	prober->misses = prober->replies = 0;
	prober->has_relayed_reply = false;
	prober->answered_round = prober->round;
	prober->due_ns = UINT64_MAX;
}

static uint64_t wait_max_ns(const struct weft__prober *prober)
{
	if (prober->state == WEFT__PROBER_BLOCKED)
		return BLOCKED_WAIT_MAX_NS;
	return prober->misses ? WAIT_MAX_NS : SILENT_WAIT_MAX_NS;
}

static bool begin_round(struct weft__prober *prober, uint64_t now_ns, uint64_t wait_ns)
{
	prober->round++;
	prober->round_ns = now_ns;
	prober->wait_ns = MIN(wait_ns, wait_max_ns(prober));
	prober->due_ns = now_ns + prober->wait_ns;
	return true;
}

static bool enter(struct weft__prober *prober, enum weft__prober_state state, uint64_t now_ns, uint64_t timeout_ns)
{
	set_state(prober, state);
	return begin_round(prober, now_ns, MIN(timeout_ns, WAIT_MAX_NS));
}

void weft__prober_init(struct weft__prober *prober)
{
	*prober = (struct weft__prober){.due_ns = UINT64_MAX};
}

bool weft__prober_start(struct weft__prober *prober, uint16_t own_port, uint64_t now_ns, uint64_t timeout_ns)
{
	WEFT_ASSERT(own_port && !prober->own_port);
	prober->own_port = own_port;
	return enter(prober, WEFT__PROBER_PROBING, now_ns, timeout_ns);
}

bool weft__prober_on_timeout(struct weft__prober *prober, uint64_t now_ns, uint64_t timeout_ns)
{
	if (prober->state == WEFT__PROBER_DIRECT)
		return enter(prober, WEFT__PROBER_CHECKING, now_ns, timeout_ns);
	/* The relayed route may have failed, and the direct one may work by now. */
	return prober->state == WEFT__PROBER_BLOCKED && now_ns - prober->round_ns >= WAIT_MAX_NS &&
	       begin_round(prober, now_ns, prober->wait_ns);
}

bool weft__prober_on_timer(struct weft__prober *prober, uint64_t now_ns)
{
	if (now_ns < prober->due_ns)
		return false;
	if (prober->has_relayed_reply)
		prober->replies = 0;
	prober->misses += prober->has_relayed_reply && prober->misses < UINT8_MAX;
	prober->has_relayed_reply = false;
	if (prober->misses >= FALLBACK_MISSES && prober->state != WEFT__PROBER_BLOCKED)
		set_state(prober, WEFT__PROBER_BLOCKED);
	return begin_round(prober, now_ns, 2 * prober->wait_ns);
}

static bool on_probe(struct weft__prober *prober, const struct weft__path_probe *probe, uint64_t now_ns,
		     uint64_t timeout_ns)
{
	/* An end that sends only ACKs has no timeout of its own to tell it that they are lost. */
	if (prober->state == WEFT__PROBER_DIRECT && probe->has_misses)
		return enter(prober, WEFT__PROBER_CHECKING, now_ns, timeout_ns);
	return prober->state == WEFT__PROBER_BLOCKED && probe->is_direct &&
	       now_ns - prober->round_ns >= PROMPTED_GAP_NS && begin_round(prober, now_ns, prober->wait_ns);
}

static bool on_direct_reply(struct weft__prober *prober, uint64_t now_ns)
{
	if (prober->state != WEFT__PROBER_BLOCKED || ++prober->replies == RETURN_REPLIES) {
		set_state(prober, WEFT__PROBER_DIRECT);
		return false;
	}
	prober->answered_round = prober->round;
	prober->has_relayed_reply = false;
	return begin_round(prober, now_ns, prober->wait_ns);
}

static bool on_reply(struct weft__prober *prober, const struct weft__path_probe *reply, uint64_t now_ns)
{
	/* Only rounds since the last change of state count, so that a replayed reply proves nothing. */
	if (reply->round - prober->answered_round - 1 >= prober->round - prober->answered_round)
		return false;
	if (!prober->peer_port) /* the peer sends probes when it gets a socket */
		set_state(prober, WEFT__PROBER_IDLE);
	else if (reply->is_direct)
		return on_direct_reply(prober, now_ns);
	else
		prober->has_relayed_reply = true;
	if (prober->has_relayed_reply && prober->state != WEFT__PROBER_BLOCKED)
		prober->due_ns = MIN(prober->due_ns, now_ns + WAIT_MAX_NS);
	return false;
}

bool weft__prober_receive(struct weft__prober *prober, const struct weft__path_probe *probe, uint64_t now_ns,
			  uint64_t timeout_ns)
{
	if (probe->port && !prober->peer_port) {
		prober->peer_port = probe->port;
		return prober->own_port && enter(prober, WEFT__PROBER_PROBING, now_ns, timeout_ns);
	}
	if (probe->port != prober->peer_port) /* from before the peer had its socket, whose port never changes */
		return false;
	return probe->is_reply ? on_reply(prober, probe, now_ns) : on_probe(prober, probe, now_ns, timeout_ns);
}

struct weft__path_probe weft__prober_probe(const struct weft__prober *prober, bool is_direct)
{
	return (struct weft__path_probe){.round = prober->round,
					 .port = prober->own_port,
					 .is_direct = is_direct,
					 .has_misses = prober->misses > 0};
}

bool weft__prober_stays_blocked(const struct weft__prober *prober)
{
	return prober->state == WEFT__PROBER_BLOCKED && prober->misses >= REPORTED_MISSES;
}
