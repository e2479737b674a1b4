/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A server and open-loop clients under the virtual clock. Handlers take virtual time, in which the clients go on. Each request is
 * checked to run at most once, to end exactly once, and to fail only for a true cause.
 */
#ifndef SERVICE_SIM_H
#define SERVICE_SIM_H

#include <weft/random.h>
#include <weft/simulation.h>
#include <weft/weft.h>

#define US UINT64_C(1000)
#define MS (1000 * US)
#define SECOND (1000 * MS)
#define CLIENTS 4u /* by default */
#define CLIENTS_MAX 24u
#define REPLY_MAX_BYTES 500000u /* in most tests */
#define PAYLOAD_MAX_BYTES (8u << 20)

struct request {
	unsigned int client;
	uint64_t handler_ns;
	uint64_t timeout_ns;               /* 0: none */
	size_t request_bytes, reply_bytes; /* up to PAYLOAD_MAX_BYTES */
	bool is_deferred;                  /* it is served from the program's own queue */

	struct weft_op *op;
	struct weft_call *call;
	struct weft_list in_queue;
	uint64_t sent_ns, started_ns, replied_ns, canceled_ns, ended_ns; /* 0: not yet */
	unsigned int epoch;                                              /* of the server that its sender knew */
	int status;
};

struct service_opts {
	uint64_t seed, channel_flags, link_idle_ns;
	size_t memory_max_bytes;  /* 0: the default, with which no reply may fail */
	unsigned int window;      /* of messages and requests; 0: the default */
	size_t max_message_bytes; /* of requests; 0: the default */
	double loss;
	unsigned int client_count;  /* 0: CLIENTS */
	uint64_t bits_per_second;   /* of each link; 0: no limit */
	uint32_t rx_capacity_bytes; /* of each socket; 0: no limit */
	bool has_second_channel;    /* for client 0 alone */
};

extern struct service {
	struct service_opts opts;
	struct weft_random random;
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_node *server;
	struct weft_channel *channel;
	struct weft_list queue;
	unsigned int epoch;
	struct client {
		struct weft_node *node;
		struct weft_channel *channel;
		struct weft_sender *sender;
		unsigned int epoch;
		bool is_paused;
		unsigned int outstanding;
		unsigned int next_index; /* its requests reach the handler in order */
	} clients[CLIENTS_MAX];
	void (*on_step)(void); /* makes requests; may be NULL */
	struct request *requests;
	unsigned int count, ended, answered, shed;
	uint64_t shed_ns;   /* of the last one */
	uint64_t useful_ns; /* handler time of the requests that were answered in time */
} service;

void service_open(struct service_opts opts);
void service_close(void);
uint64_t service_now(void);
/* NULL: the sender has refused it. */
struct request *service_request(struct request request);
void service_cancel(struct request *request);
void service_run(uint64_t span_ns);
/* Runs only the clients. */
void service_stall(uint64_t span_ns);
/* Stops making requests, and runs until all have ended. */
void service_settle(void);
void service_restart(void);

#endif
