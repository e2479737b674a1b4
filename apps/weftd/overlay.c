/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlay's thread, and what the runner passes to it: the cluster's id, its roster, seeds and the configured topology.
 */
#include "overlay.h"

#include "data_workers.h"
#include "runtime/admission.h"
#include "runtime/overlay_seeds.h"
#include "runtime/service_table.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/config.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/members.h>
#include <weft/os.h>
#include <weft/problem.h>
#include <weft_internal/idle.h>

#define POLL_NS UINT64_C(100000000)
#define IDLE_POLL_NS UINT64_C(250000000) /* the period of the member's own timer */
#define ADMISSION_WAIT_NS UINT64_C(5000000000)
#define RESTART_WAIT_NS UINT64_C(2000000000) /* for a member to learn that it was removed while it was down */
#define MIRRORS_POLL_NS UINT64_C(1000000000)
#define LEAVE_TIMEOUT_NS UINT64_C(2000000000)
#define LEAVE_POLL_NS UINT64_C(5000000)
#define LINK_IDLE_NS UINT64_C(10000000000)
#define LINK_IDLE_PROBES 100 /* neighbours are pinged at least this often, even under load */

struct overlay {
	struct service_context context;

	/* Constant while the thread runs. */
	const struct setup *setup;
	const struct cores *cores;
	const char *address, *topology;
	struct service_table *services;
	struct data_workers *data_workers;
	pthread_t thread;
	sem_t started;
	int start_error;
	char start_message[512];

	/* The runner's: what it has passed on. */
	struct weft_timer poll;
	struct weft_work_item stop, reload;
	uint64_t revision; /* of the store at the last poll */
	uint64_t group, peers_hash, roster_hash, topology_revision;
	uint64_t start_ns;                     /* from when it runs even if the member does not serve */
	uint64_t mirrors_revision, mirrors_ns; /* of the store when the mirrors were read, and when to look again */
	json_t *mirrors;
	struct admission admission;
	bool is_leaving;

	/* The thread's. */
	struct overlay_seeds seeds;
	json_t *roster; /* its keys are the names */
};

/* ---- on the overlay's thread ---- */

static void close_mesh(struct overlay *overlay)
{
	if (!overlay->context.mesh)
		return;
	overlay_seeds_attach(&overlay->seeds, overlay->context.worker, NULL);
	service_table_detach(overlay->services);
	weft_mesh_close(&overlay->context.mesh);
}

static void reload(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	service_table_reload(WEFT_CONTAINER_OF(item, struct overlay, reload)->services);
}

static void pass_roster(struct overlay *overlay)
{
	const char **names = calloc(json_object_size(overlay->roster) + 1, sizeof *names);
	size_t count = 0;

	for (void *at = json_object_iter(overlay->roster); names && at; at = json_object_iter_next(overlay->roster, at))
		names[count++] = json_object_iter_key(at);
	if (overlay->context.mesh &&
	    (!names || weft_mesh_set_roster(overlay->context.mesh, names, count, overlay->setup->member.grace_ns) < 0))
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "overlay", "memory", WEFT_NEVER,
				   "was too short for the roster: restart weftd");
	free(names);
}

static void apply_roster(struct overlay *overlay, json_t *roster)
{
	json_decref(overlay->roster);
	overlay->roster = json_incref(roster);
	pass_roster(overlay);
}

static void apply_group(struct overlay *overlay, json_t *group)
{
	struct weft_mesh_opts opts;

	close_mesh(overlay);
	if (!json_integer_value(group))
		return;
	weft_mesh_opts_init(&opts, sizeof opts);
	opts.cluster = overlay->setup->member.cluster;
	opts.cluster_id = (uint64_t)json_integer_value(group);
	opts.worker_name = WEFT_MEMBERS_WORKER;
	opts.advertise = overlay->address;
	opts.zone = overlay->setup->member.zone;
	opts.topology = overlay->topology;
	opts.probe_interval_ns = overlay->setup->probe_interval_ns;
	if (weft_mesh_open(overlay->context.node, overlay->context.worker, &opts, &overlay->context.mesh) < 0) {
		weft_log(WEFT_LOG_ERROR, "overlay", "no overlay until a restart: %s", weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "weftd", "overlay", WEFT_NEVER,
				   "failed to start: %s; restart weftd", weft_last_error());
		return;
	}
	pass_roster(overlay);
	service_table_attach(overlay->services);
	overlay_seeds_attach(&overlay->seeds, overlay->context.worker, overlay->context.mesh);
}

static void apply_seed(struct overlay *overlay, json_t *seed)
{
	overlay_seeds_add(&overlay->seeds, json_string_value(seed));
}

