/* SPDX-License-Identifier: Apache-2.0 */
/* The stored state of a rollout, as YAML. Whatever is accepted can be run, stored and read again. */
#include <stdlib.h>
#include <string.h>
#include <weft_internal/adaptive/rollout.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct rollout rollout;
	static struct rollout_stage stage;
	static struct rollout_sample sample = {.leader = "a"};
	struct weft_value *value = NULL, *again = NULL;

	if (weft_value_from_yaml((const char *)data, size, NULL, NULL, &value) == 0 &&
	    weft__rollout_decode(value, &rollout) == 0) {
		if (weft__rollout_canaries(&rollout) > rollout.host_count ||
		    weft__rollout_encode(&rollout, &again) < 0 || weft__rollout_decode(again, &rollout) < 0)
			abort();
		memset(&stage, 0, sizeof stage);
		memcpy(sample.hosts, rollout.hosts, sizeof sample.hosts);
		sample.host_count = rollout.host_count;
		for (int i = 0; i < 4 * ROLLOUT_SAMPLES; i++)
			weft__rollout_observe(&rollout, &stage, &sample, &(struct policy_decision){0});
	}
	weft_value_free(&value);
	weft_value_free(&again);
	return 0;
}
