/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft mpi-env`: the variables that make Open MPI or MPICH use weft, through its components or its libfabric provider.
 */
#include "common/cluster.h"
#include "common/command.h"
#include "default_key.h"
#include "global_variables.h"
#include "implementation.h"
#include "mca.h"
#include "quote.h"

#include <dlfcn.h>
#include <errno.h>
#include <libgen.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>
#include <weft_internal/nic.h>

#define OPAL_LIMITS "OMPI_MCA_opal_set_max_sys_limits"
#define PRTE_LIMITS "PRTE_MCA_prte_set_max_sys_limits" /* the launcher of Open MPI 5 */
#define COMPONENT_PATH "OMPI_MCA_mca_base_component_path"
#define OPAL_COMPONENT_PATH "OMPI_MCA_opal_mca_base_component_path" /* its long name, which takes precedence */
#define DEFAULT_COMPONENT_PATH "SYSTEM_DEFAULT:USER_DEFAULT"
#define LOCAL_RANKS_MAX 1024

enum {
	OPTION_NETWORK = 256,
	OPTION_IFACE,
	OPTION_SECURITY,
	OPTION_RMA,
	OPTION_STATS,
	OPTION_MPIRUN,
	OPTION_AS_JSON,
	OPTION_MPI,
	OPTION_PML,
	OPTION_PROVIDER,
	OPTION_TRUSTED
};

struct mpi_env {
	const char *network, *iface, *security, *choice, *pml;
	bool rma, stats, mpirun, json, wants_provider, is_trusted;
	struct mpi_implementation mpi;
	char components[PATH_MAX]; /* their directory; empty: the provider serves */
};

static const char *variable(const char *name)
{
	const char *value = getenv(name);

	return value && *value ? value : NULL;
}

static bool is_network(const char *name, size_t len)
{
	static const char *const names[] = {"udp", "verbs", "ud", "dpdk", "member"};

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		if (strlen(names[i]) == len && !memcmp(names[i], name, len))
			return true;
	return false;
}

static void check_networks(const char *list)
{
	size_t len = strcspn(list, ",");

	if (strcmp(list, "auto") != 0 && strcmp(list, "shm") != 0 &&
	    !(is_network(list, len) && (!list[len] || is_network(list + len + 1, strlen(list + len + 1)))))
		usage_error("the network is '%s': use auto, shm, or one or two of udp, verbs, ud, dpdk and member",
			    list);
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct mpi_env *env = state->input;

	switch (key) {
	case OPTION_NETWORK:
		env->network = arg;
		return 0;
	case OPTION_IFACE:
		env->iface = arg;
		return 0;
	case OPTION_SECURITY:
		env->security = arg;
		return 0;
	case OPTION_MPI:
		env->choice = arg;
		return 0;
	case OPTION_PML:
		if (strcmp(arg, "ob1") != 0 && strcmp(arg, "cm") != 0)
			usage_error("--pml is '%s': use ob1 or cm", arg);
		env->pml = arg;
		return 0;
	case OPTION_PROVIDER:
		env->wants_provider = true;
		return 0;
	case OPTION_TRUSTED:
		env->is_trusted = true;
		return 0;
	case OPTION_RMA:
		env->rma = true;
		return 0;
	case OPTION_STATS:
		env->stats = true;
		return 0;
	case OPTION_MPIRUN:
		env->mpirun = true;
		return 0;
	case OPTION_AS_JSON:
		env->json = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int set(json_t *variables, const char *name, const char *value)
{
	if (!value || json_object_set_new(variables, name, json_string(value)) == 0)
		return 0;
	return weft_set_error(WEFT_EINVAL, "the value of %s is not valid UTF-8", name);
}

/* Ranks may start in another directory. */
static int set_path(json_t *variables, const char *name, const char *path)
{
	char directory[PATH_MAX], absolute[2 * PATH_MAX];

	if (!path || *path == '/' || !getcwd(directory, sizeof directory))
		return set(variables, name, path);
	snprintf(absolute, sizeof absolute, "%s/%s", directory, path);
	return set(variables, name, absolute);
}

/* Puts a directory first in a search path of the environment, unless it is first already. */
static int prepend(json_t *variables, const char *name, const char *directory, const char *by_default)
{
	const char *others = variable(name) ?: by_default;
	char *joined;
	int rc;

	if (!others || (strcspn(others, ":") == strlen(directory) && !strncmp(others, directory, strlen(directory))))
		return set(variables, name, others ?: directory);
	if (asprintf(&joined, "%s:%s", directory, others) < 0)
		return weft_set_error(WEFT_ENOMEM, "out of memory");
	rc = set(variables, name, joined);
	free(joined);
	return rc;
}

/* Whether the file is there. Either way, path is where it belongs. */
static bool find_beside_library(const char *name, char path[PATH_MAX])
{
	char library[PATH_MAX] = "";
	Dl_info info;

	if (dladdr(weft_error_name(0), &info) && !realpath(info.dli_fname, library))
		*library = 0;
	return snprintf(path, PATH_MAX, "%s/%s", dirname(library), name) < PATH_MAX && access(path, R_OK) == 0;
}

/* Components use Open MPI's internal structures, so they serve only the release that they were built for. */
static void find_components(struct mpi_env *env)
{
	unsigned long release = env->mpi.release;
	char name[64], path[PATH_MAX];

	snprintf(name, sizeof name, "weft-openmpi/%lu.%lu.%lu/mca_btl_weft.so", MPI_RELEASE_PARTS(release));
	if (env->mpi.family == MPI_OPEN_MPI && env->mpi.is_release_exact && !env->wants_provider &&
	    find_beside_library(name, path))
		snprintf(env->components, sizeof env->components, "%s", dirname(path));
}

/* It is set beside the components too, for other users of libfabric. */
static int set_provider_path(json_t *variables, const struct mpi_env *env)
{
	char path[PATH_MAX];

	if (find_beside_library("libfabric/libweft-fi.so", path))
		return prepend(variables, "FI_PROVIDER_PATH", dirname(path), NULL);
	if (*env->components)
		return 0;
	return weft_set_error(WEFT_ENOENT,
			      "%s: %s: install the package weft-libfabric, or build weft with libfabric-dev", path,
			      strerror(errno));
}

static bool allows_verbs(const char *security)
{
	return security && (!strcmp(security, "none") || strstr(security, "allow-unencrypted-verbs"));
}

/* Peers still prove who they are, and the other networks stay encrypted. */
static void trust_fabric(struct mpi_env *env)
{
	static char security[128];

	if (allows_verbs(env->security))
		return;
	snprintf(security, sizeof security, "%.64s,allow-unencrypted-verbs",
		 env->security
			 ?: variable("WEFT_TLS_DIR") ? "tls"
						     : "key");
	env->security = security;
}

static int set_security(json_t *variables, const struct mpi_env *env)
{
	struct weft_node_opts opts;
	char path[PATH_MAX];
	bool needs_key;
	int rc = 0;

	weft_node_opts_init(&opts, sizeof opts);
	opts.security = env->security;
	/* The shell may still have the credentials of another mode, from an earlier call. */
	if (!env->security || !strncmp(env->security, "key", 3))
		opts.key_file = variable("WEFT_KEY_FILE");
	if (!env->security || !strncmp(env->security, "tls", 3))
		opts.tls_dir = variable("WEFT_TLS_DIR");
	if (strstr(env->network, "verbs") && !allows_verbs(env->security))
		usage_error("verbs cannot encrypt: use --network=ud, or accept that with "
			    "--trusted-fabric or --security=key,allow-unencrypted-verbs");
	needs_key = env->security ? !strncmp(env->security, "key", 3)
				  : !opts.tls_dir && strcmp(env->network, "shm") != 0;
	if (needs_key && !opts.key_file) {
		rc = mpi_default_key(path);
		opts.key_file = path;
	}
	rc = rc ?: weft_security_check(&opts);
	rc = rc ?: set(variables, "WEFT_SECURITY", opts.security);
	rc = rc ?: set_path(variables, "WEFT_KEY_FILE", opts.key_file);
	return rc ?: set_path(variables, "WEFT_TLS_DIR", opts.tls_dir);
}

static WEFT_PRINTF(1, 2) void note(const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	fputs("weft mpi-env: ", stderr);
	vfprintf(stderr, format, arguments);
	fputc('\n', stderr);
	va_end(arguments);
}

/*
 * mpirun takes four descriptors for each local rank, so 256 ranks exceed the usual soft limit. Once it is told to raise that, it
 * insists on ten for each, which a low hard limit may not allow.
 */
static const char *launcher_limits(const char *name)
{
	struct rlimit files;
	bool helps = getrlimit(RLIMIT_NOFILE, &files) == 0 &&
		     files.rlim_max / 10 >= MIN(files.rlim_cur / 4, LOCAL_RANKS_MAX);

	return variable(name) ?: helps ? "openfiles:max" : NULL;
}

static int set_open_mpi(json_t *variables, const struct mpi_env *env)
{
	bool is_5 = env->mpi.release >= MPI_RELEASE(5, 0, 0);
	bool cm = env->pml && !strcmp(env->pml, "cm");
	struct mpi_mca_choice choice = {.release = env->mpi.release,
					.has_components = *env->components,
					.uses_cm = cm,
					.uses_rma = env->rma,
					.carries_local_traffic = !strcmp(env->network, "shm") ||
								 variable("FI_WEFT_SHM")};
	const char *const settings[][2] = {
		{OPAL_LIMITS, launcher_limits(OPAL_LIMITS)},
		{PRTE_LIMITS, launcher_limits(PRTE_LIMITS)},
		{"OMPI_MCA_pml", env->pml},
		{"FI_PROVIDER", variable("FI_PROVIDER") ? "weft" : NULL}, /* a site's filter would hide weft */
		{"FI_WEFT_OMPI_BTL", "1"},
		{"FI_WEFT_OMPI_RECURSIVE_LOCKS", env->mpi.release < MPI_RELEASE(4, 1, 5) ? "1" : "0"},
		{"FI_WEFT_OMPI_UNEVEN_WINDOWS", env->mpi.release < MPI_RELEASE(4, 1, 5) ? "1" : "0"},
	};
	int rc = mpi_set_mca_parameters(variables, &choice);

	for (size_t i = 0; i < sizeof settings / sizeof *settings; i++)
		rc = rc ?: set(variables, settings[i][0], settings[i][1]);
	if (rc < 0 || !*env->components)
		return rc;
	/* Version 5 shares the short name with PMIx, which may overwrite it. If the launcher inherits it, every rank
	 * warns of each entry. The JSON keeps it, because it is a released field. */
	if (is_5 && !env->json && !env->mpirun)
		return prepend(variables, OPAL_COMPONENT_PATH, env->components,
			       variable(COMPONENT_PATH) ?: DEFAULT_COMPONENT_PATH);
	rc = prepend(variables, COMPONENT_PATH, env->components, DEFAULT_COMPONENT_PATH);
	if (rc == 0 && (is_5 || variable(OPAL_COMPONENT_PATH)))
		rc = set(variables, OPAL_COMPONENT_PATH, json_string_value(json_object_get(variables, COMPONENT_PATH)));
	return rc;
}

static int set_mpich(json_t *variables, const struct mpi_env *env)
{
	return set(variables, "FI_PROVIDER", "weft") ?: set(variables, "MPIR_CVAR_CH4_NETMOD", "ofi") ?:
		set(variables, "FI_WEFT_MPICH_GRAPHS", "1") ?: set(variables, "FI_WEFT_MPICH_WINDOWS", "1") ?:
		set(variables, "MPIR_CVAR_NOLOCAL", strcmp(env->network, "shm") ? "0" : "1");
}

/* Says what the user might not expect of the settings. */
static void explain(const struct mpi_env *env)
{
	if (env->mpi.family == MPI_NOT_FOUND)
		note("no mpirun is on PATH, so these settings are for Open MPI; for MPICH, give --mpi=mpich");
	else if (env->mpi.family == MPI_MPICH && !*env->mpi.launcher)
		note("no MPICH was examined. Only one with the device ch4:ofi uses weft; others, such as Debian's, ignore these settings and do not encrypt: to check yours, give --mpi its launcher");
	else if (env->mpi.family == MPI_MPICH)
		note(strcmp(env->network, "shm")
			     ? "MPICH uses weft between hosts, and its own shared memory within a host"
			     : "to use weft within a host, MPICH treats each rank as a host, so ranks cannot share a window's memory");
	else if (*env->components)
		note("using weft's components for Open MPI %lu.%lu.%lu", MPI_RELEASE_PARTS(env->mpi.release));
	else if (env->wants_provider)
		note("using the libfabric provider%s",
		     env->pml ? ""
			      : " with pml ob1, because Open MPI's pml cm delivers wrong data with some datatypes");
	else if (env->mpi.is_release_exact)
		note("using the slower libfabric provider, because weft has no components for Open MPI %lu.%lu.%lu: build them with apps/mpi/build-components or -DWEFT_OPEN_MPI",
		     MPI_RELEASE_PARTS(env->mpi.release));
	else
		note("using the slower libfabric provider: for weft's components, give --mpi a launcher or a whole version");
	if (strcmp(env->network, "auto") != 0)
		return;
	if (weft__nic_has_shared_dpdk())
		note("hosts use weftd's DPDK NIC where both have one, and UDP otherwise");
	else if (allows_verbs(env->security))
		note("hosts use RDMA connections (verbs), unencrypted, where both have RDMA, and UDP otherwise");
	else
		note("hosts use encrypted RDMA datagrams (ud) where both have RDMA, and UDP otherwise; --trusted-fabric allows the faster RDMA connections (verbs), which are not encrypted");
}

/* Ranks that ssh starts get only the printed variables. WEFT_LISTEN is left out, because it differs for each process. */
static int forward_settings(json_t *variables)
{
	static const char *const names[] = {"FI_WEFT_SHM",
					    "FI_WEFT_SINGLE_COPY",
					    "FI_WEFT_STATS",
					    "WEFT_CLUSTER",
					    "WEFT_CONGESTION",
					    "WEFT_CONNECT_TIMEOUT",
					    "WEFT_LOG",
					    "WEFT_MEMBER",
					    "WEFT_PEER_TIMEOUT",
					    "WEFT_RDMA_RELAXED_ORDERING",
					    "WEFT_RDMA_TRAFFIC_CLASS",
					    "WEFT_STALL_TIMEOUT",
					    "WEFT_TRUST",
					    "WEFT_VERBS_DEVICE"};
	int rc = 0;

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		rc = rc ?: set(variables, names[i], variable(names[i]));
	return rc;
}

static int collect(json_t *variables, const struct mpi_env *env)
{
	int rc = (*env->components ? 0 : mpi_check_provider(&env->mpi)) ?: set_provider_path(variables, env);

	rc = rc ?: env->mpi.family == MPI_MPICH ? set_mpich(variables, env) : set_open_mpi(variables, env);
	rc = rc ?: forward_settings(variables);
	rc = rc ?: set(variables, "FI_WEFT_NETWORK", env->network);
	rc = rc ?: set(variables, "FI_WEFT_IFACE", env->iface);
	rc = rc ?: set(variables, "FI_WEFT_STATS", env->stats ? "1" : NULL);
	return rc ?: set_security(variables, env);
}

/* MCA parameters reach every program of an MPMD job, and leave the -x lines of a --tune file alone. The components read these. */
static void print_as_parameters(json_t *variables)
{
	const char *name;
	json_t *value;

	json_object_foreach(variables, name, value) {
		if (strpbrk(json_string_value(value), MPI_UNSAFE_CHARACTERS))
			continue;
		if (!strcmp(name, COMPONENT_PATH))
			fputs("--mca mca_base_component_path ", stdout);
		else if (strstr(name, "WEFT_") && !strstr(name, "OMPI"))
			printf("--mca btl_weft_inherited_%s ", name);
		else
			continue;
		mpi_print_word(json_string_value(value));
		putchar('\n');
	}
}

/* Settings of Open MPI's launcher itself, which -x does not reach. */
static void print_launcher_options(json_t *variables, const struct mpi_env *env)
{
	bool prte = env->mpi.release >= MPI_RELEASE(5, 0, 0);
	const char *limits = launcher_limits(prte ? PRTE_LIMITS : OPAL_LIMITS);

	if (limits) {
		fputs(prte ? "--prtemca prte_set_max_sys_limits " : "--mca opal_set_max_sys_limits ", stdout);
		mpi_print_word(limits);
		putchar('\n');
	}
	if (*env->components && !prte)
		print_as_parameters(variables);
	else
		mpi_print_global_variables(variables, env->mpi.release);
}

/* MPICH's launcher takes as many descriptors as Open MPI's, but cannot raise its own limit. */
static void print_ulimit(void)
{
	const rlim_t wanted = (rlim_t)4 * LOCAL_RANKS_MAX;
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < MIN(files.rlim_max, wanted))
		printf("ulimit -S -n %lu\n", (unsigned long)MIN(files.rlim_max, wanted));
}

int command_mpi_env(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"mpi", OPTION_MPI, "MPI", 0, "openmpi[-VERSION], mpich, or a launcher to examine (default: mpirun)",
		 0},
		{"pml", OPTION_PML, "NAME", 0, "Open MPI's messaging layer: ob1 (default), or cm, which has bugs", 0},
		{"network", OPTION_NETWORK, "LIST", 0,
		 "between hosts: auto (default), udp, verbs, ud; dpdk or member for the shared NIC; shm for none", 0},
		{"iface", OPTION_IFACE, "NAME", 0, "the interface to listen on (default: the fastest NIC)", 0},
		{"security", OPTION_SECURITY, "MODE", 0,
		 "key (default), tls or none; key,forward-secrecy adds a key exchange", 0},
		{"trusted-fabric", OPTION_TRUSTED, NULL, 0, "allow RDMA connections, which are not encrypted", 0},
		{"provider", OPTION_PROVIDER, NULL, 0,
		 "use the libfabric provider, and not weft's components for Open MPI", 0},
		{"rma", OPTION_RMA, NULL, 0, "use RMA for MPI windows with --pml=cm too", 0},
		{"stats", OPTION_STATS, NULL, 0, "make each rank print its counters when it ends", 0},
		{"mpirun", OPTION_MPIRUN, NULL, 0, "print options for mpirun instead of shell commands", 0},
		{"json", OPTION_AS_JSON, NULL, 0, "print JSON", 0},
		{0},
	};
	static const struct argp argp = {
		options, parse,
		.doc = "Prints the variables that make MPI programs use weft: eval \"$(weft mpi-env)\""
		       "\vExit status: 0 success; 2 usage error; 1 other."};
	struct mpi_env env = {.network = variable("FI_WEFT_NETWORK") ?: "auto",
			      .iface = variable("FI_WEFT_IFACE"),
			      .security = variable("WEFT_SECURITY")};
	json_t *variables, *value;
	const char *name;

	parse_arguments(&argp, argc, argv, &env);
	check_networks(env.network);
	if (env.json && env.mpirun)
		usage_error("--json and --mpirun exclude each other");
	if (mpi_identify(env.choice, &env.mpi) < 0)
		return command_fail();
	if (env.pml && env.mpi.family == MPI_MPICH)
		usage_error("--pml applies only to Open MPI");
	env.wants_provider |= env.pml && !strcmp(env.pml, "cm");
	find_components(&env);
	if (env.is_trusted)
		trust_fabric(&env);
	variables = json_object();
	if (collect(variables, &env) < 0) {
		json_decref(variables);
		return command_fail();
	}
	explain(&env);
	if (env.json) {
		print_json_line(variables);
		return flush_output(0);
	}
	if (env.mpirun && env.mpi.family != MPI_MPICH)
		print_launcher_options(variables, &env);
	if (!env.mpirun && env.mpi.family == MPI_MPICH)
		print_ulimit();
	json_object_foreach(variables, name, value) {
		printf("%s %s=", !env.mpirun ? "export" : env.mpi.family == MPI_MPICH ? "-genv" : "-x", name);
		mpi_print_word(json_string_value(value));
		putchar('\n');
	}
	json_decref(variables);
	return flush_output(0);
}
