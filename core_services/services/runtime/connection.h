/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weftd's control connection to its own member, which all services share. It works alike on voters and mirrors. It costs a node and
 * a progress thread, so it opens with its first use. Its callbacks run on that thread, or on one that has entered.
 */
#ifndef WEFTD_CONNECTION_H
#define WEFTD_CONNECTION_H

#include <weft/control.h>

struct own_connection;

/* Keeps opts. */
int own_connection_create(const struct weft_control_opts *opts, struct own_connection **out);
/* After all its users have ended. Accepts NULL. */
void own_connection_destroy(struct own_connection **connection);

/*
 * Waits until the connection is the caller's. Other threads wait until it leaves, but the caller's blocking calls serve the posted
 * items. NULL: see the last error, and do not leave. Thread: any that may block.
 */
struct weft_control *own_connection_enter(struct own_connection *connection);
void own_connection_leave(struct own_connection *connection);

/*
 * Enter and leave, for a rare task that keeps nothing in the connection. If only such tasks have used the connection, it closes
 * after the last of them, so that an idle host has none. A task may leave and reenter.
 */
struct weft_control *own_connection_begin_task(struct own_connection *connection);
void own_connection_reenter(struct own_connection *connection);
void own_connection_end_task(struct own_connection *connection);

#endif
