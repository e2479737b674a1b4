/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DPDK's environment, which a process has once: started in a thread of its own, since it binds the one that starts it to
 * cores; in memory, so that nothing is left on disk; without looking at devices that nobody named.
 */
#include "dpdk/dpdk.h"

#include <pthread.h>
#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_lcore.h>
#include <rte_log.h>
#include <rte_timer.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/os.h>

#define HUGE_PAGES_LEAST 32u /* of 2 MiB: what a device's pool and DPDK itself need */
#define MEMORY_MIB "256"     /* without huge pages: as much as it shall ever be */
/* DPDK 23.11 and later map each 4 KiB page by itself, and vfio allows 65535 mappings. The rest is for segments. */
#define VFIO_MEMORY_MIB "240"
#define NO_SUCH_NIC "ffff:ff:1f.7"
#define ARGUMENTS_MAX 64

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static bool started, adopted;
static pthread_key_t joined; /* threads that leave DPDK when they end */
static char last_error[160];
static char failure[400]; /* of our last attempt to start it */

/* ---- DPDK's log ---- */

/* Generic messages that follow the one with the cause. */
static bool is_follow_up(const char *text, size_t len)
{
	static const char *const words[] = {
		"Driver cannot attach the device",   "Failed to attach device on primary", "Invalid kvargs value",
		"Failed to load custom XDP program", "Failed to configure xdp socket",
	};

	for (size_t i = 0; i < sizeof words / sizeof *words; i++)
		if (memmem(text, len, words[i], strlen(words[i])))
			return true;
	return false;
}

static ssize_t on_log(void *cookie, const char *text, size_t len)
{
	int level = rte_log_cur_msg_loglevel();
	size_t line = len;

	(void)cookie;
	while (line && text[line - 1] == '\n')
		line--;
	if (line && level > 0 && (unsigned int)level <= RTE_LOG_ERR && !(last_error[0] && is_follow_up(text, line)))
		snprintf(last_error, sizeof last_error, "%.*s", (int)line, text);
	/* It ends the process where it panics, and says why only here. What else matters is in the error of whoever called. */
	if (line && level > 0 && (unsigned int)level <= RTE_LOG_CRIT)
		weft_log(WEFT_LOG_ERROR, "dpdk", "DPDK gives up: %.*s", (int)line, text);
	else if (line)
		weft_log(WEFT_LOG_DEBUG, "dpdk", "DPDK says %.*s", (int)line, text);
	return (ssize_t)len;
}

static void capture_log(void)
{
	FILE *stream = fopencookie(NULL, "w", (cookie_io_functions_t){.write = on_log});

	if (!stream)
		return;
	setvbuf(stream, NULL, _IOLBF, 1024);
	rte_openlog_stream(stream);
}

const char *weft__dpdk_last_error(void)
{
	return last_error[0] ? last_error : "DPDK does not say why";
}

void weft__dpdk_set_last_error(const char *what, const char *why)
{
	snprintf(last_error, sizeof last_error, "%s%s", what, why);
}

void weft__dpdk_clear_last_error(void)
{
	last_error[0] = 0;
}

/* ---- threads ---- */

static void unregister_thread(void *value)
{
	(void)value;
	rte_thread_unregister();
}

_Thread_local bool weft__dpdk_joined;

__attribute__((noinline, cold)) void weft__dpdk_join_now(void)
{
	/* Once: without it all works, and buffers come and go more slowly. */
	weft__dpdk_joined = true;
	if (rte_lcore_id() == LCORE_ID_ANY && rte_thread_register() == 0)
		pthread_setspecific(joined, &joined);
}

static void fire(struct rte_timer *timer)
{
	timer->f(timer, timer->arg);
}

/* A periodic timer moves to the list of the lcore that has run it. */
void weft__dpdk_run_timers(unsigned int lcore)
{
	unsigned int lcores[2];

	weft__dpdk_join();
	lcores[0] = rte_lcore_id();
	lcores[1] = lcore;
	if (!adopted && lcores[0] != LCORE_ID_ANY)
		(void)rte_timer_alt_manage(0, lcores, lcore == lcores[0] || lcore == LCORE_ID_ANY ? 1 : 2, fire);
}

/* ---- the start ---- */

static unsigned long count_free_pages(unsigned int page_kib)
{
	unsigned long count = 0;
	char path[80];
	FILE *file;

	snprintf(path, sizeof path, "/sys/kernel/mm/hugepages/hugepages-%ukB/free_hugepages", page_kib);
	file = fopen(path, "re");
	if (!file)
		return 0;
	if (fscanf(file, "%9lu", &count) != 1)
		count = 0;
	fclose(file);
	return count;
}

/* Decided beforehand, as DPDK cannot start twice. A virtual device is not worth a page of 1 GiB. */
static bool are_huge_pages_free(bool for_nic)
{
	const char *wanted = secure_getenv("WEFT_DPDK_HUGE_PAGES");

	if (wanted && strcmp(wanted, "no") == 0)
		return false;
	return count_free_pages(2048) >= HUGE_PAGES_LEAST || (for_nic && count_free_pages(1048576));
}

/* One main core by DPDK's count, which may be any of those that are ours: nobody is bound. */
static void write_cores(char *text, size_t size)
{
	size_t len = (size_t)snprintf(text, size, "0@(");
	cpu_set_t ours;
	int last = -1;

	CPU_ZERO(&ours);
	if (sched_getaffinity(0, sizeof ours, &ours) < 0)
		CPU_SET(0, &ours);
	for (int cpu = 0; cpu < CPU_SETSIZE && len + 16 < size; cpu++) {
		if (!CPU_ISSET(cpu, &ours))
			continue;
		len += (size_t)snprintf(text + len, size - len, "%s%d", last < 0 ? "" : ",", cpu);
		last = cpu;
	}
	snprintf(text + len, size - len, ")");
}

