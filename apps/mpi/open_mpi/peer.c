/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other ranks: their addresses, which Open MPI's launcher exchanges, connecting to them, and their end. A rank whose address
 * has not been looked up can be answered, because its link carries both directions.
 */
#include "job/network.h"
#include "transport.h"

#include <ompi/runtime/mpiruntime.h>
#include <time.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/parse.h>
#if OPAL_MAJOR_VERSION >= 5
#include <opal/mca/pmix/pmix-internal.h>
#define MODEX_SCOPE PMIX_GLOBAL
#else
#include <opal/mca/pmix/pmix.h>
#define MODEX_SCOPE OPAL_PMIX_GLOBAL
#endif

/* A process of another job may return from MPI_Comm_disconnect, and exit, before this one returns. */
#define DISCONNECT_GRACE_NS UINT64_C(3000000000)
#define RETRY_NS 5000000
#define SECOND_NS UINT64_C(1000000000)

/* What a rank publishes. */
struct wompi_address {
	uint32_t version, padding;
	uint64_t host;
	char name[WEFT_NAME_MAX], host_name[WOMPI_HOST_NAME_BYTES], addresses[WOMPI_ADDRESS_BYTES];
};

void wompi_publish_address(void)
{
	struct wompi_address address = {.version = WOMPI_WIRE_VERSION, .host = wompi.host};
	int rc;

	snprintf(address.name, sizeof address.name, "%s", wompi.name);
	gethostname(address.host_name, sizeof address.host_name - 1);
	memcpy(address.addresses, wompi.addresses, sizeof address.addresses);
	OPAL_MODEX_SEND(rc, MODEX_SCOPE, &mca_btl_weft_component.btl_version, &address,
			offsetof(struct wompi_address, addresses) + strlen(address.addresses));
	if (rc)
		wompi_abort("the launcher does not take the rank's address (error %d)", rc);
}

static void look_up(const opal_proc_t *proc, struct wompi_address *out)
{
	opal_process_name_t name = proc->proc_name;
	size_t len_bytes = 0;
	uint8_t *bytes = NULL;
	int rc;

	OPAL_MODEX_RECV(rc, &mca_btl_weft_component.btl_version, &name, &bytes, &len_bytes);
	if (rc || !bytes)
		wompi_abort("rank %u does not use weft's components: give all ranks the variables that `weft mpi-env` "
			    "prints",
			    name.vpid);
	*out = (struct wompi_address){0};
	memcpy(out, bytes, MIN(len_bytes, sizeof *out - 1));
	out->name[sizeof out->name - 1] = 0;
	free(bytes);
	if (out->version != WOMPI_WIRE_VERSION)
		wompi_abort("rank %u has components of another version of weft", name.vpid);
}

struct wompi_peer *wompi_peer_named(const char *name)
{
	struct wompi_peer **slot = &wompi.peers[weft_hash_string(name) % WOMPI_BUCKETS], *peer;

	while (*slot && strcmp((*slot)->name, name) != 0)
		slot = &(*slot)->next;
	if (*slot)
		return *slot;
	*slot = peer = wompi_allocate(sizeof *peer);
	snprintf(peer->name, sizeof peer->name, "%s", name);
	weft_timer_init(&peer->loss_timer, NULL, NULL);
	for (size_t i = 0; i < WOMPI_CHANNELS; i++) {
		peer->queues[i].peer = peer;
		weft_list_init(&peer->queues[i].transmits);
		weft_list_init(&peer->queues[i].in_backlog);
	}
	return peer;
}

/* Only peers on other hosts get addresses: with a second path, a link would keep its messages for a failover. */
static void locate(struct wompi_peer *peer, const struct wompi_address *address)
{
	if (*peer->addresses)
		return;
	peer->is_remote = true;
	memcpy(peer->addresses, address->addresses, sizeof peer->addresses);
	if (!*peer->addresses)
		wompi_abort("cannot reach %s: it is on another host and listens on no network: give all processes the "
			    "variables that `weft mpi-env` prints",
			    peer->name);
	if (weft_node_set_peer(wompi.node, peer->name,
			       wompi.chooses_network ? weft__job_common_addresses(wompi.node, peer->addresses)
						     : peer->addresses) < 0)
		wompi_abort("cannot reach %s: %s", peer->name, weft_last_error());
	if (wompi.chooses_network && wmpi_is_first_on_host())
		weft__job_explain_fallback(wompi.node, peer->addresses);
}

struct wompi_peer *wompi_peer_of(const opal_proc_t *proc)
{
	struct wompi_address address;
	struct wompi_peer *peer;
	bool is_remote;

	look_up(proc, &address);
	is_remote = address.host != wompi.host || !wompi.uses_shm;
	wompi_enter();
	wompi_need_node();
	peer = wompi_peer_named(address.name);
	memcpy(peer->host_name, address.host_name, sizeof peer->host_name - 1);
	peer->process = proc->proc_name;
	peer->is_of_other_job = proc->proc_name.jobid != OPAL_PROC_MY_NAME.jobid;
	if (is_remote)
		locate(peer, &address);
	if (peer->state == WOMPI_PEER_RELEASED)
		peer->state = WOMPI_PEER_ACTIVE;
	wompi_leave();
	return peer;
}

static void set_in_handshake(struct wompi_queue *queue, bool in_handshake)
{
	wmpi_set_in_handshake(&wompi.handshakes, &queue->in_handshake, in_handshake, weft_worker_now(wompi.worker));
}

