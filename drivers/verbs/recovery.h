/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Releasing an RDMA device that has gone away, and opening the next one with its address. Thread: runner.
 */
#ifndef VERBS_RECOVERY_H
#define VERBS_RECOVERY_H

#include <infiniband/verbs.h>
#include <weft/worker.h>

struct verbs_device;
struct verbs_port;

/* Each follows the one before it, and the first follows the last. */
enum verbs_device_state {
	VERBS_DEVICE_OPEN,
	VERBS_DEVICE_FAILED,    /* its paths end */
	VERBS_DEVICE_RELEASING, /* the workers stop using their queues */
	VERBS_DEVICE_CLOSED,
};

struct verbs_recovery {
	enum verbs_device_state state;
	struct weft_timer timer;
	uint64_t retry_ns;
	bool is_in_sysfs;              /* a container may hide it */
	bool is_removed;               /* the device of the open context is */
	char name[IBV_SYSFS_NAME_MAX]; /* of the device that failed */
	const char *cause;             /* what happened to it */
};

/* ---- recovery.c ---- */
void weft__verbs_recovery_init(struct verbs_device *device);
void weft__verbs_recovery_start(struct verbs_device *device);
void weft__verbs_recovery_stop(struct verbs_device *device);
/* Begins the recovery, unless it has begun. Destroys the paths whose handshake is incomplete. */
void weft__verbs_on_removal(struct verbs_device *device);

/* ---- device.c ---- */
/* Listens at the address, and creates what the ports share. After a failure, weft__verbs_nic_close must follow. */
int weft__verbs_nic_open(struct verbs_device *device, const char *address);
/* No path and no port's queue may be left. */
void weft__verbs_nic_close(struct verbs_device *device);

/* ---- port.c: for a port that is detached ---- */
/* Creates its queues and registers its slots. After a failure, weft__verbs_queues_close must follow. */
int weft__verbs_queues_open(struct verbs_port *port);
void weft__verbs_queues_close(struct verbs_port *port);

/* ---- listen.c ---- */
/* Whether another device has the listener's address now, as after the failover of a bond. */
bool weft__verbs_address_has_moved(const struct verbs_device *device);

#endif
