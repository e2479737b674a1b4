/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From a launcher's exchange to an open node, in two rounds:
 *
 *   1. "VERSION,HOST-ID,HOST-NAME". Rank 0 adds ",SECRET": random bytes in hex, which are the job's ID and its key.
 *   2. "+ADDRESS+ADDRESS", only "+" in a job on one host, or "-" if the rank could not open its node.
 */
#include "job/job_private.h"
#include "job/network.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft/random.h>

#define VERSION "1"
#define HEX_DIGITS "0123456789abcdef"
#define WORD_DIGITS ((size_t)16)
#define SECRET_WORDS (1 + WEFT_KEY_BYTES / 8)
#define ADDRESSES_MAX 4
#define TIMEOUT_NS UINT64_C(75000000000) /* outlasts a stop or an outage of a minute, also at first contact */
#define LINGER_NS UINT64_C(3000000000)   /* short, so that a failed job ends soon */

struct bootstrap {
	struct weft_job *job;
	uint8_t key[WEFT_KEY_BYTES];
	bool chooses_network;  /* the user has not */
	const char *interface; /* to choose it on; NULL: any */
};

/* ---- hosts ---- */

/* Shared memory links reach as far as the network namespace, and host names need not be unique. */
static void describe_host(struct job_host *host)
{
	FILE *file = fopen("/proc/sys/kernel/random/boot_id", "re");
	struct stat namespace = {0};
	char boot_id[64] = "";

	if (file) {
		if (!fgets(boot_id, sizeof boot_id, file))
			boot_id[0] = 0;
		fclose(file);
	}
	(void)stat("/proc/thread-self/ns/net", &namespace);
	if (gethostname(host->name, sizeof host->name - 1) < 0 || !host->name[0])
		strcpy(host->name, "unnamed");
	for (char *at = host->name; *at; at++)
		if (!isalnum((unsigned char)*at) && !strchr("-.", *at))
			*at = '_';
	host->id = weft_hash_u64(weft_hash_string(boot_id) ^ namespace.st_ino) ^ weft_hash_string(host->name);
}

static bool is_hex(const char *text, size_t digits)
{
	return text && strlen(text) == digits && strspn(text, HEX_DIGITS) == digits;
}

static void take_secret(struct bootstrap *bootstrap, const char *hex)
{
	snprintf(bootstrap->job->prefix, JOB_PREFIX_BYTES, "job-%.16s-", hex);
	hex += WORD_DIGITS;
	for (size_t i = 0; i < WEFT_KEY_BYTES; i++)
		bootstrap->key[i] = (uint8_t)strtoul((char[]){hex[2 * i], hex[2 * i + 1], 0}, NULL, 16);
}

void weft__job_place_rank(struct weft_job *job, unsigned int rank, const struct job_host *host)
{
	unsigned int end = job->host_count;

	while (end > 0 && job->hosts[end - 1].id != host->id)
		end--;
	if (end == 0) {
		end = ++job->host_count;
		job->hosts[end - 1] = *host;
	}
	/* For now the position is that within the host, and host_begin counts ranks. */
	job->peers[rank] =
		(struct job_peer){.job = job, .host = end - 1, .position = job->host_begin[end]++, .root_rank = rank};
}

static int take_host(void *user, unsigned int rank, char *value)
{
	struct bootstrap *bootstrap = user;
	const char *version = strsep(&value, ","), *id_text = strsep(&value, ","), *name = strsep(&value, ",");
	struct job_host host;

	if (strcmp(version, VERSION) != 0 || !is_hex(id_text, WORD_DIGITS) || !name ||
	    (rank == 0 && !is_hex(value, SECRET_WORDS * WORD_DIGITS)))
		return weft_set_error(WEFT_EVERSION,
				      "rank %u sent an unknown record: use one version of weft on all hosts", rank);
	if (rank == 0) {
		take_secret(bootstrap, value);
		explicit_bzero(value, strlen(value));
	}
	host.id = strtoull(id_text, NULL, 16);
	snprintf(host.name, sizeof host.name, "%s", name);
	weft__job_place_rank(bootstrap->job, rank, &host);
	return 0;
}

