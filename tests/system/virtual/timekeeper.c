/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a command under virtual time, as PID 1 of the namespaces that the script `run` has prepared.
 *
 * All threads share one CPU under SCHED_FIFO. The timekeeper has a lower priority, so it runs only when all of them wait. It then
 * moves the clock to the next timer.
 */
#include "timekeeper.h"

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define START_NS (1000 * SECOND_NS)
#define SLICE_NS 10000000
#define STALL_MAX_S UINT64_C(60)
#define AUDIT_SPACING 50 /* times what an audit takes */
#define RULE(call, action) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, action)

enum priority { PRIORITY_TIMEKEEPER = 1, PRIORITY_PROGRAMS, PRIORITY_WATCHDOG };

struct shared *shared;
static volatile sig_atomic_t has_exits;

static uint64_t setting(const char *name, uint64_t otherwise, uint64_t min, uint64_t max)
{
	const char *text = getenv(name);
	uint64_t value;
	char *end;

	if (!text || !*text)
		return otherwise;
	value = strtoull(text, &end, 0);
	if (*end || value < min || value > max)
		fail("%s must be a number from %lu to %lu", name, min, max);
	return value;
}

static uint64_t real_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return to_ns(&now);
}

static int set_priority(enum priority priority)
{
	return sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){(int)priority});
}

/* The first status counts, because the main thread may reap a command that the watchdog has killed, and exit first. */
static _Noreturn void finish(int status)
{
	static atomic_int first = -1;
	int earlier = -1;

	if (!atomic_compare_exchange_strong(&first, &earlier, status))
		status = earlier;
	set_priority(PRIORITY_WATCHDOG);
	threads_kill();
	sched_setscheduler(1, SCHED_OTHER, &(struct sched_param){0});
	_exit(status);
}

void fail(const char *format, ...)
{
	va_list list;

	va_start(list, format);
	vwarnx(format, list);
	va_end(list);
	finish(125);
}

static void *watch(void *unused)
{
	uint64_t limit_s = setting("WEFT_VIRTUAL_LIMIT_SECONDS", 3600, 1, UINT32_MAX), seen_ns = 0, stalled_s = 0;

	for (uint64_t elapsed_s = 0; elapsed_s < limit_s; elapsed_s++) {
		sleep(1);
		stalled_s = shared->now_ns == seen_ns ? stalled_s + 1 : 0;
		seen_ns = shared->now_ns;
		if (stalled_s == STALL_MAX_S)
			fail("the clock stands still: a thread spins without reading it, or all wait without a timeout");
	}
	fail("the run has reached WEFT_VIRTUAL_LIMIT_SECONDS, %lu s of real time", limit_s);
	return unused;
}

static void start_watchdog(void)
{
	sigset_t all, saved;
	pthread_t thread;

	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &saved);
	if (pthread_create(&thread, NULL, watch, NULL) || pthread_setschedprio(thread, PRIORITY_WATCHDOG))
		fail("cannot start the watchdog");
	pthread_sigmask(SIG_SETMASK, &saved, NULL);
}

static _Noreturn void run_command(char **argv)
{
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
		/* Threads keep their CPU and priority. */
		RULE(SYS_sched_setaffinity, SECCOMP_RET_ERRNO),
		RULE(SYS_sched_setscheduler, SECCOMP_RET_ERRNO),
		/* Its completions come in real time. Without it, weftd writes its log on a thread. */
		RULE(SYS_io_uring_setup, SECCOMP_RET_ERRNO | ENOSYS),
		/* Only a program that bypasses libc gets here, and the clock would run away from it. */
		RULE(SYS_nanosleep, SECCOMP_RET_KILL_PROCESS),
		RULE(SYS_clock_nanosleep, SECCOMP_RET_KILL_PROCESS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};
	const struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
	/* Ends a spinning thread even if the watchdog has been killed. */
	const struct rlimit spin_us = {2 * STALL_MAX_S * 1000000, 2 * STALL_MAX_S * 1000000};

	prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); /* huge pages make each process slower to start */
	if (setrlimit(RLIMIT_RTTIME, &spin_us) == 0 && set_priority(PRIORITY_PROGRAMS) == 0 &&
	    syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &filter) == 0 &&
	    symlink("preload-list", "/run/virtual-time/ld.so.preload") == 0)
		execvp(argv[0], argv);
	err(125, "%s", argv[0]);
}