static void apply_peers(struct overlay *overlay, json_t *peers)
{
	const char *name;
	json_t *peer;

	json_decref(overlay->context.raft_members);
	overlay->context.raft_members = json_incref(peers);
	json_object_foreach(peers, name, peer) {
		const char *addresses = json_string_value(json_object_get(peer, "addresses"));
		char seed[WEFT_NAME_MAX + 258];

		snprintf(seed, sizeof seed, "%s%s%s", name, *addresses ? "=" : "", addresses);
		if (json_is_true(json_object_get(peer, "has_overlay")))
			overlay_seeds_add(&overlay->seeds, seed);
	}
}

static void warn_of_topology(const char *why)
{
	weft_log(WEFT_LOG_WARN, "overlay", "the configured topology is ignored: %s; run weft overlay switch", why);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "key", WEFT_TOPOLOGY_PATH, WEFT_NEVER, "is ignored: %s", why);
}

static void apply_topology(struct overlay *overlay, json_t *change)
{
	const char *topology = json_string_value(json_object_get(change, "topology"));
	uint64_t revision = (uint64_t)json_integer_value(json_object_get(change, "revision"));

	if (overlay->context.mesh && weft_mesh_switch(overlay->context.mesh, topology, revision) < 0)
		warn_of_topology(weft_last_error());
}

struct overlay_update {
	struct weft_work_item item;
	struct overlay *overlay;
	void (*apply)(struct overlay *overlay, json_t *argument);
	json_t *argument;
};

static void run_update(struct weft_work_item *item, unsigned int events)
{
	struct overlay_update *update = WEFT_CONTAINER_OF(item, struct overlay_update, item);

	(void)events;
	update->apply(update->overlay, update->argument);
	json_decref(update->argument);
	free(update);
}

/* A work item too, so that no update is left behind it. */
static void stop(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	weft_worker_stop(WEFT_CONTAINER_OF(item, struct overlay, stop)->context.worker);
}

static int attach(struct overlay *overlay)
{
	const struct weft_plan_entry *place = overlay->cores->overlay;
	const struct weft_attach_opts opts = {.size = sizeof opts,
					      .idle = place ? place->idle : overlay->setup->node.idle,
					      .link_idle_ns = MAX(LINK_IDLE_NS,
								  LINK_IDLE_PROBES * overlay->setup->probe_interval_ns),
					      .initial_memory_bytes = 1 << 20};
	int rc = cores_bind(overlay->cores, overlay->setup, place);

	if (rc == 0)
		rc = weft_attach_with(overlay->context.node, WEFT_MEMBERS_WORKER, &opts, &overlay->context.worker);
	if (rc == 0)
		rc = service_table_open(overlay->services);
	if (rc < 0) {
		snprintf(overlay->start_message, sizeof overlay->start_message, "%s", weft_last_error());
		service_table_close(overlay->services);
		weft_detach(overlay->context.node, &overlay->context.worker);
	}
	return rc;
}

static void leave(struct overlay *overlay)
{
	uint64_t deadline_ns = weft_worker_renew_now(overlay->context.worker) + LEAVE_TIMEOUT_NS;

	while (overlay->context.mesh && weft_mesh_leave(overlay->context.mesh) == -WEFT_EAGAIN &&
	       weft_worker_now(overlay->context.worker) < deadline_ns)
		weft_worker_turn(overlay->context.worker, weft_worker_now(overlay->context.worker) + LEAVE_POLL_NS);
}

static void *run(void *argument)
{
	struct overlay *overlay = argument;
	int rc = overlay->start_error = attach(overlay);

	sem_post(&overlay->started);
	if (rc < 0)
		return NULL;
	weft_worker_run(overlay->context.worker);
	service_table_hand_over(overlay->services);
	leave(overlay);
	close_mesh(overlay);
	service_table_close(overlay->services);
	return NULL;
}

/* ---- on the runner ---- */

/* Takes argument. False: no memory. */
static bool post(struct overlay *overlay, void (*apply)(struct overlay *, json_t *), json_t *argument)
{
	struct overlay_update *update = argument ? malloc(sizeof *update) : NULL;

	if (!update) {
		json_decref(argument);
		return false;
	}
	*update = (struct overlay_update){{.run = run_update}, overlay, apply, argument};
	weft_work_post(overlay->context.worker, &update->item, 1);
	return true;
}

static void hash_peer(const char *name, const char *address, bool has_overlay, void *user)
{
	*(uint64_t *)user += weft_hash_u64(weft_hash_string(name) + 3 * weft_hash_string(address) + has_overlay);
}

static void list_peer(const char *name, const char *address, bool has_overlay, void *peers)
{
	json_object_set_new(peers, name, json_pack("{ss sb}", "addresses", address, "has_overlay", has_overlay));
}

static void list_host(const char *name, const char *address, bool has_overlay, void *names)
{
	(void)address;
	if (has_overlay)
		json_object_set_new(names, name, json_true());
}

