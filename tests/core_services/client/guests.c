/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sessions, leases, and processes that mean harm.
 */
#include "rig.h"

#include "registry/record.h"
#include "runner/pending.h"

#include <unistd.h>
#include <weft/registry.h>

static bool lives(uint64_t session)
{
	return weft__session_find(rig.member.state, session) != NULL;
}

static uint64_t session_of(struct weft_control *control)
{
	set_number(control, "a", 1);
	HOLDS(lives(control->session.id));
	return control->session.id;
}

/* Goes through the sessions as if so much time had passed. */
static void sweep_after(uint64_t passed_ms)
{
	weft__front_sweep(rig.member.front, in_ms(passed_ms));
	stand_in_run(&rig.member);
}

void a_session_ends_with_its_connection_or_after_grace(void)
{
	struct weft_control *other;
	struct tally tally = {0};
	uint64_t session, others;

	rig_begin();
	rig.member.opts.grace_ns = 1000000 * MS;
	other = rig_connect();
	session = session_of(rig.control);
	others = session_of(other);
	weft_control_close(&other);
	UNTIL(!lives(others));

	rig.control->line->broken = -WEFT_EPIPE; /* it leaves by itself, as for another member */
	IS(session_of(rig.control), session);
	sweep_after(0);
	sweep_after(2000000);
	HOLDS(lives(session));

	rig.member.holds = true;
	OK(create_async(rig.control, 1, &tally));
	UNTIL(rig.member.waiting);
	rig.member.holds = false;
	rig_restart();
	sweep_after(0);
	sweep_after(500000);
	HOLDS(lives(session));
	sweep_after(2000000);
	HOLDS(!lives(session));
	UNTIL(rig.events[WEFT_CONTROL_SESSION_ENDED]);
	IS(tally.status, -WEFT_EEXPIRED);
	HOLDS(session_of(rig.control) != session);
	rig_end();
}

void a_leader_ends_the_sessions_of_a_silent_member(void)
{
	uint64_t session;

	rig_begin();
	session = session_of(rig.control);
	rig.member.opts.grace_ns = 0;
	rig.member.id++;
	sweep_after(0);
	rig.member.misses_others = true;
	rig.member.leads = false;
	weft__front_changed(rig.member.front);
	sweep_after(0);
	HOLDS(lives(session));
	rig.member.leads = true;
	weft__front_changed(rig.member.front);
	UNTIL(rig.events[WEFT_CONTROL_SESSION_ENDED]);
	HOLDS(!lives(session) && !rig.control->session.id);
	rig_end();
}

void a_session_that_has_moved_waits_for_the_heir_of_its_last_member(void)
{
	Pb__SessionOpen opening = PB__SESSION_OPEN__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	uint64_t session;

	rig_begin();
	opening.nonce = rig.control->session.nonce = 7;
	opening.member = "first";
	command.what_case = PB__COMMAND__WHAT_OPEN;
	command.open = &opening;
	OK(weft__front_propose(rig.member.front, &command, NULL, NULL));
	stand_in_run(&rig.member);
	session = rig.control->session.id = weft__session_next(rig.member.state, 0)->id;
	IS(session_of(rig.control), session);

	rig_restart();
	rig.member.id++;
	rig.member.opts.grace_ns = 0;
	rig.member.misses_others = true;
	rig.member.restored = weft_node_name(rig.member.node);
	sweep_after(0);
	HOLDS(lives(session));
	rig.member.restored = "first";
	sweep_after(0);
	HOLDS(!lives(session));
	rig_end();
}

void a_new_leader_gives_leases_their_whole_time(void)
{
	struct weft_config_op op = {WEFT_CONFIG_SET, "a", weft_value_integer(1), 0};
	uint64_t due_ns;

	rig_begin();
	rig.member.leads = false;
	weft__front_changed(rig.member.front);
	OK(weft_config_lease_grant(rig.control, 20 * MS, SOON, &op.lease));
	OK(weft_config_commit(rig.control, &(struct weft_config_txn){"n", .ops = &op, .op_count = 1}, SOON, NULL));
	due_ns = in_ms(25);
	UNTIL(in_ms(0) > due_ns);
	due_ns = in_ms(20);
	rig.member.leads = true;
	weft__front_changed(rig.member.front);
	UNTIL(number_at(rig.control, "a", WEFT_CONFIG_STALE) == -WEFT_ENOENT);
	HOLDS(in_ms(0) >= due_ns);
	rig_end();
}

static void end_wait(int status, const Pb__Result *result, const struct client_then *then)
{
	(void)result;
	weft__client_wait_end(status, then->user);
}

static int give(struct weft_control *control, const Pb__Command *command)
{
	struct client_wait wait = {0};

	OK(weft__client_command(control, command, SOON, (struct client_then){end_wait, NULL, &wait}));
	return weft__client_wait(control, &wait);
}

