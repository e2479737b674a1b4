/* SPDX-License-Identifier: Apache-2.0 */
#include "every_function.h"

#include <string>
#include <weft/mesh.h>

void call_mesh()
{
	weft_overlay_member_fn *count = [](const weft_overlay_member *, void *user) { ++*static_cast<int *>(user); };
	const uint64_t nobody = weft_overlay_id("nobody");
	weft_mesh_service service{};
	weft_overlay_stats stats;
	weft_node_opts node_opts;
	weft_mesh_opts opts;
	weft_node *node;
	weft_mesh *mesh;
	uint64_t version;
	bool is_settled;
	int members = 0;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	REQUIRE(weft_node_open(&node_opts, &node) == 0);
	weft_worker *worker = weft_node_worker(node, 0);
	weft_mesh_opts_init(&opts, sizeof opts);
	REQUIRE(weft_mesh_open(node, worker, &opts, &mesh) == 0);
	service.size = sizeof service;
	REQUIRE(weft_mesh_serve(mesh, 8, &service) == 0);
	REQUIRE(weft_mesh_join(mesh, weft_node_name(node)) == 0);
	weft_mesh_members(mesh, count, &members);
	REQUIRE(members == 1 && !weft_mesh_find(mesh, nobody, count, &members));
	auto count_host = [](const struct weft_mesh_host *, void *user) { ++*static_cast<int *>(user); };
	int hosts = 0;
	REQUIRE(weft_mesh_set_roster(mesh, nullptr, 0, 1000) == 0);
	weft_mesh_roster(mesh, count_host, &hosts);
	REQUIRE(hosts == 1);
	REQUIRE(weft_mesh_link_error(mesh, nobody) == 0);
	REQUIRE(weft_mesh_avoid(mesh, &nobody, 1, 1000) == 0);
	REQUIRE(weft_mesh_exclude(mesh, &nobody, 1) == 0);
	REQUIRE(weft_mesh_switch(mesh, "mesh", 5) == 0);
	REQUIRE(weft_mesh_topology(mesh, &version, &is_settled) == std::string("mesh") && version == 5);
	REQUIRE(weft_mesh_send(mesh, nobody, 8, "x", 1) == -WEFT_EUNREACHABLE);
	REQUIRE(weft_mesh_ping(mesh, nobody, 8, 1) == -WEFT_EUNREACHABLE);
	REQUIRE(weft_mesh_broadcast(mesh, 8, "x", 1) == 0);
	weft_mesh_stats(mesh, &stats, sizeof stats);
	REQUIRE(stats.received_messages == 0);
	while (weft_mesh_leave(mesh) == -WEFT_EAGAIN)
		weft_worker_turn(worker, weft_worker_now(worker) + 1000000);
	weft_mesh_close(&mesh);
	weft_node_close(&node);
}
