/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The host that a test runs on: its CPUs, its hardware, and how much it disturbs a thread that never sleeps.
 */
#include "common/hosts.h"
#include "floor.h"
#include "host/system.h"
#include "perf/protocol.h"

#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/utsname.h>
#include <time.h>
#include <weft/plan.h>
#include <weft_internal/claims.h>
#include <weft_internal/plan_place.h>

#define INTERRUPTION_NS 2000        /* a longer gap between two readings of the clock is one */
#define NOISE_MIN_NS (20 * PERF_MS) /* several time slices of the scheduler */
#define NOISE_MAX_NS (150 * PERF_MS)
#define NOISE_SAMPLES 3
#define NOISY_PERCENT 10
#define COPIES 100
#define COPY_BYTES ((size_t)1 << 20)

static cpu_set_t allowed;

void perf_cpus_init(void)
{
	sched_getaffinity(0, sizeof allowed, &allowed);
}

/* A baseline needs fixed cores, so a test takes claimed ones if no others are left, and then reports their noise. */
void perf_choose_cores(struct perf_opts *opts, bool claims)
{
	struct weft_topology *topology = NULL;
	struct weft_cpuset taken, near;
	struct weft_cpu_limits limits;
	struct weft_plan_opts wanted;
	struct weft_plan *plan = NULL;
	int fd = weft__claims_open();

	opts->core_client = opts->core_server = -1;
	if (weft_topology_open(NULL, &topology) < 0)
		return;
	weft_cpu_limits_read(NULL, &limits);
	weft__claimed_cpus(fd, &taken);
	weft_plan_opts_init(&wanted, sizeof wanted);
	wanted.controls = 0;
	wanted.workers = 2;
	wanted.taken_cpus = &taken;
	wanted.near_cpus = &near;
	if (opts->networks.listen || opts->to_count)
		wanted.near_count = weft__cpus_near_nic(topology, fd, opts->networks.listen ?: getenv("WEFT_LISTEN"),
							&near);
	if (weft_plan_open(topology, &limits, &wanted, &plan) == 0) {
		const struct weft_plan_entry *first = weft_plan_at(plan, 0), *second = weft_plan_at(plan, 1);
		/* A server leaves the first core to a client on this host, unless the second is worse. */
		bool swaps = opts->networks.listen &&
			     (weft__plan_place(second)->is_far > weft__plan_place(first)->is_far ||
			      weft__plan_place(second)->is_taken > weft__plan_place(first)->is_taken);

		opts->core_client = (int)(swaps ? second : first)->cpu;
		opts->core_server = (int)(swaps ? first : second)->cpu;
		if (claims && !opts->networks.listen)
			(void)weft__claim_add(fd, (struct weft__claim){.cpu = (unsigned int)opts->core_client}, true);
		if (claims && !opts->to_count)
			(void)weft__claim_add(fd, (struct weft__claim){.cpu = (unsigned int)opts->core_server}, true);
	}
	weft_plan_close(&plan);
	weft_topology_close(&topology);
}

unsigned int perf_cpus_count(void)
{
	return (unsigned int)CPU_COUNT(&allowed);
}

int perf_cpu_after(int first, unsigned int offset)
{
	int cpu = first;

	while (first >= 0 && offset) {
		cpu = (cpu + 1) % CPU_SETSIZE;
		offset -= CPU_ISSET(cpu, &allowed) != 0;
	}
	return cpu;
}

void perf_unpin(void)
{
	sched_setaffinity(0, sizeof allowed, &allowed);
}

uint64_t perf_cpu_ns(pid_t pid)
{
	struct timespec time;
	clockid_t clock;

	if (clock_getcpuclockid(pid, &clock) != 0 || clock_gettime(clock, &time) < 0)
		return 0;
	return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

static void add_text(json_t *host, const char *name, const char *text)
{
	char printable[256];

	if (*text)
		json_object_set_new(host, name, json_string(to_ascii(text, printable, sizeof printable)));
}

static void add_processor(json_t *host, int core)
{
	FILE *file = fopen("/proc/cpuinfo", "re");
	char line[256], text[128] = "";

	while (file && fgets(line, sizeof line, file) && sscanf(line, "model name : %127[^\n]", text) != 1)
		;
	if (file)
		fclose(file);
	add_text(host, "processor", text);
	snprintf(line, sizeof line, "/sys/devices/system/cpu/cpu%d/cpufreq/scaling_governor", MAX(core, 0));
	add_text(host, "governor", system_line("", line, text, sizeof text));
	add_text(host, "transparent_huge_pages",
		 system_choice("", "/sys/kernel/mm/transparent_hugepage/enabled", text, sizeof text));
}

static void add_topology(json_t *host)
{
	struct weft_topology_summary summary;
	struct weft_topology *topology;

	if (weft_topology_open(NULL, &topology) < 0)
		return;
	weft_topology_describe(topology, &summary);
	weft_topology_close(&topology);
	json_object_update_new(host, json_pack("{s:i, s:i, s:i, s:I}", "cores", (int)summary.cores, "cpus",
					       (int)summary.cpus, "numa_nodes", (int)summary.numa_nodes, "memory_bytes",
					       (json_int_t)summary.memory_bytes));
}

/* The interfaces that are up, as "eth0 (25000 Mbit/s, MTU 9000)". */
static void add_interfaces(json_t *host)
{
	struct if_nameindex *interfaces = if_nameindex();
	char all[256] = "", path[96], state[16], speed[16], mtu[16];
	size_t len = 0;

	for (struct if_nameindex *at = interfaces; at && at->if_name && len < sizeof all; at++) {
		snprintf(path, sizeof path, "/sys/class/net/%s", at->if_name);
		if (strcmp(system_line(path, "/operstate", state, sizeof state), "up") != 0)
			continue;
		if (*system_line(path, "/speed", speed, sizeof speed) == '-')
			*speed = 0;
		len += (size_t)snprintf(all + len, sizeof all - len, "%s%s (%s%sMTU %s)", len ? ", " : "", at->if_name,
					speed, *speed ? " Mbit/s, " : "", system_line(path, "/mtu", mtu, sizeof mtu));
	}
	if (interfaces)
		if_freenameindex(interfaces);
	add_text(host, "interfaces", all);
}

/* The server's own workers may spin on the core, which is not noise. */
static double other_threads_cpu_ns(void)
{
	struct timespec own;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &own);
	return (double)perf_cpu_ns(0) - (double)own.tv_sec * 1e9 - (double)own.tv_nsec;
}

