/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes the rank's node. It takes the same variables as the libfabric provider.
 */
#include "interface.h"
#include "job/network.h"
#include "transport.h"

#include <inttypes.h>
#include <netdb.h>
#include <ompi/communicator/communicator.h>
#include <ompi/request/request.h>
#include <ompi/win/win.h>
#include <stdarg.h>
#include <sys/epoll.h>
#include <weft/log.h>
#include <weft/random.h>
#include <weft/version.h>
#include <weft_internal/node_flags.h>

#define SECOND UINT64_C(1000000000)
#define TAKE_OVER_MS 10

struct wompi_transport wompi;

void wompi_abort(const char *format, ...)
{
	char text[1024];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	weft_log_print("weft-fi: rank %u ends the job: %s", OPAL_PROC_MY_NAME.vpid, text);
	weft_log_flush(SECOND);
	_exit(EXIT_FAILURE);
}

void *wompi_allocate(size_t size_bytes)
{
	void *memory = calloc(1, MAX(size_bytes, 1));

	if (!memory)
		wompi_abort("no memory for %zu bytes", size_bytes);
	return memory;
}

int wompi_number(enum wompi_table table, void *object)
{
	int number = opal_pointer_array_add(&wompi.tables[table], object);

	if (number < 0)
		wompi_abort("no memory for a table");
	return number;
}

void wompi_unnumber(enum wompi_table table, int number)
{
	opal_pointer_array_set_item(&wompi.tables[table], number, NULL);
}

static const char *variable(const char *name)
{
	const char *value = getenv(name);

	return value && *value ? value : NULL;
}

/* The words that libfabric takes. */
static bool is_on(const char *name, bool otherwise)
{
	const char *value = variable(name);

	if (!value)
		return otherwise;
	return !strcmp(value, "1") || !strcasecmp(value, "true") || !strcasecmp(value, "yes") ||
	       !strcasecmp(value, "on");
}

/* Open MPI passes only its own variables on to spawned processes and to all programs of a job, so weft's travel under its prefix. */
static void inherit_settings(void)
{
	for (const char *const *name = wmpi_inherited_variables; *name; name++) {
		char alias[64];

		snprintf(alias, sizeof alias, "OMPI_MCA_btl_weft_inherited_%s", *name);
		if (variable(alias))
			setenv(*name, variable(alias) ?: "", false);
		if (variable(*name))
			setenv(alias, variable(*name) ?: "", true);
	}
}

/* Two builds of one version can differ in their structures, for example with --enable-debug. */
static int check_layout(void)
{
	if (ompi_communicator_t_class.cls_sizeof == sizeof(ompi_communicator_t) &&
	    ompi_request_t_class.cls_sizeof == sizeof(ompi_request_t) &&
	    ompi_win_t_class.cls_sizeof == sizeof(ompi_win_t) &&
	    opal_convertor_t_class.cls_sizeof == sizeof(opal_convertor_t) &&
	    opal_proc_t_class.cls_sizeof == sizeof(opal_proc_t))
		return 0;
	return weft_set_error(WEFT_EVERSION, "the components were built for an Open MPI with other options: build them "
					     "for this one with -DWEFT_OPEN_MPI, or use weft mpi-env --provider");
}

static int add_address(const char *driver, char listen[WOMPI_ADDRESS_BYTES])
{
	const char *interface = variable("FI_WEFT_IFACE");
	size_t len = strlen(listen);

	if (len)
		listen[len++] = ',';
	/* Only one process can own a DPDK port, so ranks go through the host's shared NIC. */
	if (!strcmp(driver, "dpdk") || !strcmp(driver, "member")) {
		snprintf(listen + len, WOMPI_ADDRESS_BYTES - len, "member:");
		return 0;
	}
	/* As in Open MPI, the site's choice for TCP does not limit RDMA. */
	if (!interface && !strcmp(driver, "udp") && wompi_site_address(listen + len, WOMPI_ADDRESS_BYTES - len))
		return 0;
	if (weft__job_choose_interface(driver, interface, listen + len, WOMPI_ADDRESS_BYTES - len) == 0 ||
	    (!interface && weft__job_choose_interface(driver, "lo", listen + len, WOMPI_ADDRESS_BYTES - len) == 0))
		return 0;
	return weft_set_error(WEFT_ENODEV, "interface %s is not up or has no address: check FI_WEFT_IFACE",
			      interface ?: "lo");
}

