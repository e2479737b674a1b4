/* SPDX-License-Identifier: Apache-2.0 */
#include "scenario.h"
#include "suite.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/clock.h>
#include <weft/errors.h>

struct scenario scenario;
uint64_t scenario_probe_interval_ns;
static uint8_t pattern[WEFT_OVERLAY_MESSAGE_MAX + 256];

static void on_message(unsigned int host, const struct weft_overlay_message *message, void *user)
{
	int origin = weft_overlay_sim_host(scenario.sim, message->origin);
	struct host *self = &scenario.hosts[host];
	struct flow *flow = message->is_broadcast ? &self->broadcasts[origin] : &self->messages[origin];
	uint64_t number;

	(void)user;
	memcpy(&number, message->data, sizeof number);
	if (flow->boot_id != message->origin_boot_id)
		*flow = (struct flow){.boot_id = message->origin_boot_id,
				      .first = number - message->missed,
				      .next = number - message->missed};
	if ((number != flow->next + message->missed || (int)host == origin ||
	     memcmp((const uint8_t *)message->data + 8, pattern + number % 256, message->len_bytes - 8) != 0) &&
	    scenario.errors++ == 0)
		printf("h%u expected message %llu of h%d, and got %llu after %llu missed\n", host,
		       (unsigned long long)flow->next, origin, (unsigned long long)number,
		       (unsigned long long)message->missed);
	flow->next = number + 1;
	flow->delivered++;
	flow->missed += message->missed;
}

static void on_undelivered(unsigned int host, uint64_t member, uint64_t count, void *user)
{
	(void)member;
	(void)user;
	scenario.hosts[host].undelivered += count;
}

static void on_route(unsigned int host, const struct weft_overlay_route *route, void *user)
{
	(void)host;
	(void)user;
	scenario.route_count++;
	scenario.route = *route;
	for (unsigned int i = 0; i < route->hop_count; i++)
		scenario.hops[i] = (unsigned int)weft_overlay_sim_host(scenario.sim, route->hops[i]);
}

static bool is_formed(unsigned int running)
{
	for (unsigned int i = 0; i < running; i++) {
		bool is_settled;

		(void)weft_overlay_sim_topology(scenario.sim, i, &is_settled);
		if (!is_settled || weft_overlay_sim_count(scenario.sim, i, WEFT_OVERLAY_ALIVE) != running)
			return false;
	}
	return true;
}

void scenario_open(unsigned int host_count, unsigned int running, const char *topology)
{
	struct weft_overlay_sim_opts opts;

	weft_overlay_sim_opts_init(&opts, sizeof opts);
	opts.hosts = host_count;
	opts.seed = suite_seed();
	opts.topology = topology;
	opts.probe_interval_ns = scenario_probe_interval_ns;
	opts.on_message = on_message;
	opts.on_undelivered = on_undelivered;
	opts.on_route = on_route;
	for (size_t i = 0; i < sizeof pattern; i++)
		pattern[i] = (uint8_t)(i * 7 + i / 251);
	scenario = (struct scenario){.hosts = calloc(host_count, sizeof *scenario.hosts), .host_count = host_count};
	WEFT_ASSERT(scenario.hosts && weft_overlay_sim_open(&opts, &scenario.sim) == 0);
	for (unsigned int i = 0; i < running; i++)
		scenario_start(i, 0);
	for (int i = 0; i < 600 && !is_formed(running); i++)
		scenario_run(100 * MS);
	CU_ASSERT(is_formed(running));
	scenario_run(500 * MS);
}

void scenario_close(void)
{
	CU_ASSERT_EQUAL(scenario.errors, 0);
	CU_ASSERT_EQUAL(SCENARIO_TOTAL(malformed), 0);
	weft_overlay_sim_close(&scenario.sim);
	free(scenario.hosts);
}

void scenario_start(unsigned int host, unsigned int seed)
{
	memset(&scenario.hosts[host], 0, sizeof *scenario.hosts);
	WEFT_ASSERT(weft_overlay_sim_start(scenario.sim, host, 1) == 0);
	WEFT_ASSERT(host == seed || weft_overlay_sim_join(scenario.sim, host, seed) == 0);
}

void scenario_run(uint64_t duration_ns)
{
	WEFT_ASSERT(weft_overlay_sim_run(scenario.sim, duration_ns) == 0);
}

void scenario_cut(unsigned int a, unsigned int b)
{
	WEFT_ASSERT(weft_overlay_sim_set_latency(scenario.sim, a, b, WEFT_NEVER) == 0);
}

const char *scenario_line(unsigned int host_count, bool is_ring)
{
	static char text[16 * SENDERS_MAX];
	size_t len = 0;

	for (unsigned int i = 0; i + 1 < host_count + is_ring; i++)
		len += (size_t)snprintf(text + len, sizeof text - len, "%sh%u+h%u", i ? "," : "static:", i,
					(i + 1) % host_count);
	return text;
}

int scenario_send(unsigned int from, unsigned int to, size_t len_bytes)
{
	static uint8_t data[WEFT_OVERLAY_MESSAGE_MAX + 1];
	uint64_t *number = to == ALL ? &scenario.hosts[from].broadcast_count : &scenario.hosts[from].sent_to[to];
	int rc;

	memcpy(data, number, 8);
	memcpy(data + 8, pattern + *number % 256, len_bytes - 8);
	rc = to == ALL ? weft_overlay_sim_broadcast(scenario.sim, from, data, len_bytes)
		       : weft_overlay_sim_send(scenario.sim, from, to, data, len_bytes);
	*number += rc == 0;
	return rc;
}

unsigned int scenario_burst(unsigned int from, unsigned int to, size_t len_bytes, unsigned int count)
{
	unsigned int sent = 0;

	while (sent < count && scenario_send(from, to, len_bytes) == 0)
		sent++;
	return sent;
}

uint64_t scenario_stream(unsigned int from, unsigned int to, size_t len_bytes, unsigned int count)
{
	uint64_t elapsed_ns = 0;

	for (; (count -= scenario_burst(from, to, len_bytes, count)) && elapsed_ns < 60000 * MS; elapsed_ns += MS)
		scenario_run(MS);
	CU_ASSERT_EQUAL(count, 0);
	return elapsed_ns;
}

int scenario_ping(unsigned int from, unsigned int to)
{
	unsigned int before = scenario.route_count;
	int rc = weft_overlay_sim_ping(scenario.sim, from, to);

	if (rc < 0)
		return rc;
	for (int i = 0; i < 6000 && scenario.route_count == before; i++)
		scenario_run(MS);
	CU_ASSERT_EQUAL(scenario.route_count, before + 1);
	return scenario.route.status;
}

unsigned int scenario_complete(unsigned int origin)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < scenario.host_count; i++) {
		const struct flow *flow = &scenario.hosts[i].broadcasts[origin];

		count += weft_overlay_sim_is_running(scenario.sim, i) && i != origin &&
			 flow->delivered == scenario.hosts[origin].broadcast_count && !flow->missed;
	}
	return count;
}

uint64_t scenario_total(size_t offset)
{
	uint64_t total = 0, value;

	for (unsigned int i = 0; i < scenario.host_count; i++) {
		struct weft_overlay_stats stats;

		if (!weft_overlay_sim_is_running(scenario.sim, i))
			continue;
		weft_overlay_sim_stats(scenario.sim, i, &stats, sizeof stats);
		memcpy(&value, (const char *)&stats + offset, sizeof value);
		total += value;
	}
	return total;
}
