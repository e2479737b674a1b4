/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A peer on another host, and packets to exchange with it.
 */
#ifndef OTHER_H
#define OTHER_H

#include <CUnit/Basic.h>
#include <weft/net.h>

/* A net of its own somewhere else, which knows nothing of members. */
struct other {
	const struct weft_net_driver *driver;
	struct weft_worker *worker;
	struct weft_net *net;
	struct weft_net_port *port;
	struct weft_net_address address;
};

static inline void other_open(struct other *other)
{
	struct weft_net_port_opts port_opts;
	struct weft_worker_opts worker_opts;
	struct weft_net_opts opts;

	other->driver = weft_net_driver_find("udp");
	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&worker_opts, &other->worker), 0);
	weft_net_opts_init(&opts, sizeof opts);
	opts.runner = other->worker;
	CU_ASSERT_EQUAL_FATAL(weft_net_open(other->driver, &opts, &other->net), 0);
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	port_opts.worker = other->worker;
	port_opts.index = 3;
	CU_ASSERT_EQUAL_FATAL(weft_net_port_open(other->driver, other->net, &port_opts, &other->port), 0);
	other->driver->address(other->net, &other->address);
}

static inline void other_close(struct other *other)
{
	other->driver->port_close(&other->port);
	other->driver->close(&other->net);
	weft_worker_close(&other->worker);
}

/* The steering bytes, then bytes that follow from where they stand. */
static inline void lay_out(unsigned char *bytes, uint32_t len_bytes, unsigned int steer)
{
	bytes[0] = (unsigned char)(steer >> 8);
	bytes[1] = (unsigned char)steer;
	for (uint32_t i = 2; i < len_bytes; i++)
		bytes[i] = (unsigned char)(i * 7 + (i >> 8));
}

/* A turn of who sends: it also receives, as whoever uses a port does. */
static inline void turn(struct weft_worker *worker, struct weft_net_port *port)
{
	struct weft_net_rx packet;

	weft_worker_poll(worker);
	(void)port->rx(port, &packet, 1);
}

#endif
