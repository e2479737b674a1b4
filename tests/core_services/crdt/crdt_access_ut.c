/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access rules on the simulated network. They let EDGE write only the names that begin with "edge", and RELAY nothing.
 */
#include "crdt/admission.h"
#include "crdt/file.h"
#include "fault.h"
#include "replicas.h"
#include "suite.h"

#define EDGE 0
#define RELAY 2 /* the only route between hosts 1 and 3, apart from EDGE */
#define KEYS "abcdef"
#define ALL_KEPT "a=old b=old c=old d=old e=old f=old "

enum rules_state { WITHOUT_RULES, AWAITING_RULES, WITH_RULES };

static enum rules_state rules[HOSTS];
static struct crdt_admission admissions[HOSTS];
static bool is_edge_read_only, is_edge_renamed;

uint64_t fake_overlay_id(const char *name) __asm__("__wrap_weft_overlay_id");
bool fake_mesh_find(const struct weft_mesh *mesh, uint64_t id, weft_overlay_member_fn *visit,
		    void *user) __asm__("__wrap_weft_mesh_find");

uint64_t fake_overlay_id(const char *name)
{
	if (is_edge_renamed && strcmp(name, "h0") == 0)
		return HOSTS + 1;
	return (uint64_t)(name[1] - '0') + 1;
}

bool fake_mesh_find(const struct weft_mesh *mesh, uint64_t id, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_overlay_member){.name = replicas[id - 1].host}, user);
	return true;
}

static int authorize(const struct weft_access_request *request, void *user)
{
	enum rules_state state = *(enum rules_state *)user;
	uint64_t host = fake_overlay_id(request->member) - 1;

	if (state != WITH_RULES)
		return state == AWAITING_RULES ? -WEFT_EAGAIN : 0;
	if (host == EDGE)
		return is_edge_read_only || strncmp(request->name, "edge", 4) != 0 ? -WEFT_EACCES : 0;
	return host == RELAY ? -WEFT_EACCES : 0;
}

static int check(uint64_t from, const struct crdt_record *record, void *user)
{
	ptrdiff_t host = (struct crdt_replica *)user - replicas;
	const struct weft_state_service_opts opts = {sizeof opts, authorize, .user = &rules[host]};

	return weft__crdt_check(&admissions[host], &opts, NULL, user, from, record);
}

static void start_empty(unsigned int host)
{
	restart(host);
	replicas[host].check = check;
	admissions[host] = (struct crdt_admission){0};
}

/* The first digit of a name is the host's index. */
static void restart_as(unsigned int host, const char *name, struct crdt_frame *file)
{
	start_empty(host);
	replicas[host].host = name;
	CU_ASSERT_EQUAL(weft__crdt_merge(at(host), file->data, file->len_bytes), 0);
	free(file->data);
	*file = (struct crdt_frame){0};
}

static void restart_from_disk(unsigned int host)
{
	struct crdt_frame frame = {0};

	weft__crdt_frame_add_store(&frame, &replicas[host].store);
	restart_as(host, replicas[host].host, &frame);
}

static struct crdt_frame files[HOSTS];

static void append_to_file(const struct crdt_record *record, void *user)
{
	weft__crdt_frame_add(&files[(struct crdt_replica *)user - replicas], record);
}

static void start_file(unsigned int host)
{
	weft__crdt_frame_add_store(&files[host], &replicas[host].store);
	replicas[host].on_change = append_to_file;
}

/* Each key of the three maps has another author. */
static void begin(uint64_t seed)
{
	reset(seed);
	is_edge_read_only = is_edge_renamed = false;
	for (unsigned int host = 0; host < HOSTS; host++) {
		rules[host] = WITHOUT_RULES;
		start_empty(host);
	}
	for (const char *key = KEYS; *key; key++) {
		put(draw(HOSTS), WEFT_STATE_MAP, "kept", (char[]){*key, 0}, "old");
		put(draw(HOSTS), WEFT_STATE_MAP, "edge", (char[]){*key, 0}, "old");
		put(draw(HOSTS), WEFT_STATE_MAP, "core", (char[]){*key, 0}, "old");
	}
	heal();
}

