/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The daemon while it runs. All of it belongs to the main thread, which is the member's runner.
 */
#ifndef WEFTD_DAEMON_H
#define WEFTD_DAEMON_H

#include "access/stored_rules.h"
#include "cores.h"
#include "events/daemon/events.h"
#include "http.h"
#include "notify.h"
#include "overlay.h"

#include <weft/discovery.h>

struct daemon {
	const struct origins *origins;
	struct setup *setup; /* its settings are those in force */
	struct weft_member *member;
	struct weft_discovery *discovery;
	struct overlay *overlay; /* NULL: it is off */
	struct http *http;       /* NULL: it is off */
	struct access access;
	struct stored_rules stored_rules;
	struct notifier notifier;
	struct weft_timer report; /* to the service manager */
	struct weft_timer ready_timeout, hand_over;
	uint64_t stopping_ns; /* 0: it is not stopping */
	enum weft_member_phase phase;
	const char *starting;    /* why the services on the overlay are not ready, or NULL */
	bool is_ready;           /* it has been ready, or ready_timeout has passed */
	const char *remark;      /* on the last reload, for the status */
	uint64_t quiet_until_ns; /* about seeds that are refused */
};

/* Until it has drained (0), or fails and has said why. A preflight ends before it would contact the cluster. */
int daemon_run(const struct origins *origins, struct setup *setup, struct cores *cores, bool is_preflight);
/* Reads the settings again, and follows them as far as it can. Gives a remark for the status, "" if all is well. */
const char *daemon_reload(struct daemon *daemon);
/* Has the member and the services take over changed access rules. */
void daemon_reauthorize(struct daemon *daemon);

#endif
