/* SPDX-License-Identifier: Apache-2.0 */
/*
 * overlay_guest garbage PEER COUNT    sends COUNT malformed frames to the overlay's control channel at PEER
 * overlay_guest visit SEED GROUP COUNT    joins the overlay of the weftd SEED and leaves it again, under COUNT names
 * overlay_guest watch    ends watches of the member feed in each possible way, and sends requests that are wrong
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/members.h>
#include <weft/mesh.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define CHECK(call) ((call) < 0 ? exit(weft_fail(#call)) : (void)0)

static void send_garbage(const char *peer, long count)
{
	struct weft_channel_opts opts;
	struct weft_node_opts node_opts;
	struct weft_channel *channel;
	struct weft_sender *sender;
	struct weft_node *node;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_channel_opts_init(&opts, sizeof opts);
	opts.priority = WEFT_PRIORITY_URGENT;
	CHECK(weft_node_open(&node_opts, &node));
	CHECK(weft_channel_open(node, "weft.mesh.control", &opts, &channel));
	CHECK(weft_sender_open(weft_node_worker(node, 0), channel, peer, NULL, &sender));
	CHECK(weft_sender_wait(sender, WEFT_NEVER));
	for (long i = 0; i < count; i++)
		CHECK(weft_send(sender, "this is not a frame of the overlay", (size_t)i % 34));
	weft_node_close(&node);
}

static void ignore(const struct weft_overlay_member *member, void *user)
{
	(void)member;
	(void)user;
}

static void visit(const char *seed, uint64_t group, long number)
{
	struct weft_mesh_opts opts = {.size = sizeof opts, .cluster_id = group, .worker_name = "mesh"};
	struct weft_node_opts node_opts;
	struct weft_worker *worker;
	struct weft_node *node;
	struct weft_mesh *mesh;
	char name[32];

	(void)snprintf(name, sizeof name, "visitor-%ld", number);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.name = name;
	node_opts.worker_count = 0;
	node_opts.idle = WEFT_IDLE_BLOCK;
	CHECK(weft_node_open(&node_opts, &node));
	CHECK(weft_attach(node, "mesh", &worker));
	CHECK(weft_mesh_open(node, worker, &opts, &mesh));
	CHECK(weft_mesh_join(mesh, seed));
	while (!weft_mesh_find(mesh, weft_overlay_id(seed), ignore, NULL))
		weft_worker_turn(worker, weft_worker_now(worker) + MS);
	while (weft_mesh_leave(mesh) == -WEFT_EAGAIN)
		weft_worker_turn(worker, weft_worker_now(worker) + MS);
	weft_mesh_close(&mesh);
	weft_detach(node, &worker);
	weft_node_close(&node);
}

struct reader {
	struct weft_members_watch *watch;
	bool closes_itself, is_done;
};

static void on_event(enum weft_members_event event, const struct weft_overlay_member *member, void *user)
{
	struct reader *reader = user;

	if (member)
		printf("%s %s\n", member->name, weft_overlay_state_name(member->state));
	if (member && reader->closes_itself)
		weft_members_watch_close(&reader->watch);
	reader->is_done |= !reader->watch || event == WEFT_MEMBERS_SNAPSHOT_END;
}

static void watch(void)
{
	static const char *const wrong[] = {"", "[", "{\"op\":1}", "{\"op\":\"ping\"}",
					    "{\"op\":\"watch\",\"after\":\"x\"}"};
	struct reader readers[3] = {{.closes_itself = true}};
	struct weft_control *control;
	char *reply;

	CHECK(weft_control_open(NULL, WEFT_NEVER, &control));
	for (unsigned int i = 0; i < 3; i++)
		CHECK(weft_members_watch(control, on_event, &readers[i], &readers[i].watch));
	while (!readers[0].is_done || !readers[1].is_done || !readers[2].is_done)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
	for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
		puts(weft_error_name(weft_members_query(control, wrong[i], WEFT_NEVER, &reply)));
	weft_members_watch_close(&readers[1].watch);
	weft_control_close(&control);
}

int main(int argc, char **argv)
{
	long count = strtol(argv[argc - 1], NULL, 10);

	if (strcmp(argv[1], "garbage") == 0)
		send_garbage(argv[2], count);
	if (strcmp(argv[1], "watch") == 0)
		watch();
	for (long i = 0; strcmp(argv[1], "visit") == 0 && i < count; i++)
		visit(argv[2], strtoull(argv[3], NULL, 16), i);
	return 0;
}