void a_process_can_use_no_session_but_its_own(void)
{
	Pb__SessionClose closing = PB__SESSION_CLOSE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct weft_control *thief;

	rig_begin();
	closing.session = session_of(rig.control);
	closing.attachment = 1;
	thief = rig_connect();
	thief->session.id = closing.session;
	thief->stirred = true;
	UNTIL(rig.events[WEFT_CONTROL_SESSION_ENDED]);

	command.what_case = PB__COMMAND__WHAT_CLOSE;
	command.close = &closing;
	IS(give(thief, &command), -WEFT_EPERM);
	command.what_case = PB__COMMAND__WHAT_COMPACT;
	command.compact = 1;
	command.version = 99; /* would stop each member */
	IS(give(thief, &command), -WEFT_EVERSION);
	command.version = 0;
	command.session = closing.session; /* of two fields the later counts */
	IS(give(thief, &command), -WEFT_EEXPIRED);
	IS(session_of(rig.control), closing.session);
	weft_control_close(&thief);
	rig_end();
}

void who_floods_or_breaks_the_protocol_hurts_only_itself(void)
{
	const struct frame wrong[] = {{FRAME_COMMAND, .len_bytes = UINT32_MAX}, {.kind = FRAME_UNWATCH}};
	struct weft_control *rogue;
	struct weft_sender *sender;
	struct weft_worker *worker;
	struct tally tally = {0};
	unsigned int waiting;

	rig_begin();
	session_of(rig.control);
	rogue = rig_connect();
	rig.member.holds = true;
	for (unsigned int i = 0; i < 3 * WEFT_CONTROL_CALLS_MAX; i++)
		weft__frames_put(&rogue->outbox, (struct frame){FRAME_BARRIER, .number = 99}, "");
	IS(weft_control_sync(rogue, SOON), -WEFT_EBUSY);
	waiting = rig.member.waiting;
	HOLDS(waiting < 2 * WEFT_CONTROL_CALLS_MAX);
	OK(create_async(rig.control, 1, &tally));
	UNTIL(rig.member.waiting > waiting);

	for (unsigned int i = 0; i < 2; i++) {
		weft__frames_append(&rogue->outbox, &wrong[i], sizeof *wrong);
		rogue->stirred = true;
		UNTIL(rig.events[WEFT_CONTROL_CONNECTED] == 3 + i);
	}
	/* A channel is for the one link that came through the door. */
	OK(weft_attach(rig.node, "second", &worker));
	weft_worker_poll(worker);
	OK(weft_sender_open(worker, rogue->line->channel, rogue->line->member, NULL, &sender));
	UNTIL((weft_worker_poll(worker), rig.events[WEFT_CONTROL_CONNECTED] == 5));
	weft_detach(rig.node, &worker);

	rig.member.holds = false;
	UNTIL(tally.done);
	IS(rig.events[WEFT_CONTROL_LOST], 3);
	weft_control_close(&rogue);
	rig_end();
}

void a_door_that_is_silent_or_a_strangers_holds_up_nobody(void)
{
	struct weft_control_opts opts;
	struct sockaddr_un address;
	struct weft_control *other;
	socklen_t len;
	int fd;

	rig_begin();
	opts = rig_opts();
	len = weft__door_address(&rig.control->doors, 0, &address);
	weft_control_close(&rig.control);
	weft__front_close(&rig.member.front);
	IS(weft_control_open(&opts, SOON, &other), -WEFT_ECONNREFUSED);
	SAYS("weftd");
	fd = weft__local_socket();
	CU_ASSERT_FATAL(fd >= 0);
	OK(bind(fd, (struct sockaddr *)&address, len) || listen(fd, 100));
	IS(weft_control_open(&opts, in_ms(10), &other), -WEFT_ETIMEDOUT);
	rig.member.leads = false; /* a leader would be taken at once */
	OK(weft__front_open(&rig.member, rig.member.node, &rig.member.opts, &rig.member.front));
	rig.control = rig_connect();
	close(fd);

	/* Only root could be another user, so each side is made to take itself for one. */
	rig.member.front->doors.uids[0]++;
	IS(weft_control_open(&opts, SOON, &other), -WEFT_EACCES);
	rig.member.front->doors.uids[0]--;
	OK(weft_control_open_async(&opts, &other));
	other->doors.uids[0]++;
	len = weft__door_address(&other->doors, 0, &address);
	fd = weft__local_socket();
	CU_ASSERT_FATAL(fd >= 0);
	OK(bind(fd, (struct sockaddr *)&address, len) || listen(fd, 100));
	IS(weft_control_sync(other, 0), -WEFT_ETIMEDOUT);
	SAYS("allowed_uids");
	weft_control_close(&other);
	close(fd);
	rig_end();
}

static void register_probed(struct weft_control *control, unsigned int number)
{
	struct weft_register_opts opts;
	char name[16];

	weft_register_opts_init(&opts, sizeof opts);
	opts.probe = "nobody-answers";
	opts.probe_interval_ns = opts.probe_timeout_ns = PROBE_MAX_MS * MS;
	snprintf(name, sizeof name, "n%u", number);
	OK(weft_registry_register(control, name, &opts, SOON, NULL));
}

