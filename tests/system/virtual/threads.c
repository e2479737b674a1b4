/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the context switches of the timekeeper's descendants, to know whether they are idle and how long they have run. */
#include "timekeeper.h"

#include <fcntl.h>
#include <glob.h>
#include <linux/perf_event.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>

#define RING_BYTES (16u << 20)
#define DEFAULT_CORES 4
#define TEXT_BYTES 96

struct record {
	struct perf_event_header header;
	uint32_t pid, tid;
	uint64_t time_ns;
};

static struct perf_event_mmap_page *ring;
static uint64_t switches; /* of threads other than the timekeeper */

void threads_watch(int cpu)
{
	struct perf_event_attr attr = {.size = sizeof attr,
				       .type = PERF_TYPE_SOFTWARE,
				       .config = PERF_COUNT_SW_DUMMY,
				       .sample_type = PERF_SAMPLE_TID | PERF_SAMPLE_TIME,
				       .sample_id_all = 1,
				       .inherit = 1,
				       .context_switch = 1,
				       .task = 1};
	int fd = (int)syscall(SYS_perf_event_open, &attr, 0, cpu, -1, PERF_FLAG_FD_CLOEXEC);

	if (fd < 0)
		fail("perf_event_open: %m");
	ring = mmap(NULL, (size_t)getpagesize() + RING_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (ring == MAP_FAILED)
		fail("mapping the context switches: %m");
}

/* Every kind of record ends with the thread and the time. */
static bool next_record(struct record *out)
{
	const char *data = (const char *)ring + ring->data_offset;
	uint64_t tail = ring->data_tail;

	/* Pairs with the kernel's store of the head, which follows the record. */
	if (tail == __atomic_load_n(&ring->data_head, __ATOMIC_ACQUIRE))
		return false;
	memcpy(&out->header, data + tail % RING_BYTES, sizeof out->header);
	tail += out->header.size;
	memcpy(&out->pid, data + (tail - 16) % RING_BYTES, sizeof out->pid);
	memcpy(&out->tid, data + (tail - 12) % RING_BYTES, sizeof out->tid);
	memcpy(&out->time_ns, data + (tail - 8) % RING_BYTES, sizeof out->time_ns);
	ring->data_tail = tail;
	if (out->header.type == PERF_RECORD_LOST)
		fail("threads keep waking each other without letting time pass");
	return true;
}

static const char *read_thread_file(int tid, const char *name, char text[static TEXT_BYTES])
{
	char path[64];
	ssize_t len;
	int fd;

	snprintf(path, sizeof path, "/proc/%d/task/%d/%s", tid, tid, name);
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return "";
	len = read(fd, text, TEXT_BYTES - 1);
	close(fd);
	text[MAX(len, 0)] = '\0';
	return text;
}

/*
 * Whether it is runnable, or waits for a disk or a lock of the kernel. A read of /sys/class/net sleeps interruptibly for the RTNL
 * lock, which programs outside the run can hold.
 */
static bool is_active(int tid)
{
	char text[TEXT_BYTES];
	const char *name_end = strrchr(read_thread_file(tid, "stat", text), ')');

	if (name_end && name_end[2] == 'S')
		return strstr(read_thread_file(tid, "wchan", text), "rtnl") != NULL;
	return name_end && (name_end[2] == 'R' || name_end[2] == 'D');
}

static void check_policy(int tid)
{
	int policy = sched_getscheduler(tid);

	if (policy >= 0 && policy != SCHED_FIFO)
		fail("the clock could pass thread %d, which has left real-time scheduling", tid);
}

static void charge(struct thread *thread, uint64_t cpu_ns)
{
	struct host *host = &shared->hosts[thread->host];

	thread->busy_until_ns = MAX(thread->busy_until_ns, shared->now_ns) + cpu_ns;
	if (thread->host)
		host->busy_until_ns = MAX(host->busy_until_ns, shared->now_ns) +
				      (uint64_t)((double)cpu_ns / (host->cores ?: DEFAULT_CORES));
}

void threads_await_idle(void)
{
	static uint64_t previous_ns;

	for (struct record record; next_record(&record); previous_ns = record.time_ns) {
		bool has_exited = record.header.type == PERF_RECORD_EXIT;
		struct thread *thread;

		if (record.pid <= 1 || record.tid >= THREADS_MAX)
			continue;
		thread = &shared->threads[record.tid];
		switches++;
		if (record.header.type == PERF_RECORD_SWITCH && !(record.header.misc & PERF_RECORD_MISC_SWITCH_OUT))
			continue;
		charge(thread, record.time_ns - previous_ns);
		while ((has_exited || !thread->is_waiting) && is_active((int)record.tid)) {
			check_policy((int)record.tid);
			usleep(100);
		}
		thread->is_waiting = false; /* after its wake-up, it may stall before it can say so */
	}
}

static void for_each_thread(void (*visit)(int tid))
{
	glob_t found;

	if (glob("/proc/[0-9]*/task/*", GLOB_NOSORT, NULL, &found) != 0)
		return;
	for (size_t i = 0; i < found.gl_pathc; i++)
		if (strncmp(found.gl_pathv[i], "/proc/1/", 8) != 0)
			visit((int)strtol(strrchr(found.gl_pathv[i], '/') + 1, NULL, 10));
	globfree(&found);
}

static void audit(int tid)
{
	uint64_t before = switches;

	check_policy(tid);
	if (!is_active(tid))
		return;
	usleep(1000); /* the kernel may have woken it just now */
	threads_await_idle();
	if (switches == before && is_active(tid))
		fail("the clock has passed thread %d, which could run", tid);
}

void threads_audit(void)
{
	for_each_thread(audit);
}

static void demote(int tid)
{
	sched_setscheduler(tid, SCHED_OTHER, &(struct sched_param){0});
}

void threads_kill(void)
{
	for_each_thread(demote);
	kill(-1, SIGKILL); /* the timekeeper is PID 1 of a namespace of its own */
}