void weft__job_sort_by_host(struct weft_job *job)
{
	for (unsigned int host = 0; host < job->host_count; host++)
		job->host_begin[host + 1] += job->host_begin[host];
	job->sorted_by_host = true;
	for (unsigned int rank = 0; rank < job->size; rank++) {
		struct job_peer *peer = &job->peers[rank];

		peer->position += job->host_begin[peer->host];
		job->order[peer->position] = rank;
		job->sorted_by_host &= peer->position == rank;
	}
	weft__job_tree_build(&job->tree, job->host_begin, job->host_count, job->peers[job->rank].position);
}

static int exchange(struct bootstrap *bootstrap, const char *value, job_value_fn *on_value)
{
	struct job_launcher *launcher = &bootstrap->job->launcher;
	int rc = launcher->ops->exchange(launcher, value, on_value, bootstrap);

	launcher->round++;
	return rc;
}

static int exchange_hosts(struct bootstrap *bootstrap)
{
	struct job_host host = {0};
	char value[JOB_VALUE_BYTES];
	int len, rc = 0;

	describe_host(&host);
	len = sprintf(value, VERSION ",%016llx,%s", (unsigned long long)host.id, host.name);
	for (unsigned int i = 0; rc == 0 && bootstrap->job->rank == 0 && i < SECRET_WORDS; i++) {
		uint64_t word = 0;

		rc = weft_random_system(&word);
		len += sprintf(value + len, "%s%016llx", i ? "" : ",", (unsigned long long)word);
	}
	if (rc == 0)
		rc = exchange(bootstrap, value, take_host);
	explicit_bzero(value, sizeof value);
	if (rc == 0)
		weft__job_sort_by_host(bootstrap->job);
	return rc;
}

/* ---- the node ---- */

static const char *setting(const char *option, const char *variable)
{
	return option ? option : weft__job_getenv(variable);
}

/* Credentials or a mode that the user has chosen come first. */
static bool wants_job_key(const struct weft_node_opts *node)
{
	const char *mode = setting(node->security, "WEFT_SECURITY");

	if (node->key || setting(node->key_file, "WEFT_KEY_FILE"))
		return false;
	return mode && *mode ? strncmp(mode, "key", 3) == 0 : !setting(node->tls_dir, "WEFT_TLS_DIR");
}

static int choose_network(struct bootstrap *bootstrap, const struct weft_job_opts *opts, struct weft_node_opts *node,
			  char *address, size_t size_bytes)
{
	const char *listen = setting(node->listen, "WEFT_LISTEN"),
		   *network = setting(opts->network, "WEFT_JOB_NETWORK");

	if (listen && strchr(listen, ':'))
		return 0;
	node->listen = address;
	if (network && strcmp(network, "auto") != 0 && strncmp(network, "auto:", 5) != 0)
		return weft__job_listen_address(network, address, size_bytes);
	bootstrap->chooses_network = true;
	bootstrap->interface = network && network[4] ? network + 5 : NULL;
	return weft__job_choose_interface("udp", bootstrap->interface, address, size_bytes);
}

static int open_node(struct bootstrap *bootstrap, const struct weft_job_opts *opts)
{
	struct weft_job *job = bootstrap->job;
	char name[WEFT_NAME_MAX + 1], address[128];
	struct weft_node_opts node;
	int rc = WEFT_OPTS_TAKE(weft_node_opts, &node, opts->node);

	if (rc == 0 && job->host_count > 1)
		rc = choose_network(bootstrap, opts, &node, address, sizeof address);
	if (rc < 0)
		return rc;
	/* A job on one host needs no network, and so no key. */
	if (job->host_count == 1 && !node.listen)
		node.listen = "auto";
	if (wants_job_key(&node) && strchr(node.listen ? node.listen : ":", ':'))
		node.key = bootstrap->key;
	else if (wants_job_key(&node))
		node.security = "";
	snprintf(name, sizeof name, "%s%u", job->prefix, job->rank);
	node.name = name;
	node.worker_count = 0;
	node.peers_elsewhere = true;
	/* The job's own key ends with the job, so forward secrecy would add little. */
	node.flags |= WEFT_NODE_MANY_PEERS | (node.key == bootstrap->key ? WEFT_NODE_PSK_ONLY : 0);
	job->stripes = (node.stripe_workers ?: strtoul(weft__job_getenv("WEFT_STRIPE_WORKERS") ?: "1", NULL, 10)) > 1;
	/* A node gives another host at most half of its links. */
	node.links_max += node.links_max < UINT32_MAX / 2 ? 2 * job->size : 0;
	/* The groups' channel does not count against the program's limit. */
	node.channels_max += node.channels_max && node.channels_max < UINT32_MAX;
	if (!node.connect_timeout_ns && !weft__job_getenv("WEFT_CONNECT_TIMEOUT"))
		node.connect_timeout_ns = TIMEOUT_NS;
	if (!node.peer_timeout_ns && !weft__job_getenv("WEFT_PEER_TIMEOUT"))
		node.peer_timeout_ns = TIMEOUT_NS;
	if (!node.linger_ns && !weft__job_getenv("WEFT_LINGER")) {
		node.linger_ns = LINGER_NS;
		job->final_flush_ns = TIMEOUT_NS;
	}
	rc = bootstrap->chooses_network
		     ? weft__job_open_fastest(&node, bootstrap->interface, job->rank == 0, &job->node)
		     : weft_node_open(&node, &job->node);
	if (rc < 0)
		return rc;
	job->worker = weft_node_worker(job->node, 0);
	return weft__job_channels_open(job);
}

