/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the settings come to, in the library's terms; checked as far as that can be done without opening anything.
 */
#ifndef WEFTD_SETUP_H
#define WEFTD_SETUP_H

#include "runtime/config.h"
#include "settings.h"

#include <weft/address.h>
#include <weft/control.h>
#include <weft/member.h>

#define SHARES_MAX 16
#define UIDS_MAX 64
#define LISTENED_MAX 16
#define ITEM_BYTES (2 * WEFT_NAME_MAX + 2 + WEFT_HOST_PORT_MAX) /* NAME=NET:HOST:PORT */

/* Where settings come from, at the start and at each reload. */
struct origins {
	const char *file;
	const char *options[SETTING_COUNT];
};

/* A network, and the name by which the machine's processes find it. */
struct share {
	char name[WEFT_NAME_MAX + 1], address[ITEM_BYTES];
	const struct weft_net_driver *net;
};

/* It points into itself. */
struct setup {
	struct settings *settings;
	struct weft_member_opts member;
	struct weft_node_opts node;
	struct weft_control_opts control; /* for a connection to this member */
	struct service_config services;   /* while the daemon runs */
	struct weft_value *rules;         /* NULL: there are none, or the daemon has taken them */
	struct share shares[SHARES_MAX];
	char devices[SHARES_MAX][ITEM_BYTES];
	unsigned int share_count, device_count;
	const struct weft_net_driver *listened[LISTENED_MAX];
	unsigned int listened_count;
	char shared_listen[WEFT_PEER_ADDRESSES_MAX * (WEFT_NAME_MAX + sizeof ",member:@")];
	char security[96]; /* the mode and its modifiers; "": none was chosen */
	char advertise[2 * ITEM_BYTES];
	uint32_t uids[UIDS_MAX];
	bool has_overlay;
	uint64_t probe_interval_ns;
	struct sockaddr_storage http; /* AF_UNSPEC: off */
};

int setup_init(struct setup *setup, const struct origins *origins);
/* Reads the key file or the certificates. */
int setup_check_credentials(const struct setup *setup, bool is_dry_run);
/* The limit of a node with so many workers, since `memory` is for each. */
size_t setup_memory_for(const struct setup *setup, unsigned int worker_count);
void setup_fini(struct setup *setup);
/* Part of reading the settings, after those of security. */
int setup_fill_direct_ports(struct setup *setup);
/* Keeps access. The caller sets the connection and the events. */
void setup_fill_services(struct setup *setup, struct access *access);

#endif