static void apply_rules_without_edge(void)
{
	net.side[EDGE] = 1;
	for (unsigned int host = 0; host < HOSTS; host++)
		rules[host] = host == EDGE ? WITHOUT_RULES : WITH_RULES;
}

static void assert_on_others(const char *name, const char *expected)
{
	for (unsigned int host = EDGE + 1; host < HOSTS; host++)
		CU_ASSERT_STRING_EQUAL_FATAL(show(host, name, WEFT_STATE_ALL), expected);
}

static void make_denied_change(void)
{
	const char key[] = {KEYS[draw(sizeof KEYS - 1)], 0};

	if (draw(3))
		(void)weft__crdt_remove(at(EDGE), "kept", draw(8) ? key : "");
	else
		put(EDGE, WEFT_STATE_MAP, "kept", key, "new");
}

/* Hosts 1 and 4 are the neighbours of EDGE. Only one of them loses its data, or the permitted changes could be lost. */
static void restart_at_random(void)
{
	if (draw(12) == 0)
		restart_from_disk(draw(HOSTS));
	if (rules[4] == AWAITING_RULES && draw(4) == 0)
		rules[4] = WITH_RULES;
	if (draw(30) == 0) {
		start_empty(4);
		rules[4] = AWAITING_RULES;
	}
}

static void denied_changes_stay_on_their_host_and_permitted_removals_reach_all(void)
{
	for (uint64_t seed = suite_seed(), end = seed + 100; seed != end; seed++) {
		begin(seed);
		apply_rules_without_edge();
		net.fault_percent = draw(30);
		make_denied_change();
		CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "edge", ""), 0);
		CU_ASSERT_EQUAL(weft__crdt_remove(at(1), "core", ""), 0);
		for (int i = 0; i < 100; i++) {
			net.side[draw(HOSTS)] = draw(3) == 0;
			if (rules[EDGE] == WITHOUT_RULES)
				make_denied_change();
			if (draw(100) == 0)
				rules[EDGE] = WITH_RULES;
			restart_at_random();
			run(draw(30));
		}
		memset(net.side, 0, sizeof net.side);
		net.fault_percent = 0;
		rules[4] = WITH_RULES;
		run(1500);
		assert_on_others("kept", ALL_KEPT);
		for (unsigned int host = 0; host < HOSTS; host++) {
			CU_ASSERT_STRING_EQUAL(show(host, "edge", WEFT_STATE_ALL), "");
			CU_ASSERT_STRING_EQUAL(show(host, "core", WEFT_STATE_ALL), "");
			CU_ASSERT(host == EDGE || !replicas[host].store.tombstones);
		}
		CU_ASSERT(replicas[EDGE].denials > 0);
	}
}

static void a_host_that_has_the_rules_withholds_its_denied_changes_from_one_that_lacks_them(void)
{
	begin(suite_seed());
	net.side[EDGE] = 1;
	put(EDGE, WEFT_STATE_MAP, "kept", "a", "new");
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", "b"), 0);
	run(10);
	rules[EDGE] = WITH_RULES;
	net.side[EDGE] = 0;
	weft__crdt_sync(at(EDGE), 2, CRDT_HAND_OVER);
	run(500);
	CU_ASSERT(replicas[EDGE].sync.is_done && replicas[EDGE].sync.is_partial);
	assert_on_others("kept", ALL_KEPT);
	rules[EDGE] = WITHOUT_RULES;
	heal();
	assert_on_others("kept", "a=new c=old d=old e=old f=old ");
}

static void two_denied_hosts_do_not_confirm_each_others_removals(void)
{
	begin(suite_seed());
	net.side[EDGE] = 1;
	net.side[RELAY] = 2;
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", ""), 0);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(RELAY), "kept", ""), 0);
	run(10);
	for (unsigned int host = 0; host < HOSTS; host++)
		rules[host] = WITH_RULES;
	memset(net.side, 0, sizeof net.side);
	for (int i = 0; i < 5; i++) { /* they are no neighbours, so this passes the digest */
		weft__crdt_expedite(at(EDGE));
		run(5);
		replicas[EDGE].send(RELAY + 1, &replicas[EDGE].out, sizeof replicas[EDGE].out.header, &replicas[EDGE]);
		weft__crdt_sync(at(RELAY), EDGE + 1, CRDT_CATCH_UP);
		run(100);
	}
	CU_ASSERT(replicas[EDGE].store.tombstones == 6 && replicas[RELAY].store.tombstones == 6);
	CU_ASSERT_STRING_EQUAL(show(1, "kept", WEFT_STATE_ALL), ALL_KEPT);
}

