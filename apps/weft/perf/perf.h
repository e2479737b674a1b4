/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the tests of `weft perf` share. Most have two sides: the server runs in a child process until it is stopped, the
 * client measures. Others make their own processes.
 */
#ifndef PERF_H
#define PERF_H

#include "bare.h"
#include "common/cluster.h"
#include "common/stream.h"
#include "payload.h"
#include "perf/sample.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/types.h>
#include <weft/histogram.h>
#include <weft/weft.h>

#define PERF_CHANNEL "perf"
#define PERF_WINDOW_MAX 1024
#define PERF_FIGURES 12
#define PERF_DISTRIBUTIONS 6
#define PERF_SERVER "perf-server" /* node names of the sides that are started on their own */
#define PERF_CLIENT "perf-client"
#define PERF_PROCESSES_MAX 64
#define PERF_WORKERS_MAX 64
#define PERF_STREAMS_MAX 32
#define PERF_RATE_MAX 1000000000
#define PERF_MS UINT64_C(1000000)

/* Who sends to whom. The client has rank 0, the servers the ranks from 1. */
enum perf_pattern { PERF_ONE_WAY, PERF_BOTH_WAYS, PERF_INCAST, PERF_ALL_TO_ALL, PERF_PATTERNS };
extern const char *const perf_pattern_names[PERF_PATTERNS];

struct perf_opts {
	size_t len_bytes;
	unsigned int window; /* messages or requests in flight; sends in a burst */
	unsigned int count;  /* readers, links, pairs */
	double seconds;
	int core_client, core_server; /* -1: not pinned */
	enum weft_idle idle;
	enum weft_pages pages;
	size_t memory_max_bytes; /* of a node; 0: the default */
	bool urgent;             /* priority of the channel */
	bool touch;              /* payload written by the sender and read by the receiver */
	bool json;
	const char *test_apart;          /* its name, where each side is started on its own; else NULL */
	const char *driver;              /* NULL: this machine's own */
	bool network;                    /* the sides meet over one, and not on this machine */
	const char *beside;              /* a network by which they could meet, too; NULL: none */
	const char *faults;              /* of the driver; NULL: none */
	struct stream_networks networks; /* where */
	const char *runtime_dir;         /* NULL: this machine's own */
	int told_fd;                     /* of a server: who wants to know where it listens; 0: nobody */
	uint64_t linger_ns;              /* of a node; 0: the default */
	const char *to[PERF_PROCESSES_MAX - 1];
	unsigned int to_count;
	bool by_name; /* to has names of members, and all sides use the network that weftd shares (agent.h) */
	const char *origin,
		*granted_test; /* in an agent: the host that has asked for it, and the test that it may serve */
	bool is_single;        /* the command's only measurement, so a signal ends it with a summary */
	uint64_t interval_ns;  /* between two reports; 0: none */
	bool describe_hosts;   /* add each host's hardware and noise to the result */

	bool traffic;  /* the traffic generator runs the test (traffic.h), with the fields below */
	uint64_t rate; /* messages per second of all streams together; 0: closed loop */
	enum perf_pattern pattern;
	unsigned int processes, rank, workers, streams;
	unsigned int split_streams; /* the --streams that have become workers; 0: none */
	bool has_own_ports;         /* each of the client's workers has a node, and so a UDP port, of its own */
	uint64_t id;                /* keeps the topics and blobs of different runs apart */
	bool is_local;              /* the client has started the servers, and no weftd is used */
};

struct perf_control;
struct perf_transport;