void probes_end_with_their_records_and_make_room_for_those_that_wait(void)
{
	struct weft_control *hog;
	struct probes *probes;

	rig_begin();
	probes = &rig.member.front->probes;
	hog = rig_connect();
	for (unsigned int i = 0; i < PROBES_MAX; i++)
		register_probed(hog, i);
	register_probed(rig.control, PROBES_MAX);
	UNTIL(probes->crowded && !weft_timer_is_set(&probes->go_on));
	weft_control_close(&hog);
	UNTIL(probes->by_key.count == 1 && !probes->crowded);

	/* The processes of another member take no room, whichever machine they name, until they come here. */
	rig.member.id++;
	rig.member.holds = true;
	rig_restart();
	UNTIL(probes->by_key.count == 0 && !weft_timer_is_set(&probes->go_on));
	rig.member.holds = false;
	UNTIL(probes->by_key.count == 1);
	rig_end();
}

static void flood(struct weft_control *rogue, enum frame_kind kind, unsigned int count)
{
	unsigned int before = rig.member.waiting + rig.member.shed;

	for (unsigned int i = 0; i < count; i++)
		weft__frames_put(&rogue->outbox, (struct frame){(uint16_t)kind, .number = 99}, "");
	rogue->stirred = true;
	UNTIL(rig.member.waiting + rig.member.shed == before + count);
}

void floods_on_many_connections_leave_room_for_the_modest_and_the_member(void)
{
	struct weft_control *rogues[4];
	struct tally tally = {0};
	unsigned int waiting;

	rig_begin();
	session_of(rig.control);
	for (unsigned int i = 0; i < 4; i++)
		rogues[i] = rig_connect();
	rig.member.holds = true;
	flood(rogues[0], FRAME_ADMIN, 100);
	IS(rig.member.waiting, 4);
	for (unsigned int i = 0; i < 4; i++)
		flood(rogues[i], FRAME_BARRIER, PENDING_MAX / 4);
	waiting = rig.member.waiting;
	HOLDS(waiting < PENDING_MAX / 2 + 100);
	flood(rig.control, FRAME_ADMIN, 1);
	OK(create_async(rig.control, 1, &tally));
	UNTIL(rig.member.waiting == waiting + 2);
	for (unsigned int i = 0; i < 4; i++)
		weft_control_close(&rogues[i]);
	rig.member.holds = false;
	UNTIL(tally.done);
	HOLDS(!rig.member.front->tickets.count && !rig.member.front->tickets.len_bytes);
	rig_end();
}

void another_user_may_write_but_not_set_the_limits(void)
{
	rig_begin();
	OK(weft_config_set_limits(rig.control, 1 << 20, 0, SOON));
	WEFT_CONTAINER_OF(rig.member.front->guests.next, struct guest, link)->who.uid++;
	IS(weft_config_set_limits(rig.control, 1, 0, SOON), -WEFT_EACCES);
	SAYS("root");
	set_number(rig.control, "a", 1);
	rig_end();
}

static unsigned int hang_up_on_all(void *user)
{
	struct front *front = user;

	WEFT_LIST_FOR_EACH(at, &front->guests)
		weft__guest_dismiss(WEFT_CONTAINER_OF(at, struct guest, link));
	return 0;
}

void a_member_that_welcomes_but_cannot_be_reached_is_passed_over(void)
{
	struct weft_poller poller = {.poll = hang_up_on_all};
	struct weft_control_opts opts;
	struct replica follower;

	rig_begin();
	weft_control_close(&rig.control);
	opts = rig_opts();
	poller.user = rig.member.front;
	weft_worker_add_poller(rig.worker, &poller);
	HOLDS(weft_control_open(&opts, SOON, &rig.control) < 0 && !strstr(weft_last_error(), "deadline has"));
	SAYS("cannot be reached");
	stand_in_open(&follower, rig.member.node);
	follower.leads = false;
	rig.control = rig_connect();
	IS(rig.control->line->door_index, 1);
	weft_worker_remove_poller(rig.worker, &poller);
	stand_in_close(&follower);
	rig_end();
}

void a_member_of_another_version_is_refused(void)
{
	Pb__Welcome welcome = PB__WELCOME__INIT;
	uint8_t packed[DOOR_WELCOME_MAX_BYTES];

	rig_begin();
	welcome.group = rig.member.group;
	welcome.current = true;
	for (welcome.version = DOOR_VERSION - 1; welcome.version <= DOOR_VERSION + 1; welcome.version++)
		IS(weft__search_consider(rig.control, packed, pb__welcome__pack(&welcome, packed), &(struct offer){0}),
		   welcome.version == DOOR_VERSION);
	HOLDS(rig.control->search.refusal == -WEFT_EVERSION && strstr(rig.control->trouble, "use the same weft"));
	rig_end();
}