/* ---- addresses ---- */

static int take_addresses(void *user, unsigned int rank, char *value)
{
	const struct bootstrap *bootstrap = user;
	struct weft_job *job = bootstrap->job;
	struct job_peer *peer = &job->peers[rank];
	bool is_remote = peer->host != job->peers[job->rank].host;

	if (value[0] != '+' || (is_remote && !value[1]))
		return weft_set_error(WEFT_EPEERRESET, "rank %u on %s could not open its node: see its output", rank,
				      weft_job_host_name(job, rank));
	if (is_remote &&
	    !(peer->addresses = strdup(bootstrap->chooses_network ? weft__job_common_addresses(job->node, value + 1)
								  : value + 1)))
		return weft_set_error(WEFT_ENOMEM, "no memory for the addresses of %u ranks", job->size);
	if (is_remote && bootstrap->chooses_network && weft_job_local_rank(job) == 0)
		weft__job_explain_fallback(job->node, peer->addresses);
	return 0;
}

static int exchange_addresses(struct bootstrap *bootstrap)
{
	char value[JOB_VALUE_BYTES] = "+", address[JOB_VALUE_BYTES / ADDRESSES_MAX - 1];
	int len = 0;

	for (unsigned int i = 0;
	     i < ADDRESSES_MAX && weft_node_address(bootstrap->job->node, i, address, sizeof address) == 0; i++)
		len += sprintf(value + len, "+%s", address);
	return exchange(bootstrap, value, take_addresses);
}

static int ignore_value(void *user, unsigned int rank, char *value)
{
	(void)user, (void)rank, (void)value;
	return 0;
}

/* So that the other ranks fail at once, and not by their timeout. */
static void exchange_failure(struct bootstrap *bootstrap)
{
	struct job_launcher *launcher = &bootstrap->job->launcher;
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	if (launcher->ops->report_failure)
		launcher->ops->report_failure(launcher, launcher->rank);
	(void)exchange(bootstrap, "-", ignore_value);
	weft_error_scope_end(&scope, 0);
}

int weft__job_allocate_ranks(struct weft_job *job)
{
	job->peers = calloc(job->size, sizeof *job->peers);
	job->order = calloc(job->size, sizeof *job->order);
	job->hosts = calloc(job->size, sizeof *job->hosts);
	job->host_begin = calloc(job->size + 1, sizeof *job->host_begin);
	job->scratch = malloc(2 * JOB_CHUNK_BYTES);
	if (!job->peers || !job->order || !job->hosts || !job->host_begin || !job->scratch)
		return weft_set_error(WEFT_ENOMEM, "no memory for a job of %u ranks", job->size);
	return 0;
}

int weft__job_bootstrap(struct weft_job *job, const struct weft_job_opts *opts)
{
	struct bootstrap bootstrap = {.job = job};
	int rc;

	job->rank = job->launcher.rank;
	job->size = job->launcher.size;
	rc = weft__job_allocate_ranks(job);
	if (rc == 0)
		rc = exchange_hosts(&bootstrap);
	if (rc == 0 && (rc = open_node(&bootstrap, opts)) < 0)
		exchange_failure(&bootstrap);
	explicit_bzero(bootstrap.key, sizeof bootstrap.key);
	return rc < 0 ? rc : exchange_addresses(&bootstrap);
}