/* One side of a running test. */
struct perf_side {
	const struct perf_opts *opts;
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_sender *peer; /* to the other side */
	char peer_name[64];
	pid_t peer_pid;         /* the client's view of the server */
	unsigned char *payload; /* opts->len_bytes of it */
	uint64_t answered;      /* messages or requests that this side has answered */
	void *allocation;       /* that holds the payload */
	int lost;               /* 0, or why a sender has lost the other side */
	char lost_peer[64];
	bool cancelled;                    /* a server's client is done or gone */
	struct perf_control *control;      /* a client's connection to `weft perf serve`, or NULL */
	uint64_t cpu_ns[2];                /* of client and server when they had connected */
	struct cluster cluster;            /* with by_name: the connection to weftd, */
	char member[WEFT_NAME_MAX + 1];    /* its name, */
	char address[STREAM_PEERS_MAX];    /* and where other hosts reach the node */
	struct perf_traffic *traffic;      /* the traffic generator's workers, or NULL */
	struct perf_counters counters;     /* of peer, without the traffic generator */
	struct perf_monitor *monitor;      /* a client's, between hosts */
	struct weft_histogram *partial_ns; /* gets the workers' uncollected latencies when they stop; may be NULL */
};

struct perf_result {
	struct weft_histogram *latency_ns; /* round trips */
	double rate;                       /* messages or requests a second */
	double bytes_per_second;
	uint64_t messages; /* during which the CPU time was taken; 0: not counted */
	bool is_partial;   /* the test was cut short, and this is what it had measured */
	json_t *details;   /* further fields of the JSON result */
	/* Whatever else a test has measured, by the names that JSON has for it. */
	struct {
		const char *name;
		double value;
	} figures[PERF_FIGURES];
	unsigned int figure_count;
	struct {
		const char *name;
		struct weft_histogram *ns;
	} distributions[PERF_DISTRIBUTIONS];
	unsigned int distribution_count;
};

/* What of the machine itself is measured beside a test. */
enum perf_floor {
	PERF_FLOOR_NONE,
	PERF_FLOOR_ROUND_TRIP, /* the bare ping-pong of the same size */
	PERF_FLOOR_ONE_WAY,    /* messages of about the same size in a bare ring, or whole buffers */
};

struct perf_test {
	const char *name, *help;
	size_t default_len_bytes, max_len_bytes; /* 0: takes no size */
	unsigned int default_window;             /* 0: takes no window */
	unsigned int default_count, max_count;   /* 0: takes no count */
	enum perf_floor floor;
	bool urgent; /* is the priority of its channel */
	bool over_networks;
	/* Sets the handler of the server's channel; the server then turns until it is stopped. 0 or a negative code. */
	int (*serve)(struct perf_side *side);
	int (*measure)(struct perf_side *side, struct perf_result *result);
	/* The whole test, for one that makes its own processes; else NULL. */
	int (*run)(const struct perf_opts *opts, struct perf_result *result);
	const struct perf_transport *transport; /* for the traffic generator; NULL: it cannot run this test */
	size_t min_len_bytes;
	bool sweeps; /* its result is a round trip, a rate or both */
};

extern const struct perf_test perf_lat, perf_rate, perf_bw, perf_rpc, perf_loan, perf_fanout, perf_wake, perf_idle,
	perf_open, perf_mix, perf_pairs, perf_death, perf_soak, perf_move, perf_job, perf_topic, perf_cache,
	perf_cluster;

/* A finished run, to be printed. */
struct perf {
	const struct perf_test *test;
	struct perf_opts opts;
	bool has_len, has_window, has_count, has_cores;
	bool skips_baseline; /* a sweep has it already */
	double line_before_ns, line_after_ns;
	bool floor_timed_out;
	struct weft_histogram *floor_ns; /* the bare ping-pong of the same size; NULL when it cannot be had */
	struct floor_rate floor_rate;    /* messages 0: it cannot be had */
	struct perf_result result;
};

/* ---- perf.c ---- */
/* NULL if there is none. */
const struct perf_test *perf_test_find(const char *name);

/* ---- measure.c ---- */
/* Runs the test once, with its baseline. Gives perf->result, also on failure; perf_measure_end frees it. */
int perf_measure(struct perf *perf);
void perf_measure_end(struct perf *perf);

/* ---- serve.c ---- */
/* `weft perf serve`. Returns the exit status. */
int perf_serve(const struct perf_opts *opts);
/* A server for one measurement, in a process of its own. Returns the exit status. */
int perf_serve_once(const struct perf_opts *opts, const char *name);

