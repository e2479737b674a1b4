/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls all services, as service.h describes and on the threads that it names.
 */
#ifndef WEFTD_SERVICE_TABLE_H
#define WEFTD_SERVICE_TABLE_H

#include "runtime/service.h"

struct service_table;

/* Keeps context. Sets *out even after an error, and service_table_fini is then due too. */
int service_table_init(struct service_context *context, struct service_table **out);
void service_table_update(struct service_table *table);
void service_table_stop(struct service_table *table);
/* Accepts NULL. */
void service_table_fini(struct service_table **table);

/* service_table_close is due after an error too. */
int service_table_open(struct service_table *table);
void service_table_attach(struct service_table *table);
void service_table_reload(struct service_table *table);
/* Turns the worker until all have handed over, then has them leave. */
void service_table_hand_over(struct service_table *table);
void service_table_detach(struct service_table *table);
void service_table_close(struct service_table *table);

/* Why the services are not ready, as a static string; NULL once they are. Thread: the runner, after each turn. */
const char *service_table_unready_reason(struct service_table *table, bool is_member_serving);
/* Thread: any. */
bool service_table_has_handed_over(const struct service_table *table);

#endif
