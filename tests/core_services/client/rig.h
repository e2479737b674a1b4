/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both ends in one thread: whoever turns the worker of the connections turns the member too.
 */
#ifndef RIG_H
#define RIG_H

#include "expect.h"
#include "stand_in.h"

#include "client/control_private.h"
#include "runner/front/front_private.h"

extern struct rig {
	struct replica member;
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_control *control;
	unsigned int events[WEFT_CONTROL_OTHER_CLUSTER + 1]; /* of all connections */
} rig;

#define UNTIL(condition) TURN_UNTIL(rig.worker, condition)

void rig_open(void);
void rig_close(void);
/* An empty member, and a connection to it. */
void rig_begin(void);
void rig_end(void);
struct weft_control_opts rig_opts(void);
struct weft_control *rig_connect(void);
/* The member takes a snapshot of itself for its state, which all connections take for its death and return. */
void rig_restart(void);

/* calls.c */
void a_member_without_a_leader_is_asked_for_a_session_once(void);
void a_keeper_says_at_once_that_its_cluster_is_gone(void);
void each_change_is_made_once_whatever_is_lost_or_repeated(void);
void overload_is_an_error_only_where_nothing_was_done(void);
void without_a_leader_changes_wait_and_reads_are_stale_by_choice(void);
void a_steady_stream_of_changes_allocates_nothing(void);
void reads_never_go_back_on_a_member_that_lags(void);
void threads_read_while_the_view_is_replaced(void);
void another_cluster_of_the_same_name_is_not_used(void);
void a_keeper_says_when_its_lease_is_in_doubt(void);
void what_finds_no_memory_leaves_nothing(void);
/* fragmentation.c */
void a_retry_has_the_first_result_whichever_member_is_fragmented(void);
void a_fragmented_member_accepts_small_values_and_repairs(void);
/* guests.c */
void a_member_of_another_version_is_refused(void);
void a_member_that_welcomes_but_cannot_be_reached_is_passed_over(void);
void floods_on_many_connections_leave_room_for_the_modest_and_the_member(void);
void probes_end_with_their_records_and_make_room_for_those_that_wait(void);
void a_session_ends_with_its_connection_or_after_grace(void);
void a_leader_ends_the_sessions_of_a_silent_member(void);
void a_session_that_has_moved_waits_for_the_heir_of_its_last_member(void);
void a_new_leader_gives_leases_their_whole_time(void);
void a_process_can_use_no_session_but_its_own(void);
void another_user_may_write_but_not_set_the_limits(void);
void who_floods_or_breaks_the_protocol_hurts_only_itself(void);
void a_door_that_is_silent_or_a_strangers_holds_up_nobody(void);
/* misuse.c */
void a_forgotten_prefix_or_an_unknown_flag_deletes_nothing(void);
void no_call_waits_inside_any_callback_of_its_worker(void);
void a_thread_that_is_not_the_owner_can_only_read(void);
void a_connection_that_is_closed_while_it_closes_is_freed_once(void);
/* registrations.c */
void names_and_waits_end_when_only_another_cluster_is_left(void);
void the_last_callbacks_of_a_connection_may_close_what_it_has(void);
void a_name_that_is_given_up_when_another_is_lost_hears_no_more(void);
/* watches.c */
void keys_that_are_dear_to_match_are_matched_few_a_turn(void);
void watches_that_come_and_go_see_each_change_once(void);
void a_stuck_watcher_costs_no_memory_and_hears_of_compaction(void);
void an_idle_watch_outlives_compaction_and_its_member(void);
void a_change_is_sent_once_for_all_watches_of_a_process(void);
void a_list_stays_at_its_revision_from_member_to_member(void);
void a_list_of_the_past_goes_on_through_pages_of_newer_keys(void);

#endif