/* Reads the clock in a loop: whatever else gets the core leaves a gap. */
static void add_noise(json_t *host, uint64_t duration_ns)
{
	uint64_t start_ns = perf_now(), last_ns = start_ns, lost_ns = 0, longest_ns = 0, count = 0;
	double elapsed_ns, own_ns = other_threads_cpu_ns();

	while (last_ns - start_ns < duration_ns) {
		uint64_t gap_ns = perf_now() - last_ns;

		last_ns += gap_ns;
		longest_ns = MAX(longest_ns, gap_ns);
		if (gap_ns > INTERRUPTION_NS) {
			lost_ns += gap_ns;
			count++;
		}
	}
	elapsed_ns = (double)(last_ns - start_ns);
	own_ns = other_threads_cpu_ns() - own_ns;
	json_object_update_new(host, json_pack("{s:f, s:f, s:I}", "noise_percent",
					       100 * MAX((double)lost_ns - own_ns, 0) / elapsed_ns,
					       "interruptions_per_second", (double)count * 1e9 / elapsed_ns,
					       "longest_interruption_ns", (json_int_t)longest_ns));
}

json_t *perf_noise(int core, double seconds)
{
	json_t *noise = json_object();

	floor_pin(core);
	/* An idle host has bursts too, so noise counts only if it lasts. */
	for (int i = 0; i < NOISE_SAMPLES && (!i || real_field(noise, "noise_percent") > NOISY_PERCENT); i++)
		add_noise(noise, MAX(NOISE_MIN_NS, MIN((uint64_t)(seconds * 1e9 / 4), NOISE_MAX_NS)));
	if (core >= 0)
		perf_unpin();
	return noise;
}

void perf_noise_note(json_t *noisy, const char *host, double percent)
{
	if (percent > MAX(NOISY_PERCENT, real_field(noisy, host)))
		json_object_set_new(noisy, host, json_real(percent));
}

void perf_noise_warn(FILE *file, json_t *noisy)
{
	json_t *names = json_array(), *percent;
	bool is_one = json_object_size(noisy) == 1;
	const char *host;
	char text[256];
	double most = 0;

	json_object_foreach(noisy, host, percent) {
		json_array_append_new(names, json_string(host));
		most = MAX(most, json_number_value(percent));
	}
	to_ascii(HOSTS_TEXT(names), text, sizeof text);
	for (char *at = text; (at = strpbrk(at, "<&"));)
		*at = '?';
	if (json_array_size(names))
		fprintf(file,
			"Warning: %s %s %s too noisy to trust these results: a spinning thread lost %.0f %% of its time.\n"
			"Stop other programs or choose idle cores, and run `weft doctor`.\n",
			is_one ? "host" : "hosts", text, is_one ? "was" : "were", most);
	json_decref(names);
}

/* The fastest of many copies, so that noise does not count twice. */
static void add_copy_rate(json_t *host)
{
	unsigned char *bytes = malloc(2 * COPY_BYTES);
	uint64_t best_ns = UINT64_MAX;

	if (!bytes)
		return;
	memset(bytes, 1, 2 * COPY_BYTES);
	for (unsigned int i = 0; i < COPIES; i++) {
		uint64_t start_ns = perf_now(), elapsed_ns;

		memcpy(bytes + COPY_BYTES, bytes, COPY_BYTES);
		__asm__ volatile("" : : "r"(bytes) : "memory"); /* keeps the copy */
		elapsed_ns = perf_now() - start_ns + 1;
		best_ns = MIN(best_ns, elapsed_ns);
	}
	free(bytes);
	json_object_set_new(host, "memcpy_bytes_per_second", json_real((double)COPY_BYTES * 1e9 / (double)best_ns));
}

json_t *perf_host_describe(int core, double seconds)
{
	json_t *host = json_object();
	struct utsname system;

	if (uname(&system) == 0) {
		add_text(host, "host", system.nodename);
		add_text(host, "kernel", system.release);
		add_text(host, "architecture", system.machine);
	}
	add_text(host, "weft", WEFT_VERSION_TEXT);
	add_processor(host, core);
	add_topology(host);
	add_interfaces(host);
	floor_pin(core);
	add_copy_rate(host);
	json_object_update_new(host, perf_noise(core, seconds));
	perf_unpin();
	return host;
}