static void an_accepted_removal_spreads_after_its_author_is_denied(void)
{
	begin(suite_seed());
	net.side[3] = net.side[4] = 1;
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", ""), 0);
	run(1);
	for (unsigned int host = 0; host < HOSTS; host++)
		rules[host] = WITH_RULES;
	restart_from_disk(EDGE);
	heal();
	run(300);
	assert_on_others("kept", "");
	CU_ASSERT_EQUAL(replicas[EDGE].store.tombstones, 0);
}

static void hosts_that_all_keep_writing_get_their_tombstones_confirmed(void)
{
	begin(suite_seed());
	for (int i = 0; i < 2000; i++) {
		for (unsigned int host = 0; host < HOSTS; host++) {
			increment(host, 1);
			CU_ASSERT_FATAL(replicas[host].store.tombstones < 400);
		}
		run(1);
	}
}

static void a_host_that_is_alone_keeps_few_tombstones_and_still_names_what_others_have(void)
{
	begin(suite_seed());
	put(EDGE, WEFT_STATE_REGISTER, "own", "", "old");
	heal();
	apply_rules_without_edge();
	for (int i = 0; i < 4 * CRDT_TOMBSTONES_HOLD; i++) {
		put(EDGE, WEFT_STATE_REGISTER, "edge/busy", "", "x");
		if (i % 10000 == 0)
			restart_from_disk(EDGE);
	}
	CU_ASSERT(replicas[EDGE].store.tombstones <= CRDT_TOMBSTONES_HOLD + 1);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "own", ""), 0);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", ""), 0);
	net.side[EDGE] = 0;
	run(1500);
	assert_on_others("own", "=old ");
	assert_on_others("kept", ALL_KEPT);
	assert_on_others("edge/busy", "=x ");
	CU_ASSERT_EQUAL(replicas[EDGE].store.tombstones, 7);
}

static void too_many_tombstones_refuse_removals_and_overwrites(void)
{
	int rc = 0;

	begin(suite_seed());
	for (int i = 0; rc == 0 && i < 2 * CRDT_TOMBSTONES_MAX; i++) {
		replicas[EDGE].shared_ns = replicas[EDGE].clock_ns; /* as after a pull by a peer that denies it */
		rc = try_write(EDGE, WEFT_STATE_REGISTER, "busy", "", "x");
	}
	CU_ASSERT(rc == -WEFT_EQUOTA && replicas[EDGE].store.tombstones == CRDT_TOMBSTONES_MAX);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", "a"), -WEFT_EQUOTA);
	CU_ASSERT_STRING_EQUAL(show(EDGE, "kept", WEFT_STATE_ALL), ALL_KEPT);
	put(EDGE, WEFT_STATE_REGISTER, "new", "", "x");
}

static void write_while_holding_changes(void)
{
	begin(suite_seed());
	restart_from_disk(EDGE);
	apply_rules_without_edge();
	while (replicas[EDGE].store.tombstones < CRDT_TOMBSTONES_HOLD)
		put(EDGE, WEFT_STATE_REGISTER, "busy", "", "x");
	put(EDGE, WEFT_STATE_REGISTER, "edge/new", "", "x");
	run(1);
}

static void a_restarted_host_remembers_that_its_entries_were_pulled(void)
{
	for (int is_snapshot = 0; is_snapshot < 2; is_snapshot++) {
		write_while_holding_changes();
		start_file(EDGE);
		net.side[EDGE] = 0;
		run(300);
		assert_on_others("edge/new", "=x ");
		if (is_snapshot) {
			files[EDGE].len_bytes = 0;
			start_file(EDGE);
		}
		restart_as(EDGE, "h0", &files[EDGE]);
		is_edge_read_only = true;
		CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "edge/new", ""), 0);
		run(300);
		assert_on_others("edge/new", "=x ");
	}
}