static void create_shared(void)
{
	int fd = open(SHARED_PATH, O_RDWR | O_CLOEXEC);

	if (fd < 0 || ftruncate(fd, sizeof *shared) < 0)
		fail(SHARED_PATH ": %m");
	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (shared == MAP_FAILED)
		fail(SHARED_PATH ": %m");
	close(fd);
	shared->now_ns = START_NS;
	shared->epoch_ns = real_ns(CLOCK_REALTIME) - START_NS;
	shared->seed = setting("WEFT_TEST_SEED", 1, 0, UINT64_MAX);
}

static void on_signal(int number)
{
	if (number != SIGCHLD)
		_exit(128 + number);
	has_exits = true;
}

/* Returns the command's exit status, or -1 while it runs. */
static int reap(pid_t command)
{
	int status;

	has_exits = false;
	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
		if (pid == command)
			return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
	return -1;
}

/* Real-time threads would starve the CPU's kernel threads and other programs. */
static void share_cpu(uint64_t percent)
{
	static uint64_t slice_began_ns;
	uint64_t used_ns = real_ns(CLOCK_MONOTONIC) - slice_began_ns;

	if (used_ns < SLICE_NS && !shared->needs_kernel_threads)
		return;
	if (slice_began_ns)
		usleep((useconds_t)((used_ns * (100 - percent) / percent +
				     shared->needs_kernel_threads * (uint64_t)SLICE_NS) /
				    1000));
	shared->needs_kernel_threads = false;
	slice_began_ns = real_ns(CLOCK_MONOTONIC);
}

static int keep_time(pid_t command)
{
	uint64_t percent = setting("WEFT_VIRTUAL_CPU_PERCENT", 95, 1, 99);
	uint64_t began_ns = real_ns(CLOCK_MONOTONIC), audit_ns = began_ns, events = 0;
	int status = -1;

	while (status < 0) {
		uint64_t now_ns;

		share_cpu(percent);
		threads_await_idle();
		now_ns = real_ns(CLOCK_MONOTONIC);
		if (has_exits) {
			status = reap(command);
		} else if (now_ns >= audit_ns) {
			threads_audit();
			audit_ns = now_ns + SLICE_NS + AUDIT_SPACING * (real_ns(CLOCK_MONOTONIC) - now_ns);
		} else if (shared->needs_kernel_threads || !events_run_next()) {
			usleep(1000);
		} else {
			events++;
		}
	}
	warnx("%.1f virtual s in %.1f real s, with %lu events", (double)(shared->now_ns - START_NS) / 1e9,
	      (double)(real_ns(CLOCK_MONOTONIC) - began_ns) / 1e9, events);
	return status;
}

int main(int argc, char **argv)
{
	int cpu = sched_getcpu();
	cpu_set_t cpus = {0};
	pid_t command;

	if (argc < 2 || getpid() != 1)
		errx(2, "start this through tests/system/virtual/run");
	create_shared();
	CPU_SET(cpu, &cpus);
	if (sched_setaffinity(0, sizeof cpus, &cpus) < 0 || set_priority(PRIORITY_TIMEKEEPER) < 0)
		fail("real-time scheduling: %m");
	start_watchdog();
	threads_watch(cpu);
	signal(SIGCHLD, on_signal);
	signal(SIGINT, on_signal);
	signal(SIGTERM, on_signal);
	command = fork();
	if (command < 0)
		fail("fork: %m");
	if (command == 0)
		run_command(argv + 1);
	sched_yield();
	finish(keep_time(command));
}
