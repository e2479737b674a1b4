/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding the instances that a member has to probe.
 */
#include "runner/front/probes.h"

#include "registry/record.h"
#include "state/session.h"

#define RECORDS_A_TURN 256u
#define PAUSE_NS UINT64_C(100000)

static const struct store *store_of(const struct probes *probes)
{
	return weft__state_store(weft__replica_state(probes->replica));
}

bool weft__probes_serve(const struct probes *probes, uint64_t session)
{
	const struct session *found = weft__session_find(weft__replica_state(probes->replica), session);

	return found && found->member == weft__replica_id(probes->replica);
}

static void consider(struct probes *probes, const struct version *record)
{
	struct weft_instance instance;

	if (version_is_live(record) && weft__probes_serve(probes, record->owner) &&
	    weft__record_decode(version_value(record), record->value_bytes, &instance) && *instance.probe)
		weft__probe_ensure(probes, version_key(record), &instance);
	else
		weft__probe_end(probes, version_key(record));
}

static void go_on_soon(struct probes *probes)
{
	if (!weft_timer_is_set(&probes->go_on))
		weft_timer_set(probes->worker, &probes->go_on, weft_worker_renew_now(probes->worker) + PAUSE_NS);
}

static void sweep(struct probes *probes)
{
	for (unsigned int count = 0; count < RECORDS_A_TURN; count++) {
		struct key after = {probes->swept, probes->swept_bytes};
		const struct version *record = weft__store_next(store_of(probes), RECORDS_PREFIX, after);

		if (!record) {
			probes->sweeping = false;
			break;
		}
		consider(probes, record);
		probes->swept_bytes = record->key_bytes;
		memcpy(probes->swept, version_key(record).data, record->key_bytes);
	}
	go_on_soon(probes);
}

void weft__probes_sweep(struct probes *probes)
{
	probes->sweep_due = true;
	go_on_soon(probes);
}

void weft__probes_replaced(struct probes *probes)
{
	const struct store *store = store_of(probes);

	probes->next_change = weft__history_seek(store, weft__store_revision(store) + 1);
	weft__probes_sweep(probes);
}

void weft__probes_applied(struct probes *probes)
{
	const struct store *store = store_of(probes);
	struct change change;

	for (unsigned int count = 0; count < RECORDS_A_TURN; probes->next_change++) {
		int rc = weft__history_at(store, probes->next_change, &change);

		if (rc == -WEFT_ECOMPACTED)
			weft__probes_replaced(probes);
		if (rc < 0)
			return;
		if (key_has_prefix(version_key(change.version), RECORDS_PREFIX)) {
			consider(probes, change.version);
			count++;
		}
	}
	go_on_soon(probes);
}

static void go_on(struct weft_timer *timer, void *user)
{
	struct probes *probes = user;

	(void)timer;
	weft__probes_applied(probes);
	if (probes->sweep_due && !probes->sweeping) {
		probes->sweep_due = probes->crowded = false;
		probes->sweeping = true;
		probes->swept_bytes = 0;
	}
	if (probes->sweeping)
		sweep(probes);
}

void weft__probes_open(struct probes *probes, struct replica *replica, struct weft_node *node)
{
	*probes = (struct probes){.replica = replica, .node = node, .worker = weft_node_worker(node, 0)};
	weft_list_init(&probes->all);
	weft_list_init(&probes->channels);
	weft_timer_init(&probes->go_on, go_on, probes);
	weft__probes_replaced(probes);
}

void weft__probes_close(struct probes *probes)
{
	weft__probe_end_all(probes);
	weft_timer_cancel(probes->worker, &probes->go_on);
}