/* False: they are as before. */
static bool read_mirrors(struct overlay *overlay, uint64_t now_ns)
{
	uint64_t revision = weft_member_changes(overlay->context.member, 0, NULL, NULL);
	json_t *previous = overlay->mirrors;
	bool has_changed;

	if (overlay->group && (revision == overlay->mirrors_revision || now_ns < overlay->mirrors_ns))
		return false;
	overlay->mirrors = roster_mirrors(overlay->context.member);
	overlay->mirrors_revision = revision;
	overlay->mirrors_ns = now_ns + MIRRORS_POLL_NS;
	has_changed = !json_equal(previous, overlay->mirrors);
	json_decref(previous);
	return has_changed;
}

/* Without a leader this host cannot know that its name is still its own, so it leaves itself out, and does not contest it. */
static void update_roster(struct overlay *overlay, uint64_t now_ns)
{
	bool is_serving = weft_member_phase(overlay->context.member) == WEFT_MEMBER_SERVING;
	uint64_t hash = 1 + is_serving;
	const char *own = weft_node_name(overlay->context.node);
	json_t *names;

	weft_member_peers(overlay->context.member, hash_peer, &hash);
	if (!read_mirrors(overlay, now_ns) && hash == overlay->roster_hash)
		return;
	names = json_object();
	weft_member_peers(overlay->context.member, list_host, names);
	json_object_update(names, overlay->mirrors);
	json_object_del(names, own);
	list_host(own, NULL, is_serving, names);
	overlay->roster_hash = post(overlay, apply_roster, names) ? hash : 0;
}

static void update_peers(struct overlay *overlay)
{
	uint64_t hash = 1; /* so that an empty list is passed on too */
	json_t *peers;

	weft_member_peers(overlay->context.member, hash_peer, &hash);
	if (hash == overlay->peers_hash)
		return;
	peers = json_object();
	weft_member_peers(overlay->context.member, list_peer, peers);
	if (post(overlay, apply_peers, peers))
		overlay->peers_hash = hash;
}

/* The key's revision is the topology's version, so all members agree on the latest, across restarts too. */
static void update_topology(struct overlay *overlay)
{
	static char buffer[WEFT_OVERLAY_TOPOLOGY_MAX + 8];
	struct weft_config_entry entry;
	int rc = weft_member_config_get(overlay->context.member, WEFT_TOPOLOGY_NAMESPACE, WEFT_TOPOLOGY_PATH, buffer,
					sizeof buffer, &entry);

	if (rc == -WEFT_ETRUNCATED) /* its revision is unknown, and it is to be reported once */
		entry = (struct weft_config_entry){.revision = UINT64_MAX};
	if (rc == -WEFT_ENOENT ? overlay->topology_revision != 0
			       : rc == 0 && entry.revision != overlay->topology_revision)
		weft_problem_clear("key", WEFT_TOPOLOGY_PATH);
	if ((rc < 0 && rc != -WEFT_ETRUNCATED) || entry.revision == overlay->topology_revision)
		return;
	if (entry.value.type != WEFT_VALUE_STRING)
		warn_of_topology("it is too long, or not a string");
	else if (!post(overlay, apply_topology,
		       json_pack("{ss sI}", "topology", entry.value.string, "revision", (json_int_t)entry.revision)))
		return;
	overlay->topology_revision = entry.revision;
}

/* A new member catches up first. Hosts that start together would otherwise compete with their own admission for CPU. */
static bool may_start(struct overlay *overlay, uint64_t now_ns)
{
	if (!weft_member_group(overlay->context.member))
		overlay->start_ns = now_ns + ADMISSION_WAIT_NS;
	return now_ns >= overlay->start_ns || weft_member_phase(overlay->context.member) == WEFT_MEMBER_SERVING;
}

/* Aligned, to share a wake-up with the member's own timer. */
static void poll_within(struct overlay *overlay, uint64_t period_ns)
{
	struct weft_worker *runner = weft_member_worker(overlay->context.member);
	uint64_t due_ns = weft__period_end_ns(runner, period_ns, weft_node_incarnation(overlay->context.node));

	if (!weft_timer_is_set(&overlay->poll) || due_ns < overlay->poll.deadline_ns)
		weft_timer_set(runner, &overlay->poll, due_ns);
}

void overlay_follow_store(struct overlay *overlay)
{
	if (overlay && !overlay->is_leaving &&
	    overlay->revision != weft_member_changes(overlay->context.member, 0, NULL, NULL))
		poll_within(overlay, POLL_NS);
}