struct start {
	char *arguments[ARGUMENTS_MAX + 1];
	int count;
	char cores[2048], device[SPEC_DEVICE_MAX], extra[1024];
	int rc, error;
};

static void add(struct start *start, char *argument)
{
	start->arguments[start->count++] = argument;
}

static void add_own_arguments(struct start *start, const struct dpdk_spec *first)
{
	bool huge = are_huge_pages_free(first->any_pci), is_nic = weft__dpdk_is_pci(first->device);

	write_cores(start->cores, sizeof start->cores);
	add(start, "weft");
	add(start, "--no-telemetry");
	add(start, "--file-prefix=weft");
	add(start, "--lcores");
	add(start, start->cores);
	/* For vfio and uio DPDK chooses: physical addresses where there is no IOMMU. */
	if (!is_nic || weft__dpdk_is_bifurcated(first->device))
		add(start, "--iova-mode=va");
	add(start, huge ? "--in-memory" : "--no-huge");
	if (!huge) {
		add(start, "--no-shconf");
		add(start, "-m");
		add(start, first->any_pci ? VFIO_MEMORY_MIB : MEMORY_MIB);
	}
	/* Else each huge page is a piece of its own, of which virtio-user can share eight. */
	if (huge && !is_nic)
		add(start, "--single-file-segments");
	/* --no-pci also forbids later probes. Other entries' NICs may be other processes', so they are probed on demand. */
	snprintf(start->device, sizeof start->device, "%s", is_nic ? first->device : NO_SUCH_NIC);
	add(start, first->any_pci ? "-a" : "--no-pci");
	if (first->any_pci)
		add(start, start->device);
}

/* They come last, so that they override ours. */
static int add_user_arguments(struct start *start)
{
	const char *text = secure_getenv("WEFT_DPDK_EAL_ARGS");
	bool fits = (size_t)snprintf(start->extra, sizeof start->extra, "%s", text ? text : "") < sizeof start->extra;
	bool after_option = false;
	char *rest, *word = strtok_r(start->extra, " \t\n", &rest);

	for (; word && start->count < ARGUMENTS_MAX; word = strtok_r(NULL, " \t\n", &rest)) {
		/* DPDK would ignore it. */
		if (*word != '-' && !after_option)
			return weft_set_error(WEFT_EINVAL,
					      "WEFT_DPDK_EAL_ARGS: \"%.60s\" is neither an option nor its value", word);
		after_option = *word == '-' && !strchr(word, '=');
		add(start, word);
	}
	if (word || !fits)
		return weft_set_error(WEFT_EINVAL, "WEFT_DPDK_EAL_ARGS is too long: at most 48 words and %zu bytes",
				      sizeof start->extra - 1);
	return 0;
}

static void *run(void *user)
{
	struct start *start = user;
	sigset_t bus;

	sigemptyset(&bus);
	sigaddset(&bus, SIGBUS); /* DPDK catches it while it probes huge pages */
	pthread_sigmask(SIG_UNBLOCK, &bus, NULL);
	start->rc = rte_eal_init(start->count, start->arguments);
	start->error = rte_errno;
	return NULL;
}

static int refuse_start(const struct start *start)
{
	const char *advice = start->extra[0] ? "check WEFT_DPDK_EAL_ARGS" : "see \"dpdk\" in docs/operate/networks.md";

	if (strstr(weft__dpdk_last_error(), "physical addresses are not available"))
		advice = "without an IOMMU it needs 32 free huge pages and CAP_SYS_ADMIN";
	/* After a failure of ours, DPDK says that it has been started. */
	if (start->error != EALREADY)
		snprintf(failure, sizeof failure, "%s (%s); %s", rte_strerror(start->error), weft__dpdk_last_error(),
			 advice);
	return weft_set_error(weft_error_from_errno(start->error), "dpdk: DPDK does not start: %s", failure);
}

/* With the lock. */
static int start_now(const struct dpdk_spec *first)
{
	struct start start = {.count = 0};
	pthread_t thread;
	int rc;

	add_own_arguments(&start, first);
	rc = add_user_arguments(&start);
	if (rc < 0)
		return rc;
	if (pthread_key_create(&joined, unregister_thread) != 0)
		return weft_set_error(WEFT_ENOMEM, "dpdk: no key for threads");
	if (!rte_log_get_stream() || rte_log_get_stream() == stderr)
		capture_log();
	rc = weft_thread_start(run, &start, 0, &thread);
	if (rc < 0) {
		pthread_key_delete(joined);
		return rc;
	}
	pthread_join(thread, NULL);
	adopted = start.rc < 0 && start.error == EALREADY && !failure[0];
	if (adopted) {
		weft_log(WEFT_LOG_INFO, "dpdk", "uses the DPDK EAL that the application has started");
		return 0;
	}
	if (start.rc < 0) {
		pthread_key_delete(joined);
		return refuse_start(&start);
	}
	weft_log(WEFT_LOG_INFO, "dpdk", "started DPDK huge pages %s", rte_eal_has_hugepages() ? "yes" : "no");
	return 0;
}

int weft__dpdk_start(const struct dpdk_spec *first)
{
	int rc = 0;

	pthread_mutex_lock(&lock);
	if (!started)
		rc = start_now(first);
	started |= rc == 0;
	pthread_mutex_unlock(&lock);
	return rc;
}

bool weft__dpdk_is_adopted(void)
{
	return adopted;
}

bool weft__dpdk_has_huge_pages(void)
{
	return rte_eal_has_hugepages();
}
