/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See rank.h.
 */
#include "rank.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/version.h>

#define LAUNCHER_WAIT_S 1u
#define DESCRIPTORS 65536
#define HANDSHAKE_DESCRIPTORS 4
#define HANDSHAKE_STALL_NS UINT64_C(2000000000)
#define HANDSHAKE_DOUBLINGS 3u
#define LOCAL_RANKS 256

const char *const wmpi_inherited_variables[] = {"FI_WEFT_NETWORK",
						"FI_WEFT_IFACE",
						"FI_WEFT_SHM",
						"FI_WEFT_SINGLE_COPY",
						"FI_WEFT_STATS",
						"WEFT_SECURITY",
						"WEFT_KEY_FILE",
						"WEFT_TLS_DIR",
						"WEFT_MEMBER",
						"WEFT_CLUSTER",
						"WEFT_RUNTIME_DIR",
						"WEFT_LOG",
						"WEFT_PEER_TIMEOUT",
						"WEFT_CONNECT_TIMEOUT",
						"WEFT_STALL_TIMEOUT",
						"WEFT_CONGESTION",
						"WEFT_TRUST",
						"WEFT_VERBS_DEVICE",
						"WEFT_RDMA_TRAFFIC_CLASS",
						"WEFT_RDMA_RELAXED_ORDERING",
						NULL};

static bool is_set(const char *variable)
{
	const char *value = getenv(variable);

	return value && *value;
}

static bool is_zero(const char *number)
{
	return !number || strcmp(number, "0") == 0;
}

bool wmpi_is_first_rank(void)
{
	return is_zero(getenv("PMIX_RANK") ?: getenv("PMI_RANK"));
}

bool wmpi_is_first_on_host(void)
{
	return is_zero(getenv("OMPI_COMM_WORLD_LOCAL_RANK") ?: getenv("MPI_LOCALRANKID") ?: getenv("SLURM_LOCALID"));
}

/* Shared memory reaches as far as abstract sockets do: one network namespace of one running kernel. */
uint64_t wmpi_host_id(void)
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
	char text[256] = "";
	struct stat net = {0};

	if (!file || !fgets(text, sizeof text, file))
		gethostname(text, sizeof text - 1);
	if (file)
		fclose(file);
	stat("/proc/self/ns/net", &net);
	return (weft_hash_string(text) ^ net.st_ino << 1) | 1;
}

void wmpi_prepare_process(struct wmpi_handshakes *handshakes, bool uses_single_copy)
{
	struct rlimit files = {0};

	/* A link on this host takes four descriptors, and the usual soft limit is 1,024. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < MIN(files.rlim_max, DESCRIPTORS)) {
		files.rlim_cur = MIN(files.rlim_max, DESCRIPTORS);
		setrlimit(RLIMIT_NOFILE, &files);
	}
	/*
	 * That limit also applies to the descriptors in flight between all processes of a user. If requests use it up, nobody can
	 * answer them, so the ranks of a large host together take only half.
	 */
	handshakes->limit = (unsigned int)MAX(files.rlim_cur / 2 / LOCAL_RANKS / HANDSHAKE_DESCRIPTORS, 2);
	/* Yama lets only ancestors read a process, and ranks are siblings. The call fails where there is no Yama. */
	if (uses_single_copy)
		prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY, 0, 0, 0);
}

void wmpi_start_log(void)
{
	const char *text = getenv("WEFT_LOG");
	enum weft_log_level level;

	/* Only the log says why a link ran out of memory or descriptors, so errors are always printed. */
	if (!text || weft_log_level_parse(text, &level) < 0)
		level = WEFT_LOG_ERROR;
	if (!weft_log_enabled(WEFT_LOG_ERROR))
		weft_log_set_sink(weft_log_to_stderr, level, NULL);
}

/* Open MPI does not speak PMI-1. Under such a launcher it silently makes each rank a job of its own, a "singleton". */
int wmpi_check_launcher(void)
{
	const char *mode = getenv("OMPI_MCA_ess"), *size = getenv("PMI_SIZE");

	if (!mode || strcmp(mode, "singleton") != 0 || !size || strtol(size, NULL, 10) < 2)
		return 0;
	return weft_set_error(WEFT_EINVAL,
			      "each of the %.10s ranks would run alone, because Open MPI cannot use this launcher: "
			      "use Open MPI's mpirun or srun --mpi=pmix, or unset PMI_SIZE for independent processes",
			      size);
}

/* A rank that ssh starts lacks XDG_CONFIG_HOME, so the owner and mode tell the user's key from a site's. */
bool wmpi_uses_default_key(void)
{
	const char *path = getenv("WEFT_KEY_FILE") ?: "";
	struct stat status;

	return fnmatch("*/weft/mpi.key", path, 0) == 0 && stat(path, &status) == 0 && status.st_uid == geteuid() &&
	       !(status.st_mode & (S_IRWXG | S_IRWXO));
}

