/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Instances, and policies for picking one. An instance is the record of one process under one name in the registry
 * (weft/registry.h). In libweft-control.so.
 */
#ifndef WEFT_INSTANCE_H
#define WEFT_INSTANCE_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

#define WEFT_INSTANCES_MAX 1024 /* under one name */

/* Why an instance gets no new work. An instance without these conditions is available. A dead instance is removed. */
enum weft_condition {
	WEFT_UNHEALTHY = 1 << 0,  /* its probe fails, or has not passed yet */
	WEFT_OVERLOADED = 1 << 1, /* the load that it reports is above its load_max */
	WEFT_DRAINING = 1 << 2,
	WEFT_ANY_CONDITION = WEFT_UNHEALTHY | WEFT_OVERLOADED | WEFT_DRAINING,
};

/* Plain data, which may be copied. Texts end with a NUL; most fields are those of weft_register_opts. */
struct weft_instance {
	/* The revision at which it was registered. It is unique, and higher for each later instance */
	uint64_t token;
	uint64_t since_ns;  /* when that was, since 1970, by its member's clock */
	uint64_t machine;   /* equal for processes on one kernel */
	uint64_t pid_space; /* equal where pid means the same process; 0: not known */
	uint32_t pid;
	uint32_t conditions; /* weft_condition bits */
	uint32_t weight, load, load_max;
	uint32_t probe_interval_ms, probe_timeout_ms, probe_failures;
	bool unique;
	char name[136]; /* NAMESPACE/NAME */
	char peer[136];
	char addresses[256];
	char endpoint[256];
	char capabilities[256];
	char tags[256];
	char probe[72];
	char program[72];
	char member[72], zone[72]; /* where its session was opened */
};

enum weft_pick {
	WEFT_PICK_OLDEST, /* the same for all callers; for a unique name, its owner */
	WEFT_PICK_ROUND_ROBIN,
	WEFT_PICK_WEIGHTED,          /* at random, in proportion to weight */
	WEFT_PICK_LEAST_LOADED,      /* of two random instances, the one with less reported load for its weight */
	WEFT_PICK_LEAST_OUTSTANDING, /* likewise, but by a route's requests in flight (weft/route.h) */
	WEFT_PICK_NEAREST,           /* round robin on this host; if there is none, in this zone; else among all */
};

/* What one caller remembers between picks. */
struct weft_picker {
	enum weft_pick policy;
	uint32_t next;  /* private to weft */
	uint64_t draws; /* private to weft */
};

/* Initialises a picker. Give each caller a different seed, such as weft_node_incarnation, or all will pick alike.
 * Thread: any. */
WEFT_API void weft_picker_init(struct weft_picker *picker, enum weft_pick policy, uint64_t seed);

WEFT_END_DECLS

#endif
