/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a service manager is told, by the protocol of sd_notify(3). Without $NOTIFY_SOCKET none of this does anything.
 */
#ifndef WEFTD_NOTIFY_H
#define WEFTD_NOTIFY_H

#include <sys/socket.h>
#include <sys/un.h>
#include <weft/api.h>

struct notifier {
	int fd;
	struct sockaddr_un address;
	socklen_t address_len;
	uint64_t watchdog_ns; /* within which it wants to hear "WATCHDOG=1"; 0: it does not */
};

int notifier_init(struct notifier *notifier);
void notifier_fini(struct notifier *notifier);
/* Never waits. False: the manager has no room for it now. */
bool notify(const struct notifier *notifier, const char *format, ...) WEFT_PRINTF(2, 3);

#endif