/* ---- monitor.c ---- */
/* Call it once the side has connected. It does nothing except in the client of a test between hosts that counts messages. */
int perf_monitor_start(struct perf_side *side);
/* Adds the flows and intervals to the result of a test that has ended with this status. Keeps the last error. */
void perf_monitor_end(struct perf_side *side, int status, struct perf_result *result);

/* ---- host.c ---- */
/* Remembers the CPUs that the process may use. Call it before any thread is pinned. */
void perf_cpus_init(void);
unsigned int perf_cpus_count(void);
/* The allowed CPU that comes `offset` after `first`, wrapping around; -1 if first is. */
int perf_cpu_after(int first, unsigned int offset);
/* Lets the calling thread run on all of them. */
void perf_unpin(void);
/* The CPU time of all threads of a process; pid 0 is this one. */
uint64_t perf_cpu_ns(pid_t pid);
/* The hardware, and the noise on a core (-1: any) during a part of `seconds`. Gives. */
json_t *perf_host_describe(int core, double seconds);
/* Only the noise. Gives. */
json_t *perf_noise(int core, double seconds);
/* noisy is the "noisy_hosts" of a report: the share of time that each has lost. A quiet host is not added. */
void perf_noise_note(json_t *noisy, const char *host, double percent);
/* One warning for all of them. The names have no markup. */
void perf_noise_warn(FILE *file, json_t *noisy);

/* ---- baseline.c ---- */
/* Measures the floor that belongs to the test, if the machine lets it. */
void perf_baseline_measure(struct perf *perf);

/* ---- job.c ---- */
/* The whole of `weft perf job`, as one rank. Returns the exit status. */
int perf_job_main(const struct perf_opts *opts);

/* ---- print.c ---- */
/* Gives. */
json_t *perf_to_json(const struct perf *perf);
void perf_print_text(const struct perf *perf);

/* ---- result.c ---- */
int perf_result_open(struct perf_result *result);
void perf_result_close(struct perf_result *result);
/* Adds a figure; the name ends in its unit and is kept. */
void perf_figure(struct perf_result *result, const char *name, double value);
/* Adds a distribution, which stays the result's; -WEFT_ENOMEM. */
int perf_distribution(struct perf_result *result, const char *name, struct weft_histogram **out);
/* Adds the CPU time per message; server_ns is 0 if it is not known. */
void perf_figure_cpu(struct perf_result *result, uint64_t client_ns, uint64_t server_ns);
/* Adds the cipher of the sender, which may be NULL, if it has one. */
void perf_result_cipher(struct perf_result *result, const struct weft_sender *sender);
void perf_record_ticks(struct weft_histogram *histogram, uint64_t ticks);

/* ---- process.c ---- */
/* Names of a test's nodes: "perf-PID-role". */
void perf_name(char out[64], const char *role);
/* A child with a side called name, which serves until it is stopped. The caller has no threads yet. */
int perf_child_start(const struct perf_opts *opts, const char *name, const char *peer, int core,
		     int (*serve)(struct perf_side *side), pid_t *out);
/* Gently, or at once. */
void perf_child_stop(pid_t child, int with_signal);
/* A server and this process as its client. */
int perf_pair(const struct perf_opts *opts, int (*serve)(struct perf_side *side),
	      int (*measure)(struct perf_side *side, struct perf_result *result), struct perf_result *result);

/* ---- network.c ---- */
/* What --driver, --to and --peers say. Bad usage ends the process. */
/* Chooses two cores by the host's plan, and may claim those that this side uses until the process exits. */
void perf_choose_cores(struct perf_opts *opts, bool claims);
void perf_network_driver(struct perf_opts *opts, const char *name);
void perf_network_to(struct perf_opts *opts, const char *address);
/* Splits addresses in place, and keeps them. */
void perf_network_peers(struct perf_opts *opts, char *addresses);
/* "none", "key" or "tls". */
const char *perf_network_security(const struct perf_opts *opts);
/* With certificates, finds the name in ours, which perf_network_name puts before node names. */
int perf_network_identify(const struct perf_opts *opts);
void perf_network_name(char out[64], const char *name);
/* How a side's node is opened. */
void perf_network_node(const struct perf_opts *opts, struct weft_node_opts *node_opts);
/* A server on this machine listens where it likes, and tells it its client: before it is started; in it, once its node is
 * open; and by the client. Nothing of it happens without a network. */