static uint64_t node_flags(void)
{
	/* A libfabric program need not be a rank, and an older library refuses options that it does not know. */
	if ((!is_set("PMIX_RANK") && !is_set("PMI_RANK")) || strverscmp(weft_version(), "0.4") < 0)
		return 0;
	/* Only the key that `weft mpi-env` creates is known to be one user's own. Others may be shared by a whole site. */
	return WEFT_NODE_MANY_PEERS | (wmpi_uses_default_key() ? WEFT_NODE_PSK_ONLY : 0);
}

void wmpi_node_opts_init(struct weft_node_opts *opts)
{
	weft_node_opts_init(opts, sizeof *opts);
	opts->worker_count = 0;
	opts->initial_memory_bytes = 1 << 20; /* more is mapped when needed */
	opts->link_idle_ns = 0;
	opts->links_max = 1 << 16;
	opts->peers_elsewhere = true;
	opts->flags = node_flags();
	opts->peer_timeout_ns = is_set("WEFT_PEER_TIMEOUT") ? 0 : WMPI_TIMEOUT_NS;
	opts->connect_timeout_ns = is_set("WEFT_CONNECT_TIMEOUT") ? 0 : WMPI_TIMEOUT_NS;
}

bool wmpi_listens_on(const struct weft_node *node, const char *prefix)
{
	char address[128];

	for (unsigned int i = 0; weft_node_address(node, i, address, sizeof address) == 0; i++)
		if (strncmp(address, prefix, strlen(prefix)) == 0)
			return true;
	return false;
}

/*
 * The limit yields after a while, so that stopped peers do not block the others. It backs off exponentially, because an
 * overloaded host looks the same, and more handshakes would only use up the descriptors that the answers need.
 */
bool wmpi_may_start_handshake(const struct wmpi_handshakes *handshakes, uint64_t now_ns)
{
	unsigned int count = handshakes->count, limit = handshakes->limit;

	return count < limit ||
	       now_ns - handshakes->last_change_ns >= HANDSHAKE_STALL_NS << MIN(count - limit, HANDSHAKE_DOUBLINGS);
}

void wmpi_set_in_handshake(struct wmpi_handshakes *handshakes, bool *flag, bool in_handshake, uint64_t now_ns)
{
	if (in_handshake == *flag)
		return;
	handshakes->count += (unsigned int)(in_handshake - *flag);
	handshakes->last_change_ns = now_ns;
	*flag = in_handshake;
}

void wmpi_warn_of_failure(const char *peer, const char *theirs, const char *ours, bool was_reached, bool is_remote,
			  int cause)
{
	if (was_reached && is_remote && cause == -WEFT_EPEERRESET)
		weft_log_print("weft-fi: lost %s%s%s: it exited or stopped answering. To outlast a longer pause or "
			       "network outage, raise WEFT_PEER_TIMEOUT on all ranks",
			       peer, *theirs ? " at " : "", theirs);
	else if (was_reached && cause == -WEFT_EPEERRESET)
		weft_log_print("weft-fi: lost %s: it exited or was killed", peer);
	else if (is_remote && cause == -WEFT_EACCES && is_set("WEFT_KEY_FILE"))
		weft_log_print("weft-fi: cannot reach %s%s%s: %s. Check that all hosts have the same key in %s", peer,
			       *theirs ? " at " : "", theirs, weft_error_text(cause), getenv("WEFT_KEY_FILE"));
	else if (was_reached || !*theirs || cause == -WEFT_EACCES)
		weft_log_print("weft-fi: %s %s%s%s: %s", was_reached ? "lost" : "cannot reach", peer,
			       *theirs ? " at " : "", theirs, weft_error_text(cause));
	else
		weft_log_print("weft-fi: cannot reach %s at %s from %s: %s. Check the firewall, and %s", peer, theirs,
			       ours, weft_error_text(cause),
			       is_set("WEFT_LISTEN") ? "WEFT_LISTEN"
						     : "the interface: FI_WEFT_IFACE, or weft mpi-env --iface");
}

void wmpi_wait_for_launcher(void)
{
	static atomic_flag has_waited = ATOMIC_FLAG_INIT; /* orders nothing else */

	if (atomic_flag_test_and_set(&has_waited))
		return;
	weft_log_flush(LAUNCHER_WAIT_S * UINT64_C(1000000000));
	nanosleep(&(struct timespec){.tv_sec = LAUNCHER_WAIT_S}, NULL);
}

void wmpi_print_counters(struct weft_node *node, const char *addresses, const struct wmpi_counters *counters)
{
	struct weft_node_stats stats;

	weft_node_describe(node, &stats);
	/* Newer glibc writes to stderr in pieces of 128 bytes, between which other ranks print. */
	dprintf(STDERR_FILENO,
		"weft-fi: node %s listen %s shm_peers %u network_peers %u sent_messages %" PRIu64 " sent_bytes %" PRIu64
		" received_messages %" PRIu64 " received_bytes %" PRIu64 " single_copy_bytes %" PRIu64
		" copied_bytes %" PRIu64 " registrations %" PRIu64 "\n",
		weft_node_name(node), *addresses ? addresses : "none", counters->shm_peers, counters->network_peers,
		stats.sent_messages, stats.sent_bytes, stats.received_messages, stats.received_bytes,
		counters->single_copy_bytes, stats.copied_bytes, counters->registrations);
}
