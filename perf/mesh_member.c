/* SPDX-License-Identifier: Apache-2.0 */
/*
 * mesh-member INDEX COUNT: one of COUNT members over udp. It prints "ready", joins member 0 when a line arrives on standard input,
 * and prints the time of day in nanoseconds once it has all the others as neighbours.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <time.h>
#include <weft/mesh.h>
#include <weft/weft.h>

#define FIRST_PORT 7000

static void count_neighbour(const struct weft_overlay_member *member, void *count)
{
	*(long *)count += member->is_neighbour;
}

static void on_input(struct weft_fd_watch *watch, uint32_t events, void *mesh)
{
	(void)watch, (void)events;
	if (getchar() == EOF || weft_mesh_join(mesh, "m0=udp:127.0.0.1:7000") < 0)
		exit(1);
}

int main(int argc, char **argv)
{
	struct weft_fd_watch input = {.fd = 0, .events = EPOLLIN, .ready = on_input};
	struct weft_node_opts opts;
	struct weft_mesh_opts mesh_opts;
	struct weft_worker *worker;
	struct weft_node *node;
	struct weft_mesh *mesh;
	struct timespec now;
	char name[32], listen[48];

	if (argc != 3)
		return 2;
	snprintf(name, sizeof name, "m%s", argv[1]);
	snprintf(listen, sizeof listen, "udp:127.0.0.1:%ld", FIRST_PORT + strtol(argv[1], NULL, 10));
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.listen = listen;
	opts.peers_elsewhere = true;
	opts.worker_count = 0;
	opts.idle = WEFT_IDLE_BLOCK; /* dozens share a core */
	weft_mesh_opts_init(&mesh_opts, sizeof mesh_opts);
	mesh_opts.topology = "mesh";
	if (weft_node_open(&opts, &node) < 0 ||
	    weft_mesh_open(node, worker = weft_node_worker(node, 0), &mesh_opts, &mesh) < 0)
		return weft_fail(NULL);
	input.user = mesh;
	if (weft_worker_add_fd(worker, &input) < 0)
		return weft_fail(NULL);
	dprintf(1, "ready\n");
	for (long neighbours = 0; neighbours < strtol(argv[2], NULL, 10) - 1;) {
		weft_worker_turn(worker, WEFT_NEVER);
		neighbours = 0;
		weft_mesh_members(mesh, count_neighbour, &neighbours);
	}
	clock_gettime(CLOCK_REALTIME, &now);
	dprintf(1, "%lld%09ld\n", (long long)now.tv_sec, now.tv_nsec);
	return weft_node_run(node);
}
