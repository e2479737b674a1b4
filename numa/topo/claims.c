/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A claim is a byte-range lock on /dev/full. Every user may write that file, the host has one of it, and nothing else locks it. So
 * claims need no installation, daemon or clean-up.
 *
 * Each CPU has SLOTS ranges, and a claim locks the start of one. The lock's length carries the claim's fields.
 */
#include <weft_internal/claims.h>

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/nic.h>

#define SLOTS 64
#define SLOT_BYTES ((off_t)1 << 32)
#define CPU_BYTES (SLOTS * SLOT_BYTES)
#define ROLE_MASK 3
#define FAR_BIT 4
#define POLLS_BIT 8
#define PID_SHIFT 8

/* A container has device files of its own, on a tmpfs. */
static bool is_on_devtmpfs(int fd)
{
	FILE *mounts = fopen("/proc/self/mountinfo", "re");
	char line[512], device[32];
	struct stat status = {0};
	bool found = false;

	if (!mounts)
		return false;
	(void)fstat(fd, &status);
	snprintf(device, sizeof device, " %u:%u ", major(status.st_dev), minor(status.st_dev));
	while (!found && fgets(line, sizeof line, mounts))
		found = strstr(line, device) && strstr(line, " - devtmpfs ");
	fclose(mounts);
	return found;
}

int weft__claims_open(void)
{
	int fd = WEFT_CLOSE_ON_FORK(open("/dev/full", O_WRONLY | O_CLOEXEC));

	if (fd < 0 || is_on_devtmpfs(fd))
		return fd;
	close(fd);
	return -1;
}

/* F_GETLK also sees the locks of this descriptor, which a new lock would silently merge with. */
static bool is_unlocked(int fd, off_t start, off_t len_bytes)
{
	struct flock lock = {.l_type = F_WRLCK, .l_start = start, .l_len = len_bytes};

	return fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type == F_UNLCK;
}

bool weft__claim_add(int fd, struct weft__claim claim, bool is_forced)
{
	struct flock lock = {.l_type = F_WRLCK,
			     .l_start = claim.cpu * CPU_BYTES,
			     .l_len = (off_t)getpid() << PID_SHIFT | (claim.is_far ? FAR_BIT : 0) |
				      (claim.always_polls ? POLLS_BIT : 0) | claim.role};

	for (int slot = 0; fd >= 0 && slot < (is_forced ? SLOTS : 1); slot++, lock.l_start += SLOT_BYTES)
		if (is_unlocked(fd, lock.l_start, is_forced ? SLOT_BYTES : CPU_BYTES) &&
		    fcntl(fd, F_OFD_SETLK, &lock) == 0)
			return true;
	return false;
}

void weft__claims_release(int fd)
{
	if (fd >= 0)
		(void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK});
}

/* The kernel reports any one lock in a range, so the range shrinks until none comes earlier. */
static bool find_first(int fd, off_t from, struct flock *out)
{
	bool found = false;

	for (off_t end = WEFT_CPU_MAX * CPU_BYTES; from < end; end = out->l_start) {
		struct flock lock = {.l_type = F_WRLCK, .l_start = from, .l_len = end - from};

		if (fcntl(fd, F_OFD_GETLK, &lock) < 0 || lock.l_type == F_UNLCK)
			break;
		*out = lock;
		found = true;
	}
	return found;
}

void weft__claims_each(int fd, void (*visit)(const struct weft__claim *claim, void *user), void *user)
{
	struct flock lock;

	/* A lock of another length is no claim, and may cover everything after it. */
	for (off_t from = 0; fd >= 0 && find_first(fd, from, &lock) && lock.l_len > 0 && lock.l_len < SLOT_BYTES;
	     from = lock.l_start + SLOT_BYTES)
		visit(&(struct weft__claim){.cpu = (unsigned int)(lock.l_start / CPU_BYTES),
					    .role = (enum weft__claim_role)(lock.l_len & ROLE_MASK),
					    .is_far = lock.l_len & FAR_BIT,
					    .always_polls = lock.l_len & POLLS_BIT,
					    .pid = (int)(lock.l_len >> PID_SHIFT)},
		      user);
}

static void add_cpu(const struct weft__claim *claim, void *cpus)
{
	weft_cpuset_add(cpus, claim->cpu);
}

void weft__claimed_cpus(int fd, struct weft_cpuset *out)
{
	weft_cpuset_zero(out);
	weft__claims_each(fd, add_cpu, out);
}

const char *weft__claim_role_name(enum weft__claim_role role)
{
	static const char *const names[] = {"worker", "data worker", "overlay", "control"};

	return names[role];
}

static void note_data_worker(const struct weft__claim *claim, void *cpu)
{
	if (claim->role == WEFT__CLAIM_DATA && !claim->is_far)
		*(unsigned int *)cpu = claim->cpu;
}

bool weft__cpus_near_nic(const struct weft_topology *topology, int fd, const char *address, struct weft_cpuset *out)
{
	unsigned int data_cpu = WEFT_CPU_MAX;
	struct weft_topology_numa numa;
	struct weft_topology_cpu cpu;
	struct weft__nic nic;

	if (!weft_topology_numa_at(topology, 1, &numa))
		return false;
	if (!address || !weft__nic_of_address(address, &nic)) {
		weft__claims_each(fd, note_data_worker, &data_cpu);
		if (weft_topology_find_cpu(topology, data_cpu, &cpu) &&
		    weft_topology_numa_at(topology, cpu.numa, &numa)) {
			*out = numa.cpus;
			return true;
		}
		if (!weft__nic_for_data(&nic))
			return false;
	}
	*out = nic.cpus;
	return nic.numa_node >= 0;
}
