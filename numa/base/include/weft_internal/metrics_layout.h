/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The layout of counter memory, which libweft.so writes and libweft-telemetry.so reads; not installed.
 *
 * Each process has one System V segment: a header, then records. A record keeps its place and size for good, so a reader can
 * walk them while they are opened and closed. See docs/decisions/0086-counters-in-system-v-memory.md.
 */
#ifndef WEFT_INTERNAL_METRICS_LAYOUT_H
#define WEFT_INTERNAL_METRICS_LAYOUT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <string.h>
#include <sys/stat.h>
#include <weft_internal/metrics_table.h>

#define WEFT__METRICS_MAGIC UINT64_C(0x3174656d74666577) /* "weftmet1" */
#define WEFT__METRICS_UNIT 64u                           /* a cache line: records of two threads never share one */
#define WEFT__METRICS_UNITS_MAX 255u
#define WEFT__METRICS_MAX_BYTES ((size_t)256 << 20)

struct weft__metrics_header {
	uint64_t magic;
	uint64_t netns;
	_Atomic uint32_t used_bytes; /* with this header */
	_Atomic uint32_t is_daemon;
	char program[40];
};

/*
 * Strings follow the values, each ending in a zero. In a group's record they are the values of its labels. In an application's
 * they are the name, the help text, and each label's name and value.
 */
struct weft__metrics_record {
	_Atomic uint32_t sequence; /* odd while it is open */
	uint32_t next_free;
	uint8_t units;
	uint8_t group; /* enum weft__metric_group */
	uint16_t type; /* of an application's record: enum weft_metric_type */
	uint16_t value_count, text_bytes;
	uint64_t values[];
};

_Static_assert(sizeof(struct weft__metrics_header) == WEFT__METRICS_UNIT, "records are aligned");

/* Each power of two is cut into 16 buckets. A bucket includes its upper bound, as Prometheus's do. */
#define WEFT__BUCKET_BITS 4u
#define WEFT__BUCKETS (((65u - WEFT__BUCKET_BITS) << WEFT__BUCKET_BITS) + 1)

struct weft__histogram_values {
	uint64_t sum, max, inverted_min; /* inverted, so that all zeros is an empty histogram */
	uint64_t buckets[WEFT__BUCKETS];
};

static inline unsigned int weft__bucket_of(uint64_t value)
{
	uint64_t below = value - 1;
	unsigned int shift = 63 - WEFT__BUCKET_BITS - (unsigned int)__builtin_clzll(below | 1u << WEFT__BUCKET_BITS);

	return value ? (shift << WEFT__BUCKET_BITS) + (unsigned int)(below >> shift) + 1 : 0;
}

static inline double weft__bucket_bound(unsigned int bucket)
{
	unsigned int steps = 1u << WEFT__BUCKET_BITS;

	if (bucket < steps)
		return bucket;
	return (double)(steps + bucket % steps) * (double)(UINT64_C(1) << (bucket / steps - 1));
}

/* Identifies the caller's network namespace, which is what weft calls a host. 0 without /proc. */
static inline uint64_t weft__metrics_netns(void)
{
	struct stat status;

	return stat("/proc/thread-self/ns/net", &status) == 0 ? status.st_ino : 0;
}

/* A segment's size modulo 4096. It spares readers from attaching other programs' and other namespaces' segments. */
static inline size_t weft__metrics_size_tag(uint64_t netns)
{
	return netns % 2048 * 2 + 1;
}

static inline bool weft__has_suffix(const char *name, const char *suffix)
{
	size_t len = strlen(name), suffix_len = strlen(suffix);

	return len >= suffix_len && strcmp(name + len - suffix_len, suffix) == 0;
}

static inline bool weft__is_label_name(const char *name)
{
	size_t len = 0;

	while ((name[len] >= 'a' && name[len] <= 'z') || name[len] == '_' ||
	       (len && name[len] >= '0' && name[len] <= '9'))
		len++;
	return len > 0 && len < 128 && !name[len] && strncmp(name, "__", 2) != 0 && strcmp(name, "le") != 0 &&
	       strcmp(name, "quantile") != 0;
}

/* The endings that Prometheus adds to a histogram's name would collide with it. */
static inline bool weft__is_metric_name(const char *name, bool is_counter)
{
	return weft__is_label_name(name) && weft__has_suffix(name, "_total") == is_counter &&
	       !weft__has_suffix(name, "_bucket") && !weft__has_suffix(name, "_count") &&
	       !weft__has_suffix(name, "_sum");
}

#endif