void overlay_update(struct overlay *overlay)
{
	struct weft_worker *runner;
	uint64_t group;

	if (!overlay || overlay->is_leaving)
		return;
	runner = weft_member_worker(overlay->context.member);
	overlay->revision = weft_member_changes(overlay->context.member, 0, NULL, NULL);
	poll_within(overlay, IDLE_POLL_NS);
	service_table_update(overlay->services);
	group = admission_check(&overlay->admission, overlay->group != 0, weft_worker_now(runner))
			? weft_member_group(overlay->context.member)
			: 0;
	if (group) /* first, so that a mesh never runs without it */
		update_roster(overlay, weft_worker_now(runner));
	if (group && group != overlay->group) /* the mesh's first seeds */
		update_peers(overlay);
	if (may_start(overlay, weft_worker_now(runner)) && group != overlay->group &&
	    post(overlay, apply_group, json_integer((json_int_t)group))) {
		overlay->group = group;
		overlay->peers_hash = overlay->topology_revision = 0;
	}
	if (overlay->group) {
		update_topology(overlay);
		update_peers(overlay);
	}
}

static void on_poll(struct weft_timer *timer, void *user)
{
	(void)timer;
	overlay_update(user);
}

void overlay_seed(struct overlay *overlay, const char *seed)
{
	if (overlay && !overlay->is_leaving)
		post(overlay, apply_seed, json_string(seed)); /* or when discovery repeats it */
}

void overlay_reload(struct overlay *overlay)
{
	if (overlay && !overlay->is_leaving)
		weft_work_post(overlay->context.worker, &overlay->reload, 1);
}

const char *overlay_unready_reason(struct overlay *overlay, bool is_serving)
{
	const char *reason = overlay ? service_table_unready_reason(overlay->services, is_serving) : NULL;

	return overlay && overlay->admission.refusal ? overlay->admission.refusal : reason;
}

bool overlay_has_handed_over(const struct overlay *overlay)
{
	return !overlay || service_table_has_handed_over(overlay->services);
}

void overlay_leave(struct overlay *overlay)
{
	if (!overlay || overlay->is_leaving)
		return;
	overlay->is_leaving = true;
	service_table_stop(overlay->services);
	weft_timer_cancel(weft_member_worker(overlay->context.member), &overlay->poll);
	weft_work_post(overlay->context.worker, &overlay->stop, 1);
}

static void free_overlay(struct overlay *overlay)
{
	data_workers_close(&overlay->data_workers);
	service_table_fini(&overlay->services);
	json_decref(overlay->context.raft_members);
	json_decref(overlay->mirrors);
	json_decref(overlay->roster);
	overlay_seeds_fini(&overlay->seeds);
	sem_destroy(&overlay->started);
	free(overlay);
}

int overlay_open(const struct setup *setup, const struct cores *cores, struct weft_member *member, struct overlay **out)
{
	struct overlay *overlay = malloc(sizeof *overlay);
	int rc;

	if (!overlay)
		return weft_set_error(WEFT_ENOMEM, "no memory for the overlay");
	*overlay = (struct overlay){.context = {.config = &setup->services,
						.node = weft_member_node(member),
						.member = member,
						.data_worker_count = cores->worker_count,
						.pool_cpus = &cores->pool},
				    .setup = setup,
				    .cores = cores,
				    .address = weft_member_address(member),
				    .topology = setup->settings->of[SETTING_TOPOLOGY].text,
				    .stop.run = stop,
				    .reload.run = reload};
	overlay->start_ns = weft_worker_renew_now(weft_member_worker(member)) + RESTART_WAIT_NS;
	admission_init(&overlay->admission, member, setup->member.data_dir, overlay->start_ns + RESTART_WAIT_NS);
	sem_init(&overlay->started, 0, 0);
	weft_timer_init(&overlay->poll, on_poll, overlay);
	overlay_seeds_init(&overlay->seeds, weft_node_incarnation(overlay->context.node));
	rc = data_workers_open(setup, cores, overlay->context.node, overlay->context.data_workers,
			       &overlay->data_workers);
	if (rc == 0)
		rc = service_table_init(&overlay->context, &overlay->services);
	if (rc == 0)
		rc = weft_thread_start(run, overlay, 0, &overlay->thread);
	while (rc == 0 && sem_wait(&overlay->started) < 0)
		continue; /* a signal */
	if (rc == 0 && overlay->start_error < 0) {
		pthread_join(overlay->thread, NULL);
		rc = weft_set_error(overlay->start_error, "the overlay cannot start (overlay: off does without it): %s",
				    overlay->start_message);
	}
	if (rc < 0)
		free_overlay(overlay);
	else
		*out = overlay;
	return rc;
}

void overlay_close(struct overlay **overlay)
{
	if (!*overlay)
		return;
	overlay_leave(*overlay);
	pthread_join((*overlay)->thread, NULL);
	weft_detach((*overlay)->context.node, &(*overlay)->context.worker);
	free_overlay(*overlay);
	*overlay = NULL;
}
