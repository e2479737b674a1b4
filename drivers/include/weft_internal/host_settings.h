/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The network settings that processes inherit from the weftd of their network namespace; not installed. Jobs need them too, and
 * their users may not be allowed to connect to weftd's other sockets. So anybody may read these.
 */
#ifndef WEFT_INTERNAL_HOST_SETTINGS_H
#define WEFT_INTERNAL_HOST_SETTINGS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

/* Processes of different versions exchange these bytes, so it grows only at its end, and 0 is always the default. */
struct weft__host_settings {
	uint8_t has_traffic_class, traffic_class;
	uint8_t has_strict_ordering; /* PCIe relaxed ordering is off */
	uint8_t avoids_rdma;
};

/* Begins as zeros. */
struct weft__host_settings_server {
	struct weft__host_settings settings;
	pthread_t thread;
	int fd;
	bool is_running;
};

/* Returns the defaults if no weftd of a trusted user answers within a second. Keeps the last error. Thread: any. */
struct weft__host_settings weft__host_settings_get(void);
/* Answers those calls on a thread, unless all settings are defaults. -WEFT_EADDRINUSE, or the system's error. Thread: any. */
int weft__host_settings_serve(struct weft__host_settings_server *server, struct weft__host_settings settings);
void weft__host_settings_stop(struct weft__host_settings_server *server);

#endif