static int choose_addresses(char listen[WOMPI_ADDRESS_BYTES])
{
	bool has_security = variable("WEFT_SECURITY") || variable("WEFT_KEY_FILE") || variable("WEFT_TLS_DIR");
	const char *networks = variable("FI_WEFT_NETWORK") ?: has_security ? "auto" : "shm";
	char first[16], second[16] = "";
	int end = 0;

	*listen = 0;
	wompi.chooses_network = !strcmp(networks, "auto");
	if (!strcmp(networks, "shm")) {
		snprintf(listen, WOMPI_ADDRESS_BYTES, "none");
		return 0;
	}
	if (sscanf(networks, "%15[a-z]%n,%15[a-z]%n", first, &end, second, &end) < 1 || networks[end])
		return weft_set_error(WEFT_EINVAL,
				      "FI_WEFT_NETWORK is \"%.64s\": use auto, shm, or one or two of udp, "
				      "verbs, ud, dpdk and member",
				      networks);
	return add_address(wompi.chooses_network ? "udp" : first, listen) ?: *second ? add_address(second, listen) : 0;
}

/* Binds a socket to "udp:HOST:0", and makes that with its port the rank's address. */
static int reserve_port(const char *listen)
{
	const char *host_begin = listen + strlen("udp:"), *port = strrchr(listen, ':');
	struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_DGRAM}, *found = NULL;
	int brackets = *host_begin == '[', rc = 0;
	char host[NI_MAXHOST], service[8];

	snprintf(host, sizeof host, "%.*s", (int)(port - host_begin) - 2 * brackets, host_begin + brackets);
	if (getaddrinfo(host, "0", &hints, &found) ||
	    (wompi.reserved_fd = socket(found->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0)) < 0 ||
	    bind(wompi.reserved_fd, found->ai_addr, found->ai_addrlen) < 0 ||
	    getsockname(wompi.reserved_fd, found->ai_addr, &found->ai_addrlen) < 0 ||
	    getnameinfo(found->ai_addr, found->ai_addrlen, NULL, 0, service, sizeof service, NI_NUMERICSERV))
		rc = weft_set_error(WEFT_ENODEV, "cannot reserve a port at %s: %m", host);
	else
		snprintf(wompi.addresses, sizeof wompi.addresses, "%.*s:%s", (int)(port - listen), listen, service);
	if (found)
		freeaddrinfo(found);
	return rc;
}

static int open_channels(void)
{
	struct weft_channel **channels = wompi.channels;
	struct weft_channel_opts opts;
	int rc;

	weft_channel_opts_init(&opts, sizeof opts);
	opts.window_messages = WOMPI_ORDERED_MESSAGES;
	rc = weft_channel_open(wompi.node, "mpi", &opts, &channels[WOMPI_ORDERED])
		     ?: weft_channel_open(wompi.node, "mpi-data", NULL, &channels[WOMPI_DATA]);
	if (rc < 0)
		return rc;
	weft_channel_handle(channels[WOMPI_ORDERED], wompi_on_message, NULL);
	weft_channel_on_peer(channels[WOMPI_ORDERED], wompi_on_peer, NULL);
	weft_channel_handle(channels[WOMPI_DATA], wompi_on_chunk, NULL);
	weft_channel_place(channels[WOMPI_DATA], wompi_place_chunk, NULL);
	wompi.worker = weft_node_worker(wompi.node, 0);
	weft_worker_poll(wompi.worker); /* the channels reach the worker */
	return 0;
}

static void describe_node(void)
{
	char address[WOMPI_ADDRESS_BYTES / 2 - 1];

	*wompi.addresses = 0;
	for (unsigned int i = 0; i < 2 && weft_node_address(wompi.node, i, address, sizeof address) == 0; i++) {
		size_t len = strlen(wompi.addresses);

		snprintf(wompi.addresses + len, sizeof wompi.addresses - len, "%s%s", i ? "+" : "", address);
	}
	wompi.shares_nic = wmpi_listens_on(wompi.node, "member:");
	wompi.has_verbs = wmpi_listens_on(wompi.node, "verbs:");
	wompi.has_ud = wmpi_listens_on(wompi.node, "ud:");
}

/* listen may be NULL. */
static void open_node(const char *listen, bool takes_fastest)
{
	struct weft_node_opts opts;
	int rc;

	wmpi_node_opts_init(&opts);
	opts.name = wompi.name;
	opts.listen = listen;
	if (strverscmp(weft_version(), "0.5") >= 0) /* an older library refuses the flag */
		opts.flags |= WEFT__NODE_LAZY_MEMORY;
	rc = takes_fastest ? weft__job_open_fastest(&opts, variable("FI_WEFT_IFACE"), wmpi_is_first_rank(), &wompi.node)
			   : weft_node_open(&opts, &wompi.node);
	if (rc < 0 || open_channels() < 0)
		wompi_abort("%s", weft_last_error());
	describe_node();
	wmpi_registrations_init(&wompi.registrations, wompi.node);
	if (epoll_ctl(wompi.progress.epoll_fd, EPOLL_CTL_ADD, weft_worker_fd(wompi.worker),
		      &(struct epoll_event){.events = EPOLLIN}) < 0)
		wompi_abort("epoll_ctl: %m");
	wompi.state = WOMPI_OPEN;
	opal_progress_register(wompi_progress);
}

