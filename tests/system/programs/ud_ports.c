/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: ud_ports [ADDRESS PEER]
 * A ud net with two ports, which runs until it is killed. The first port sends to itself, or to PEER. It never refreshes the route to
 * PEER, like a path that only acknowledges. The worker of the second is not polled while the file "busy" exists. Prints each change of
 * the net's state.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/net.h>
#include <weft/worker.h>

#define REFRESH_TURNS 100

static void must(int rc)
{
	if (rc >= 0)
		return;
	puts(weft_last_error());
	exit(1);
}

static struct weft_worker *open_worker(const char *name)
{
	struct weft_worker_opts opts;
	struct weft_worker *worker;

	weft_worker_opts_init(&opts, sizeof opts);
	opts.name = name;
	must(weft_worker_open(&opts, &worker));
	return worker;
}

static void print_change(const char *state)
{
	static char last[512];

	if (strcmp(state, last) != 0)
		printf("state: %s\n", state);
	snprintf(last, sizeof last, "%s", state);
	fflush(stdout);
}

int main(int argc, char **argv)
{
	static const unsigned char bytes[1000];
	struct weft_net_tx packet = {.piece_count = 1, .pieces = {{.data = bytes, .len_bytes = sizeof bytes}}};
	struct weft_worker *workers[] = {open_worker("first"), open_worker("second")};
	const struct weft_net_driver *driver = weft_net_driver_find("ud");
	struct weft_net_port_opts port_opts;
	struct weft_net_rx received[32];
	struct weft_net_address address;
	struct weft_net_port *ports[2];
	struct weft_net_opts opts;
	struct weft_net *net;

	must(driver ? 0 : -1);
	weft_net_opts_init(&opts, sizeof opts);
	opts.runner = workers[0];
	opts.address = argc > 2 ? argv[1] : NULL;
	must(weft_net_open(driver, &opts, &net));
	weft_net_port_opts_init(&port_opts, sizeof port_opts);
	for (port_opts.index = 0; port_opts.index < 2; port_opts.index++) {
		port_opts.worker = workers[port_opts.index];
		must(weft_net_port_open(driver, net, &port_opts, &ports[port_opts.index]));
	}
	driver->address(net, &address);
	if (argc > 2)
		must(driver->address_read(argv[2], &address));
	must(driver->route_open(ports[0], &address, &packet.route));
	for (unsigned int turn = 1;; turn++) {
		if (argc <= 2 && turn % REFRESH_TURNS == 0) /* as a path does after a stall */
			driver->route_refresh(packet.route);
		for (unsigned int i = 0; i < 8; i++)
			(void)ports[0]->tx(ports[0], &packet, 1);
		(void)ports[0]->rx(ports[0], received, 32);
		ports[0]->reap(ports[0]);
		weft_worker_poll(workers[0]);
		if (access("busy", F_OK) < 0)
			weft_worker_poll(workers[1]);
		print_change(driver->degraded(net, 0) ?: "healthy");
		usleep(2000);
	}
}
