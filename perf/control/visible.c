/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From the call that registers a name, at each member in turn, until a lookup at every member has found it.
 */
#include "bench.h"

#include <weft/registry.h>

#define LOOK_NS 20000

void bench_visible(struct bench *bench)
{
	struct weft_control *controls[BENCH_CLIENTS_MAX] = {0};
	struct weft_instance instance;
	char name[BENCH_KEY_BYTES];
	uint64_t began_ns;

	for (int i = 0; i < bench->argument_count; i++)
		controls[i] = bench_connect(bench, bench->arguments[i]);
	while (bench->connections && bench_more(bench, began_ns = bench_now())) {
		struct weft_control *owner = controls[bench->begun % bench->connections];

		bench_key(bench->begun, name);
		name[0] = 'v';
		bench_check(weft_registry_register(owner, name, NULL, bench_deadline(), NULL));
		for (int i = 0; i < bench->argument_count; i++) {
			int rc;

			while ((rc = weft_registry_lookup(controls[i], name, NULL, &instance)) == -WEFT_ENOENT)
				bench_turn(bench, bench_now() + LOOK_NS);
			bench_check(rc);
		}
		weft_histogram_record(bench->latency, bench_now() - began_ns);
		bench_check(weft_registry_unregister(owner, name, bench_deadline()));
	}
}