void wompi_need_node(void)
{
	if (wompi.state != WOMPI_RESERVED)
		return;
	if (*wompi.addresses)
		close(wompi.reserved_fd);
	open_node(*wompi.addresses ? wompi.addresses : "none", false);
}

static int open_or_reserve(void)
{
	bool is_local = wompi.uses_shm &&
			(uint32_t)opal_process_info.num_local_peers + 1 == ompi_process_info.num_procs;
	char listen[WOMPI_ADDRESS_BYTES] = "";
	uint64_t id = 0;
	int rc = weft_random_system(&id) ?: variable("WEFT_LISTEN") ? 0 : choose_addresses(listen);

	if (rc < 0)
		return rc;
	snprintf(wompi.name, sizeof wompi.name, "rank-%u-%016" PRIx64, OPAL_PROC_MY_NAME.vpid, id);
	wompi.state = WOMPI_RESERVED;
	if (is_local && !strcmp(listen, "none"))
		return 0;
	if (is_local && !strncmp(listen, "udp:", strlen("udp:")) && !strchr(listen, ','))
		return reserve_port(listen);
	wompi_enter();
	open_node(*listen ? listen : NULL, wompi.chooses_network);
	wompi_leave();
	return 0;
}

void wompi_open(size_t stored_bytes_max)
{
	inherit_settings();
	wmpi_start_log();
	wompi = (struct wompi_transport){.host = wmpi_host_id(),
					 .stored_bytes_max = stored_bytes_max,
					 .uses_shm = is_on("FI_WEFT_SHM", true),
					 .uses_single_copy = is_on("FI_WEFT_SINGLE_COPY", true)};
	weft_list_init(&wompi.tasks);
	weft_list_init(&wompi.backlog);
	wmpi_prepare_process(&wompi.handshakes, wompi.uses_shm && wompi.uses_single_copy);
	for (size_t i = 0; i < WOMPI_TABLES; i++)
		OBJ_CONSTRUCT(&wompi.tables[i], opal_pointer_array_t);
	/* Open MPI would carry on without a transport, or with one that does not encrypt. */
	if (check_layout() < 0 || wmpi_check_launcher() < 0 ||
	    weft__progress_start(&wompi.progress, &wompi_progress_ops, !opal_using_threads(), TAKE_OVER_MS) < 0 ||
	    open_or_reserve() < 0)
		wompi_abort("%s", weft_last_error());
	wompi_publish_address();
}

static void print_counters(void)
{
	struct wmpi_counters counters = {.single_copy_bytes = wompi.single_copy_bytes,
					 .registrations = wompi.registrations.made};

	for (size_t i = 0; i < WOMPI_BUCKETS; i++)
		for (const struct wompi_peer *peer = wompi.peers[i]; peer; peer = peer->next)
			*(peer->is_remote ? &counters.network_peers : &counters.shm_peers) += peer->was_reached;
	if (wompi.node)
		wmpi_print_counters(wompi.node, wompi.addresses, &counters);
	else
		dprintf(STDERR_FILENO,
			"weft-fi: node %s listen none shm_peers 0 network_peers 0 sent_messages 0 sent_bytes 0 "
			"received_messages 0 received_bytes 0 single_copy_bytes %" PRIu64
			" copied_bytes 0 registrations 0\n",
			wompi.name, counters.single_copy_bytes);
}

/* A rank of another job, which does not share the barrier of MPI_Finalize, may still need what is queued. */
static void finish_backlog(void)
{
	uint64_t deadline_ns = weft_worker_renew_now(wompi.worker) + WMPI_TIMEOUT_NS;

	while (!weft_list_empty(&wompi.backlog) && weft_worker_renew_now(wompi.worker) < deadline_ns) {
		wompi_poll();
		weft_worker_turn(wompi.worker, weft_worker_now(wompi.worker) + SECOND / 10000);
	}
	if (!weft_list_empty(&wompi.backlog))
		weft_log_print("weft-fi: finalizing with messages unsent: a rank has stopped receiving");
}

static void close_node(void)
{
	opal_progress_unregister(wompi_progress);
	for (size_t i = 0; i < WOMPI_BUCKETS; i++)
		for (struct wompi_peer *peer = wompi.peers[i]; peer; peer = peer->next) {
			wompi_peer_fail(peer, -WEFT_ECLOSED);
			weft_timer_cancel(wompi.worker, &peer->loss_timer);
		}
	weft_node_close(&wompi.node);
	wmpi_registrations_free(&wompi.registrations);
	wompi_peers_free();
}

void wompi_close(void)
{
	weft__progress_stop(&wompi.progress);
	wompi.is_closing = true;
	if (wompi.node)
		finish_backlog();
	if (is_on("FI_WEFT_STATS", false))
		print_counters();
	if (wompi.node)
		close_node();
	else if (*wompi.addresses)
		close(wompi.reserved_fd);
	for (size_t i = 0; i < WOMPI_TABLES; i++)
		OBJ_DESTRUCT(&wompi.tables[i]);
	wompi.state = WOMPI_UNUSED;
}
