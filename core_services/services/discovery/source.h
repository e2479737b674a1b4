/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sources of seeds. A new kind is one struct weft__source_kind, and its place in the list in source.c.
 */
#ifndef DISCOVERY_SOURCE_H
#define DISCOVERY_SOURCE_H

#include <weft/discovery.h>
#include <weft/errors.h>

#define WEFT__SEED_MAX 400
#define WEFT__SOURCE_OPTIONS_MAX 8
#define WEFT__SECOND_NS UINT64_C(1000000000)

struct weft__seeds {
	unsigned int count;
	uint64_t ttl_ns; /* for which asking again is of no use */
	char texts[WEFT_DISCOVERY_SEEDS_MAX][WEFT__SEED_MAX + 1];
};

/* Who asks a source, and how long he waits. */
struct weft__inquirer {
	char cluster[65], name[65], address[WEFT__SEED_MAX - 64];
	uint64_t timeout_ns;
	int stop_fd; /* once it can be read, nothing is waited for: -WEFT_ECANCELED */
};

struct weft__seed_source {
	const struct weft__source_kind *kind;
	const char *targets[WEFT_DISCOVERY_SEEDS_MAX]; /* at least one */
	unsigned int target_count;
	const char *options[WEFT__SOURCE_OPTIONS_MAX]; /* in the kind's order; NULL: not given */
	void *state;                                   /* the kind's */
};

/* All but check may wait. Each says what went wrong in the last error. */
struct weft__source_kind {
	const char *name, *usage;
	const char *options[WEFT__SOURCE_OPTIONS_MAX];
	int (*check)(const struct weft__seed_source *source);
	int (*ask)(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds);
	/* Makes him known, or keeps him so, and tells after how long that is due again. May be NULL. */
	int (*announce)(struct weft__seed_source *source, const struct weft__inquirer *who, uint64_t *again_ns);
	/* Whether announce is to be called. NULL: it is. */
	bool (*announces)(const struct weft__seed_source *source);
	/* Of one that has state: withdraws him, and frees it. */
	void (*leave)(struct weft__seed_source *source, const struct weft__inquirer *who);
};

extern const struct weft__source_kind weft__static_source, weft__dns_source, weft__etcd_source, weft__consul_source,
	weft__kubernetes_source;

struct weft__sources {
	unsigned int count;
	struct weft__seed_source list[WEFT_DISCOVERY_SOURCES_MAX];
	char words[];
};

/* text may be NULL. Gives, for free(3). */
int weft__sources_parse(const char *text, struct weft__sources **out);
/* A whole number from 1 to max; else 0. */
unsigned int weft__source_number(const char *text, unsigned int max);
/* The source's state, zeroed at first. NULL: -WEFT_ENOMEM. */
void *weft__source_state(struct weft__seed_source *source, size_t size_bytes);
/* These check the value of an option, which may be NULL. -WEFT_EINVAL. */
int weft__source_check_net(const struct weft__seed_source *source, const char *net);
int weft__source_check_ttl(const struct weft__seed_source *source, const char *ttl);
/* In seconds, rounded up; for NULL the default. 0: it is not valid. */
unsigned int weft__source_ttl(const char *ttl);
uint64_t weft__source_renewal_ns(unsigned int ttl_s);
/* The one word of ASCII in a file, without the white space around it. Errors name the file, never its content. */
int weft__read_word(const char *path, char *out, size_t size_bytes);
/* A number that changes when the file is written, replaced or removed. path may be NULL. */
uint64_t weft__file_stamp(const char *path);

/* Whether it is one word of ASCII, and not too long. */
bool weft__seed_is_plain(const char *seed);
/* Unless it is not plain, is there already, or is one too many. */
void weft__seeds_add(struct weft__seeds *seeds, const char *seed);

#endif
