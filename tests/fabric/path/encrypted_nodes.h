/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whole nodes with shared keys in the simulator. A tap on the driver sees every packet, and may refuse, drop or add some.
 */
#ifndef ENCRYPTED_NODES_H
#define ENCRYPTED_NODES_H

#include "context/context.h"
#include "path/device.h"
#include "path/transmit/control_frames.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/simulation.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define FILLER 0x5a

struct packet {
	_Alignas(8) unsigned char bytes[1536];
	uint32_t len_bytes;
	struct weft__packet_header header;
	struct weft_net_port *port;
	struct weft_net_route *route;
};

enum fate { PASS, DROP, REFUSE };

struct end {
	struct weft_node *node;
	struct weft_channel *channel;
	char key_file[32];
};

struct encryption_test {
	struct weft_simulation *simulation;
	struct weft_clock *clock;
	struct end a, b, c;
	struct weft_sender *sender;
	enum fate (*tap)(struct packet *packet);
	uint64_t sent, got, wrong, lost;
	struct weft_auth auth;
};
extern struct encryption_test test;
/* Changes the options of the nodes that are opened from now on; may be NULL. */
extern void (*adjust_opts)(struct weft_node_opts *opts);

void inject(const struct packet *packet);
bool is_to(const struct packet *packet, const char *host);
/* One key for each digit. */
void write_keys(const struct end *end, const char *digits);
void end_close(struct end *end);
void end_open(struct end *end, const char *name, const char *keys, const char *listen);
struct weft_sender *sender_open(const struct end *from, const char *to, const char *addresses);
void pass(uint64_t span_ns);
/* a and b have key 1, and a has a sender to b. */
void begin(uint32_t payload_max, double faults, enum fate (*tap)(struct packet *));
void finish(void);
/* Sends messages, and expects each once and in order. */
void carry(size_t len_bytes, unsigned int count);
struct weft__path_port *port_of(const struct end *end);
struct weft__path *path_of(const struct end *end);

#endif
