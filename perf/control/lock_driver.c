/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For locks.py. `lock-driver MILLISECONDS` prints "ready" and waits for a line. It then takes and releases a lock for that long,
 * and prints how often. With 0 it takes the lock once, prints the time of the grant, and keeps it.
 * With a port as the second argument, it uses the lock service of the etcd there.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <weft/lock.h>
#include <weft/weft.h>

#include "grpc.h"

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static int contend(int (*cycle)(void *), void *user, uint64_t duration_ns)
{
	uint64_t count = 0;

	puts("ready");
	if (getchar() == EOF)
		return 1;
	for (uint64_t end_ns = now_ns() + duration_ns; now_ns() < end_ns; count++)
		if (cycle(user) < 0)
			return weft_fail("lock-driver");
	printf("count %" PRIu64 "\n", count);
	return 0;
}

static int cycle_weft(void *control)
{
	struct weft_lock *lock;
	int rc = weft_lock_acquire(control, "bench", NULL, WEFT_NEVER, &lock);

	return rc < 0 ? rc : weft_lock_release(&lock, WEFT_NEVER);
}

#ifdef WITH_ETCD
static void call_etcd(struct grpc_call call, const char *path)
{
	grpc_start(&call, path);
	grpc_wait();
}

struct etcd_lock {
	struct grpc_call lock, unlock;
};

static int cycle_etcd(void *user)
{
	const struct etcd_lock *calls = user;

	call_etcd(calls->lock, "/v3lockpb.Lock/Lock");
	call_etcd(calls->unlock, "/v3lockpb.Lock/Unlock");
	return 0;
}

static int contend_on_etcd(const char *port, uint64_t duration_ns)
{
	const uint64_t lease = (uint64_t)getpid(), ttl_seconds = duration_ns / 1000000000 + 120;
	struct etcd_lock calls = {0};
	struct grpc_call grant = {0};
	char key[32];

	grpc_connect(port);
	grpc_add_number(&grant, 1, ttl_seconds);
	grpc_add_number(&grant, 2, lease);
	call_etcd(grant, "/etcdserverpb.Lease/LeaseGrant");
	grpc_add_bytes(&calls.lock, 1, "bench", 5);
	grpc_add_number(&calls.lock, 2, lease);
	grpc_add_bytes(&calls.unlock, 1, key, (size_t)snprintf(key, sizeof key, "bench/%" PRIx64, lease));
	return contend(cycle_etcd, &calls, duration_ns);
}
#else
static int contend_on_etcd(const char *port, uint64_t duration_ns)
{
	(void)port, (void)duration_ns;
	fputs("lock-driver: for etcd, install libnghttp2-dev and build again\n", stderr);
	return 1;
}
#endif

int main(int argc, char **argv)
{
	uint64_t duration_ns = argc >= 2 ? strtoull(argv[1], NULL, 10) * 1000000 : 0;
	struct weft_control *control;
	struct weft_lock *lock;

	setvbuf(stdout, NULL, _IOLBF, 0);
	if (argc == 3)
		return contend_on_etcd(argv[2], duration_ns);
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("lock-driver");
	if (contend(cycle_weft, control, duration_ns))
		return 1;
	if (!duration_ns) {
		if (weft_lock_acquire(control, "bench", NULL, WEFT_NEVER, &lock) < 0)
			return weft_fail("lock-driver");
		printf("granted %" PRIu64 "\n", now_ns());
		while (weft_lock_token(lock))
			weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
		weft_lock_close(&lock);
	}
	weft_control_close(&control);
	return 0;
}