static _Noreturn void end_job(const struct wompi_peer *peer, int cause)
{
	char label[WOMPI_HOST_NAME_BYTES + 48];
	const char *name = *peer->host_name ? label : peer->name;

	snprintf(label, sizeof label, "rank %u%s on %s", peer->process.vpid,
		 peer->is_of_other_job ? " of another job" : "", peer->host_name);
	wmpi_warn_of_failure(name, peer->addresses, wompi.addresses, peer->was_reached, peer->is_remote, cause);
	if (peer->was_reached && !peer->is_remote)
		wmpi_wait_for_launcher();
	wompi_abort("it cannot go on without %s", name);
}

static void on_loss_timer(struct weft_timer *timer, void *user)
{
	const struct wompi_peer *peer = user;

	(void)timer;
	if (!wompi.is_closing && (!peer->is_of_other_job || wompi_is_connected(peer->process)))
		end_job(peer, -WEFT_EPEERRESET);
}

void wompi_peer_fail(struct wompi_peer *peer, int cause)
{
	if (peer->state == WOMPI_PEER_ACTIVE && cause != -WEFT_ECLOSED && !wompi.is_closing) {
		bool may_have_finished = peer->is_remote &&
					 ompi_mpi_state >= OMPI_MPI_STATE_FINALIZE_PAST_COMM_SELF_DESTRUCT;

		if (!may_have_finished && !(peer->is_of_other_job && peer->was_reached))
			end_job(peer, cause);
		weft_timer_init(&peer->loss_timer, on_loss_timer, peer);
		weft_timer_set(wompi.worker, &peer->loss_timer,
			       weft_worker_now(wompi.worker) +
				       (may_have_finished ? WMPI_FINALIZE_GRACE_NS : DISCONNECT_GRACE_NS));
	}
	peer->state = WOMPI_PEER_GONE;
	for (size_t i = 0; i < WOMPI_CHANNELS; i++) {
		set_in_handshake(&peer->queues[i], false);
		wompi_queue_close(&peer->queues[i]);
	}
}

/* The node has already checked the variable. */
static uint64_t connect_timeout_ns(void)
{
	const char *text = getenv("WEFT_CONNECT_TIMEOUT");
	uint64_t timeout_ns;

	return text && *text && weft_parse_duration(text, SECOND_NS, 1, UINT64_MAX / 2, &timeout_ns) == 0
		       ? timeout_ns
		       : WMPI_TIMEOUT_NS;
}

/*
 * A process of another job opens its node when it learns of this one, which may be later. On an overloaded host, a first link can be
 * reset before anything was sent on it.
 */
static void retry_or_fail(struct wompi_queue *queue, int cause)
{
	uint64_t now_ns = weft_worker_now(wompi.worker);
	struct wompi_peer *peer = queue->peer;
	bool may_pass = cause == -WEFT_EPEERRESET ? peer->is_remote && !peer->was_reached
						  : cause == -WEFT_ECONNREFUSED && peer->is_of_other_job;

	peer->first_failure_ns = peer->first_failure_ns ?: now_ns;
	if (!may_pass || queue->is_ready ||
	    now_ns - peer->first_failure_ns > (cause == -WEFT_EPEERRESET ? connect_timeout_ns() : WMPI_TIMEOUT_NS)) {
		wompi_peer_fail(peer, cause);
		return;
	}
	if (cause == -WEFT_EPEERRESET && !peer->retry_ns)
		weft_log_print("weft-fi: the connection to %s at %s was reset: retrying until the connect timeout",
			       peer->name, peer->addresses);
	peer->retry_ns = now_ns + RETRY_NS;
	set_in_handshake(queue, false);
	weft_sender_close(&queue->sender);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct wompi_queue *queue = user;

	(void)sender;
	if (event == WEFT_SENDER_READY) {
		queue->is_ready = queue->peer->was_reached = true;
		set_in_handshake(queue, false);
	} else if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED) {
		retry_or_fail(queue, cause ?: -WEFT_ECLOSED);
	}
}

void wompi_connect(struct wompi_queue *queue)
{
	struct wompi_peer *peer = queue->peer;
	bool needs_handshake = !peer->was_reached;
	struct weft_sender_opts opts;
	int rc;

	if (weft_worker_now(wompi.worker) < peer->retry_ns)
		return;
	if (needs_handshake && !wmpi_may_start_handshake(&wompi.handshakes, weft_worker_now(wompi.worker)))
		return;
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_sender_event;
	opts.user = queue;
	rc = weft_sender_open(wompi.worker, wompi.channels[queue - peer->queues], peer->name, &opts, &queue->sender);
	if (rc == 0)
		set_in_handshake(queue, needs_handshake);
	else if (rc != -WEFT_EAGAIN)
		retry_or_fail(queue, rc);
}

void wompi_on_peer(enum weft_peer_event event, const struct weft_peer *who, void *user)
{
	struct wompi_peer *peer = wompi_peer_named(who->name);

	(void)user;
	if (event != WEFT_PEER_CAME) {
		wompi_peer_fail(peer, who->cause ?: -WEFT_ECLOSED);
		return;
	}
	peer->was_reached = true;
	peer->is_remote = who->uid == UINT32_MAX;
}

void wompi_peers_free(void)
{
	for (size_t i = 0; i < WOMPI_BUCKETS; i++)
		for (struct wompi_peer *peer; (peer = wompi.peers[i]);) {
			wompi.peers[i] = peer->next;
			free(peer);
		}
}
