/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whole nodes with default options on a simulated switch, and what they carry in virtual time.
 */
#ifndef RACK_H
#define RACK_H

#include <weft/histogram.h>
#include <weft/simulation.h>
#include <weft/weft.h>

#define RACK_HOSTS_MAX 101u
#define RACK_ATTACHED_MAX 4u /* workers of a host, beside its own */
#define RACK_MIXED 0u        /* as a size: from 64 B to 1 MiB, uniform in the logarithm */

/* With RACK_ACROSS_SPINE, each odd host sends to the one before it, and all share a spine as fast as one link. */
enum rack_pattern { RACK_FAN_IN, RACK_FAN_OUT, RACK_ALL_TO_ALL, RACK_ACROSS_SPINE };

struct rack_case {
	const struct rack_workload *workload;
	enum rack_pattern pattern;
	unsigned int peers; /* of host 0 */
	unsigned int gbits, rtt_us, mtu;
	unsigned int size;
	unsigned int buffer_kib, ecn_kib; /* of each switch port; ecn_kib 0: it marks nothing */
	unsigned int loss_ppm;
	const char *driver;     /* whose settings the hosts have: dpdk, ud, member, udp or udp-stock */
	unsigned int spray_us;  /* the most random delay of each packet, which reorders them */
	unsigned int stall_us;  /* the longest time for which a host is descheduled; each is, for a tenth of the time */
	unsigned int span_us;   /* of the measurement, and half of it of the warm-up; 0: by the amount of data */
	const char *sizes_file; /* for rack_heavy_tail: equally likely sizes, one per line; NULL: its own */
};

struct rack_result {
	double gbits;   /* of payload, through each saturated link */
	double slowest; /* flow, against the mean */
	uint64_t wrong; /* messages that were missing, altered or out of order, and failures */
	uint64_t refused, dropped, retransmitted;
	uint64_t queue_bytes; /* p99, in front of host 0 */
	double mean, p99;     /* of the workload's samples, if it takes any */
};

/* Data from one host to another. */
struct rack_flow {
	unsigned int from, to;
	uint64_t sent, received, bytes;
	struct weft_sender *sender;
	void *user;
};

struct rack_workload {
	const char *name;
	void (*open_host)(unsigned int host);
	void (*open_flow)(struct rack_flow *flow);
	void (*close)(void); /* before the nodes; may be NULL */
	void (*start)(void); /* after the flows are open; may be NULL */
	/* Whether all that was offered has arrived, which the run waits for after its measurement; may be NULL */
	bool (*is_done)(void *unused);
};

extern struct rack {
	const struct rack_case *c;
	struct weft_simulation *simulation;
	struct weft_node *nodes[RACK_HOSTS_MAX];
	struct weft_worker *workers[RACK_HOSTS_MAX * (1 + RACK_ATTACHED_MAX)];
	unsigned int worker_count;
	char names[RACK_HOSTS_MAX][8];
	struct rack_flow flows[RACK_HOSTS_MAX][RACK_HOSTS_MAX];
	uint64_t seed, wrong;
	struct weft_clock *clock;
	uint64_t start_ns, end_ns;      /* of the measurement */
	struct weft_histogram *samples; /* in thousandths of the workload's unit */
	bool is_over;
} rack;

/* A channel with a handler; one with a place hook; requests with replies of the case's size. */
extern const struct rack_workload rack_channel, rack_placed, rack_replies;
extern const struct rack_workload rack_topic, rack_cache, rack_mpi;
/* Streams, while host 1 sends an urgent message each millisecond, or the last host a request every 20 us. Samples are in us. */
extern const struct rack_workload rack_urgent, rack_requests;
/* Each millisecond, host 0 asks all others for a reply of the case's size. Samples are the us until the last reply. */
extern const struct rack_workload rack_gather;
/* Random sizes at random times, at 80 % load. Samples are the times of small messages, as multiples of an idle network's. */
extern const struct rack_workload rack_heavy_tail;

struct rack_result rack_run(const struct rack_case *c, uint64_t seed);
/* Adds a worker to the host. It ends with the node. */
struct weft_worker *rack_attach(unsigned int host, const char *name);
/* The flow's message number `sent`, which the caller counts once it is accepted. Borrowed until the next call. */
const void *rack_message(const struct rack_flow *flow, size_t *len_bytes);
/* Checks and counts such a message, and returns its flow. */
struct rack_flow *rack_receive(unsigned int host, const void *data, size_t len_bytes);

#endif
