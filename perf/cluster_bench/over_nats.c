/* SPDX-License-Identifier: Apache-2.0 */
/* The topic workload on NATS. PEER is the URL of this host's server. */
#include <nats/nats.h>
#include <unistd.h>

#include "work.h"

/* NATS drops a subscriber that falls behind, so the publisher stays at most this far ahead of it. */
#define WINDOW_MESSAGES 131072u
#define BATCH_MESSAGES 1024u

static void check(natsStatus status)
{
	if (status != NATS_OK)
		work_fail(natsStatus_GetText(status));
}

static void on_message(natsConnection *connection, natsSubscription *subscription, natsMsg *message, void *user)
{
	size_t len_bytes = (size_t)natsMsg_GetDataLength(message);

	(void)connection, (void)subscription, (void)user;
	if (len_bytes) {
		work_consume(natsMsg_GetData(message), len_bytes);
		work_done();
	} else {
		atomic_store_explicit(&work.progress->connected, 1, memory_order_relaxed);
	}
	natsMsg_Destroy(message);
}

static void publish(natsConnection *connection)
{
	while (!atomic_load_explicit(&work.progress->connected, memory_order_relaxed)) {
		check(natsConnection_Publish(connection, WORK_NAME, "", 0));
		usleep(10000);
	}
	for (uint64_t sent = 0;; sent++) {
		while (sent % BATCH_MESSAGES == 0 &&
		       sent - atomic_load_explicit(&work.progress->done, memory_order_relaxed) > WINDOW_MESSAGES)
			usleep(1000);
		work_produce(work.buffer);
		check(natsConnection_Publish(connection, WORK_NAME, work.buffer, (int)work.len_bytes));
	}
}

int main(int argc, char **argv)
{
	natsSubscription *subscription;
	natsConnection *connection;

	work_init(argc, argv);
	check(natsConnection_ConnectTo(&connection, work.peer));
	if (work_is("topic"))
		publish(connection);
	check(natsConnection_Subscribe(&subscription, connection, WORK_NAME, on_message, NULL));
	check(natsSubscription_SetPendingLimits(subscription, -1, -1));
	work_ready();
	return pause();
}
