/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creates the process's counter memory, and allocates its records. Another process of our user could write to it, so no offset
 * or size that is read back from it is used unchecked.
 */
#include "stats/metrics_memory.h"

#include <errno.h>
#include <grp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/shm.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/list.h>
#include <weft/log.h>
#include <weft/parse.h>

#define LIMIT_DEFAULT 10000
#define LIMIT_MAX 200000
#define BYTES_PER_SERIES 1024u /* of the application's share, on average */
#define MIB ((size_t)1 << 20)
#define OWN_BYTES (8 * MIB) /* weft's share: about 15,000 links */
#define NO_GROUP ((gid_t)-1)

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static bool watches_forks;
static struct counter_memory {
	char *base; /* NULL: not created yet */
	size_t size_bytes, used_bytes;
	uint64_t limit, limited_count, limited_bytes;
	uint32_t free[WEFT__METRICS_UNITS_MAX + 1]; /* by size: the offset of a closed record, or 0 */
	uint64_t *overflows;
} memory;

/* ---- records; under the lock ---- */

static struct weft__metrics_header *header(void)
{
	return (struct weft__metrics_header *)(void *)memory.base;
}

static struct weft__metrics_record *allocate(size_t units)
{
	size_t offset = memory.free[units], size_bytes = units * WEFT__METRICS_UNIT;
	struct weft__metrics_record *record;

	if (offset && offset % WEFT__METRICS_UNIT == 0 && offset + size_bytes <= memory.used_bytes) {
		record = (struct weft__metrics_record *)(void *)(memory.base + offset);
		memory.free[units] = record->next_free;
		return record;
	}
	if (memory.used_bytes + size_bytes > memory.size_bytes)
		return NULL;
	record = (struct weft__metrics_record *)(void *)(memory.base + memory.used_bytes);
	record->units = (uint8_t)units;
	memory.used_bytes += size_bytes;
	/* pairs with the acquire in weft__metrics_read_memory */
	atomic_store_explicit(&header()->used_bytes, (uint32_t)memory.used_bytes, memory_order_release);
	return record;
}

static void *open_record(const struct weft__record_spec *spec)
{
	struct weft__metrics_record *record;
	size_t text_bytes = 0, units;
	char *text;

	for (const char *const *at = spec->texts; *at; at++)
		text_bytes += strlen(*at) + 1;
	units = (sizeof *record + spec->values_bytes + text_bytes + WEFT__METRICS_UNIT - 1) / WEFT__METRICS_UNIT;
	WEFT_ASSERT(units <= WEFT__METRICS_UNITS_MAX);
	if (spec->is_limited && (memory.limited_count >= memory.limit ||
				 memory.limited_bytes + units * WEFT__METRICS_UNIT > memory.size_bytes - OWN_BYTES))
		return NULL;
	record = allocate(units);
	if (!record) {
		*memory.overflows += !spec->is_limited;
		return NULL;
	}
	memory.limited_count += spec->is_limited;
	memory.limited_bytes += spec->is_limited * units * WEFT__METRICS_UNIT;
	record->next_free = spec->is_limited; /* unused while it is open */
	record->group = (uint8_t)spec->group;
	record->type = (uint16_t)spec->type;
	record->value_count = (uint16_t)(spec->values_bytes / sizeof(uint64_t));
	record->text_bytes = (uint16_t)text_bytes;
	text = (char *)memset(record->values, 0, spec->values_bytes) + spec->values_bytes;
	for (const char *const *at = spec->texts; *at; at++)
		text = stpcpy(text, *at) + 1;
	if (spec->marks_daemon)
		atomic_store_explicit(&header()->is_daemon, 1, memory_order_relaxed);
	/* pairs with the acquire in copy_record */
	atomic_fetch_add_explicit(&record->sequence, 1, memory_order_release);
	return record->values;
}

static void close_record(struct weft__metrics_record *record)
{
	uint8_t units = record->units;

	/* Before the record's next contents; pairs with the acquires in copy_record */
	atomic_fetch_add_explicit(&record->sequence, 1, memory_order_acq_rel);
	if (record->next_free) {
		memory.limited_count--;
		memory.limited_bytes -= (size_t)units * WEFT__METRICS_UNIT;
	}
	record->next_free = memory.free[units];
	memory.free[units] = (uint32_t)((char *)record - memory.base);
}

/* ---- the segment; under the lock ---- */