static bool is_stalled(uint64_t changes, void *user)
{
	(void)user;
	return changes > 0;
}

static void a_pull_waits_until_the_disk_records_that_the_host_has_a_peer(void)
{
	write_while_holding_changes();
	replicas[EDGE].is_saving = is_stalled;
	net.side[EDGE] = 0;
	run(300);
	assert_on_others("edge/new", "");
	replicas[EDGE].is_saving = NULL;
	run(300);
	assert_on_others("edge/new", "=x ");
}

static void a_host_that_has_lost_its_peers_keeps_few_tombstones_across_restarts(void)
{
	write_while_holding_changes();
	net.side[EDGE] = 0;
	run(300);
	for (int i = 0; i < 5; i++)
		put(EDGE, WEFT_STATE_REGISTER, "edge/new", "", "x");
	CU_ASSERT_EQUAL(replicas[EDGE].store.tombstones, CRDT_TOMBSTONES_HOLD + 1);
	for (int i = 0; i < 5; i++) {
		restart_from_disk(EDGE);
		put(EDGE, WEFT_STATE_REGISTER, "edge/new", "", "y");
		put(EDGE, WEFT_STATE_REGISTER, "edge/new", "", "z");
	}
	/* Only the first restart adds any: for the entry that it loads, and for its first write. */
	CU_ASSERT_EQUAL(replicas[EDGE].store.tombstones, CRDT_TOMBSTONES_HOLD + 3);
}

static void a_renamed_host_keeps_its_tombstones(void)
{
	begin(suite_seed());
	apply_rules_without_edge();
	start_file(EDGE);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "kept", ""), 0);
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "edge", ""), 0);
	restart_as(EDGE, "h0-with-a-longer-name", &files[EDGE]);
	restart_from_disk(EDGE);
	net.side[EDGE] = 0;
	run(500);
	assert_on_others("edge", "");
	assert_on_others("kept", ALL_KEPT);
	CU_ASSERT_EQUAL(replicas[EDGE].store.tombstones, 6);
}

static void a_renamed_host_spreads_only_the_values_that_it_may_write(void)
{
	for (unsigned int has_rules = 0; has_rules < 2; has_rules++) {
		begin(suite_seed());
		apply_rules_without_edge();
		start_file(EDGE);
		put(EDGE, WEFT_STATE_REGISTER, "denied", "", "new");
		put(EDGE, WEFT_STATE_REGISTER, "edge-allowed", "", "new");
		is_edge_renamed = true;
		restart_as(EDGE, "h0-with-a-longer-name", &files[EDGE]);
		restart_from_disk(EDGE);
		rules[EDGE] = has_rules ? WITH_RULES : WITHOUT_RULES;
		net.side[EDGE] = 0;
		run(500);
		assert_on_others("denied", "");
		assert_on_others("edge-allowed", "=new ");
	}
}

static void a_renamed_host_does_not_adopt_tombstones_that_it_received(void)
{
	for (unsigned int is_pulled = 0; is_pulled < 2; is_pulled++) {
		begin(suite_seed());
		start_file(RELAY);
		net.side[1] = is_pulled;
		CU_ASSERT_EQUAL(weft__crdt_remove(at(1), "core", ""), 0);
		run(1);
		net.side[1] = net.side[RELAY] = 1;
		run(300);
		restart_as(RELAY, "h2-renamed", &files[RELAY]);
		CU_ASSERT_STRING_EQUAL(show(RELAY, "core", WEFT_STATE_ALL), "");
		CU_ASSERT_EQUAL(replicas[RELAY].store.tombstones, 0);
	}
}

