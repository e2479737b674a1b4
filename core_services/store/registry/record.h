/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An instance as it is stored and sent: a head, then its texts in the order of struct weft_instance, each filled up with NULs to
 * a multiple of 8 bytes. Little-endian. What follows them is ignored, so that a later version may add to it.
 */
#ifndef WEFT_REGISTRY_RECORD_H
#define WEFT_REGISTRY_RECORD_H

#include <weft/instance.h>

#define RECORD_TEXTS 10
#define WEIGHT_MAX 65535u
#define PROBE_MIN_MS 10u
#define PROBE_MAX_MS 600000u

struct instance_header {
	uint64_t token, since_ns, machine, pid_space;
	uint32_t pid, conditions, weight, load, load_max;
	uint32_t probe_interval_ms, probe_timeout_ms, probe_failures;
	uint8_t unique;
	uint8_t text_bytes[RECORD_TEXTS];
	/* weft_node_id of the peer; 0: not known. Members of the first release store 0, so no command may depend on it. */
	uint8_t node_id[5];
};

struct record {
	size_t len_bytes;
	uint8_t data[sizeof(struct instance_header) + sizeof(struct weft_instance)];
};

void weft__record_encode(const struct weft_instance *instance, struct record *out);
/* Reads each byte once, so that data may change meanwhile. False: it is none, and *out is garbage. */
bool weft__record_decode(const void *data, size_t len_bytes, struct weft_instance *out);
/* Encoding leaves it 0. */
void weft__record_set_node_id(struct record *record, uint64_t id);
/* Of a record that could be decoded. */
uint64_t weft__record_node_id(const void *data);

/* Whether what a process says of itself may be registered. -WEFT_EINVAL. */
int weft__instance_check(const struct weft_instance *instance);
/* Whether each of the labels "a,b,..." in wanted, which may be NULL, is among those in labels. */
bool weft__labels_include(const char *labels, const char *wanted);

#endif