/* The child gets private zeros in place of the parent's counters, so that inherited handles are harmless. */
static void forget_in_child(void)
{
	if (memory.base)
		(void)mmap(memory.base, memory.size_bytes, PROT_READ | PROT_WRITE,
			   MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	memory = (struct counter_memory){0};
	pthread_mutex_init(&lock, NULL);
}

static int find_group(const char *name, gid_t *out)
{
	struct group group, *found = NULL;
	char buffer[16384];
	uint64_t number;

	if (name[0] >= '0' && name[0] <= '9' && weft_parse_number(name, 0, NO_GROUP - 1, &number) == 0)
		*out = (gid_t)number;
	else if (getgrnam_r(name, &group, buffer, sizeof buffer, &found) == 0 && found)
		*out = found->gr_gid;
	else
		return weft_set_error(WEFT_EINVAL, "WEFT_METRICS_GROUP: no group \"%s\"; give a group's name or number",
				      name);
	return 0;
}

/* NULL with errno set. Once it is marked for removal, the kernel frees the segment with the process, however that ends. */
static char *create_segment(size_t size_bytes, gid_t group)
{
	int id = shmget(IPC_PRIVATE, size_bytes, SHM_NORESERVE | 0600), error;
	struct shmid_ds status;
	char *base;

	if (id < 0)
		return NULL;
	base = shmat(id, NULL, 0);
	error = errno;
	shmctl(id, IPC_RMID, NULL);
	errno = error;
	if ((intptr_t)base == -1)
		return NULL;
	if (shmctl(id, IPC_STAT, &status) == 0) {
		status.shm_perm.mode = group == NO_GROUP ? 0400 : 0440;
		status.shm_perm.gid = group == NO_GROUP ? status.shm_perm.gid : group;
		if (shmctl(id, IPC_SET, &status) == 0)
			return base;
	}
	error = errno;
	shmdt(base);
	errno = error;
	return NULL;
}

static int map(bool is_shared, gid_t group, uint64_t netns)
{
	char *base = is_shared ? create_segment(memory.size_bytes + weft__metrics_size_tag(netns), group) : NULL;

	if (!base && is_shared)
		weft_log(WEFT_LOG_WARN, "metrics",
			 "no System V shared memory why %s action metrics cannot be read; check kernel.shmmni",
			 strerror(errno));
	if (!base)
		base = mmap(NULL, memory.size_bytes, PROT_READ | PROT_WRITE,
			    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (base == MAP_FAILED)
		return weft_set_error(WEFT_ENOMEM, "no memory for metrics (%zu bytes)", memory.size_bytes);
	madvise(base, memory.size_bytes, MADV_NOHUGEPAGE); /* most processes touch a page or two */
	memory.base = base;
	return 0;
}

static int create(void)
{
	static const char *const overflows[] = {"weft_metrics_overflows_total", "", NULL};
	const char *mode = secure_getenv("WEFT_METRICS") ?: "", *limit = secure_getenv("WEFT_METRICS_MAX") ?: "";
	const char *group_name = secure_getenv("WEFT_METRICS_GROUP") ?: "";
	uint64_t netns = weft__metrics_netns();
	gid_t group = NO_GROUP;
	int rc;

	memory.limit = LIMIT_DEFAULT;
	if (*mode && strcmp(mode, "on") != 0 && strcmp(mode, "off") != 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_METRICS is \"%s\": set it to on or off", mode);
	if (*limit && weft_parse_number(limit, 1, LIMIT_MAX, &memory.limit) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_METRICS_MAX: %s", weft_last_error());
	if (*group_name && (rc = find_group(group_name, &group)) < 0)
		return rc;
	memory.size_bytes = OWN_BYTES + (memory.limit * BYTES_PER_SERIES / MIB + 1) * MIB;
	rc = map(strcmp(mode, "off") != 0, group, netns);
	if (rc < 0)
		return rc;
	if (!watches_forks)
		watches_forks = pthread_atfork(NULL, NULL, forget_in_child) == 0;
	memory.used_bytes = sizeof *header();
	header()->netns = netns;
	snprintf(header()->program, sizeof header()->program, "%s", program_invocation_short_name);
	memory.overflows = open_record(&(struct weft__record_spec){.type = WEFT_METRIC_COUNTER,
								   .values_bytes = sizeof(uint64_t),
								   .texts = overflows});
	header()->magic = WEFT__METRICS_MAGIC;
	return 0;
}

/* ---- calls ---- */

int weft__metrics_start(void)
{
	int rc;

	pthread_mutex_lock(&lock);
	rc = memory.base ? 0 : create();
	pthread_mutex_unlock(&lock);
	return rc;
}

uint64_t weft__metrics_limit(void)
{
	return memory.limit;
}

void *weft__record_open(const struct weft__record_spec *spec)
{
	void *values;

	pthread_mutex_lock(&lock);
	values = memory.base ? open_record(spec) : NULL;
	pthread_mutex_unlock(&lock);
	return values;
}

void *weft__metrics_open(enum weft__metric_group group, size_t size_bytes, const char *const *labels, void *fallback)
{
	const struct weft__record_spec spec = {.group = group, .values_bytes = size_bytes, .texts = labels};

	return weft__record_open(&spec) ?: fallback;
}

void weft__metrics_close(void *values)
{
	if (!values)
		return;
	pthread_mutex_lock(&lock);
	if ((uintptr_t)values - (uintptr_t)memory.base < memory.used_bytes)
		close_record(WEFT_CONTAINER_OF(values, struct weft__metrics_record, values));
	pthread_mutex_unlock(&lock);
}