/* The register has a concurrent value from each host, so that one write needs several tombstones. */
static void a_write_that_runs_out_of_memory_has_no_effect(void)
{
	const struct weft_state_item items[] = {{"counter", "", .count = 1, .type = WEFT_STATE_COUNTER},
						{"register", "", "new", 3, .type = WEFT_STATE_REGISTER}};

	for (uint64_t seed = suite_seed(), i = 0; i < 20; i++) {
		uint64_t before;
		int rc;

		reset(seed);
		increment(EDGE, 1);
		for (unsigned int host = 0; host < HOSTS; host++)
			put(host, WEFT_STATE_REGISTER, "register", "", replicas[host].host);
		heal();
		before = fingerprint(&replicas[EDGE].store);
		fault_arm((unsigned int)i / 2);
		rc = weft__crdt_write(at(EDGE), &items[i % 2]);
		CU_ASSERT_EQUAL(rc, fault_disarm() ? -WEFT_ENOMEM : 0);
		if (rc < 0) {
			CU_ASSERT_EQUAL(fingerprint(&replicas[EDGE].store), before);
			CU_ASSERT_EQUAL(weft__crdt_write(at(EDGE), &items[i % 2]), 0);
		}
		heal();
		assert_on_others(items[i % 2].name, i % 2 ? "=new " : "2");
	}
}

/* The file has the tombstone with which h0 has removed dot 2 of replica 7 from "kept". */
static void a_stored_tombstone_is_kept_only_by_its_author(void)
{
	FILE *file = fopen(GOLDEN_DIR "/tombstone-2", "re");
	_Alignas(8) char golden[128];
	size_t len_bytes = file ? fread(golden, 1, sizeof golden, file) : 0;
	struct crdt_frame frame = {0};

	CU_ASSERT_FATAL(file && fclose(file) == 0);
	reset(suite_seed());
	for (unsigned int host = 0; host < 2; host++) {
		CU_ASSERT_EQUAL(weft__crdt_merge(at(host), golden, len_bytes), 0);
		CU_ASSERT_EQUAL(replicas[host].store.tombstones, host == 0);
	}
	weft__crdt_frame_add_store(&frame, &replicas[0].store);
	CU_ASSERT(frame.len_bytes == len_bytes && memcmp(frame.data, golden, len_bytes) == 0);
	free(frame.data);
}

static void a_denied_removal_of_a_counter_subtracts_nothing(void)
{
	begin(suite_seed());
	increment(1, 1000);
	heal();
	apply_rules_without_edge();
	CU_ASSERT_EQUAL(weft__crdt_remove(at(EDGE), "counter", ""), 0);
	increment(1, 1);
	run(10);
	net.side[EDGE] = 0;
	run(300);
	rules[EDGE] = WITH_RULES;
	weft__crdt_sync(at(4), EDGE + 1, CRDT_CATCH_UP);
	run(1500);
	assert_on_others("counter", "1001");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_denied_removal_of_a_counter_subtracts_nothing),
		SUITE_CASE(denied_changes_stay_on_their_host_and_permitted_removals_reach_all),
		SUITE_CASE(a_host_that_has_the_rules_withholds_its_denied_changes_from_one_that_lacks_them),
		SUITE_CASE(two_denied_hosts_do_not_confirm_each_others_removals),
		SUITE_CASE(an_accepted_removal_spreads_after_its_author_is_denied),
		SUITE_CASE(hosts_that_all_keep_writing_get_their_tombstones_confirmed),
		SUITE_CASE(a_host_that_is_alone_keeps_few_tombstones_and_still_names_what_others_have),
		SUITE_CASE(too_many_tombstones_refuse_removals_and_overwrites),
		SUITE_CASE(a_restarted_host_remembers_that_its_entries_were_pulled),
		SUITE_CASE(a_pull_waits_until_the_disk_records_that_the_host_has_a_peer),
		SUITE_CASE(a_host_that_has_lost_its_peers_keeps_few_tombstones_across_restarts),
		SUITE_CASE(a_renamed_host_keeps_its_tombstones),
		SUITE_CASE(a_renamed_host_spreads_only_the_values_that_it_may_write),
		SUITE_CASE(a_renamed_host_does_not_adopt_tombstones_that_it_received),
		SUITE_CASE(a_write_that_runs_out_of_memory_has_no_effect),
		SUITE_CASE(a_stored_tombstone_is_kept_only_by_its_author),
	};

	return suite_main("crdt_access", cases, SUITE_COUNT(cases), argc, argv);
}