struct perf_offer {
	int fd, fds[2];
	char listen[96];
	char runtime_dir[32]; /* of a server behind faults; "": it has none */
};
int perf_network_offer(struct perf_opts *server, struct perf_offer *offer);
int perf_network_tell(const struct perf_side *side);
int perf_network_take(struct perf_offer *offer, const char *server_name, struct perf_opts *client);
/* The server has ended. */
void perf_network_end(const struct perf_offer *offer);
/* Whether the driver makes faults, as fault+udp does. */
bool perf_network_is_faulty(const struct perf_opts *opts);
/* This process as the client of a server elsewhere; and as that server, for one client. */
int perf_network_far(const struct perf_opts *opts, int (*measure)(struct perf_side *side, struct perf_result *result),
		     struct perf_result *result);
/* The faults by which the best way breaks, for move. */
const char *perf_network_cut(const struct perf_opts *opts);
/* Closes the node of that side, and opens another. */
int perf_network_anew(struct perf_side *side);
int perf_network_serve(const struct perf *perf);

/* ---- side.c ---- */
/* Opens node and channel; the other side is called peer_name. */
int perf_side_open(struct perf_side *side, const struct perf_opts *opts, const char *name, const char *peer_name,
		   int core);
/* Its two steps. The second uses side->opts as they are by then. */
int perf_side_open_node(struct perf_side *side, const struct perf_opts *opts, const char *name, int core);
int perf_side_open_channel(struct perf_side *side, const char *peer_name);
/* Opens the sender to the other side and waits for it. */
int perf_side_connect(struct perf_side *side);
/* The same for any channel and peer. */
int perf_connect(struct perf_side *side, struct weft_channel *channel, const char *peer, struct weft_sender **out);
/* A turn, which may sleep. Fails if the other side is gone: senders would wait for its return. */
int perf_wait(struct perf_side *side);
/* Returns rc, or, if that is a failure and the other side is lost, the error that says so. */
int perf_explain(const struct perf_side *side, int rc);
void perf_side_close(struct perf_side *side);
/* Writes the payload, and reads one: what --no-touch leaves out. */
static inline void perf_write(const struct perf_side *side, unsigned char *to, unsigned char value)
{
	if (side->opts->touch)
		floor_payload_write(to, side->opts->len_bytes, value);
}

static inline uint64_t perf_read(const struct perf_side *side, const void *from, size_t len_bytes)
{
	return side->opts->touch ? floor_payload_read(from, len_bytes) : 0;
}

/* Where results of reads go, so that no compiler leaves them out. */
extern uint64_t perf_sink;
/* A server's answer, from its handler: the payload to the other side, now or when there is memory for it. */
void perf_answer(struct perf_side *side, size_t len_bytes);
/* A loan, once there is memory for it; 0 or a negative code. */
int perf_loan_get(struct perf_side *side, size_t len_bytes, struct weft_loan **out);
uint64_t perf_now(void);
/* 48 bits, which is short enough for a name. */
uint64_t perf_random_id(void);

/* ---- lat.c: round trips, also for tests that look how they fare beside something ---- */
/* Answers each message of the channel, to the other side. */
int perf_lat_serve(struct perf_side *side);
/* The client: connects, and takes the answers. */
int perf_lat_connect(struct perf_side *side);
/* Round trips for so long, the first tenth not counted. */
int perf_lat_run(struct perf_side *side, double seconds, struct weft_histogram *out);
/* The same, with `beside` called after each turn, within the time that is measured; 0 or a negative code, which ends the
 * run. */
typedef int perf_beside_fn(void *user);
int perf_lat_run_beside(struct perf_side *side, double seconds, struct weft_histogram *out, perf_beside_fn *beside,
			void *user);

#endif
