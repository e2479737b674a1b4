/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connections and the front together, without raft: so each fault comes exactly where it is wanted.
 */
#include "rig.h"
#include "suite.h"

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_change_is_made_once_whatever_is_lost_or_repeated),
		SUITE_CASE(overload_is_an_error_only_where_nothing_was_done),
		SUITE_CASE(without_a_leader_changes_wait_and_reads_are_stale_by_choice),
		SUITE_CASE(a_steady_stream_of_changes_allocates_nothing),
		SUITE_CASE(reads_never_go_back_on_a_member_that_lags),
		SUITE_CASE(threads_read_while_the_view_is_replaced),
		SUITE_CASE(another_cluster_of_the_same_name_is_not_used),
		SUITE_CASE(a_keeper_says_when_its_lease_is_in_doubt),
		SUITE_CASE(what_finds_no_memory_leaves_nothing),
		SUITE_CASE(a_session_ends_with_its_connection_or_after_grace),
		SUITE_CASE(a_leader_ends_the_sessions_of_a_silent_member),
		SUITE_CASE(a_session_that_has_moved_waits_for_the_heir_of_its_last_member),
		SUITE_CASE(a_new_leader_gives_leases_their_whole_time),
		SUITE_CASE(a_process_can_use_no_session_but_its_own),
		SUITE_CASE(another_user_may_write_but_not_set_the_limits),
		SUITE_CASE(who_floods_or_breaks_the_protocol_hurts_only_itself),
		SUITE_CASE(a_door_that_is_silent_or_a_strangers_holds_up_nobody),
		SUITE_CASE(watches_that_come_and_go_see_each_change_once),
		SUITE_CASE(a_stuck_watcher_costs_no_memory_and_hears_of_compaction),
		SUITE_CASE(an_idle_watch_outlives_compaction_and_its_member),
		SUITE_CASE(a_change_is_sent_once_for_all_watches_of_a_process),
		SUITE_CASE(a_list_stays_at_its_revision_from_member_to_member),
		SUITE_CASE(a_list_of_the_past_goes_on_through_pages_of_newer_keys),
		SUITE_CASE(probes_end_with_their_records_and_make_room_for_those_that_wait),
		SUITE_CASE(floods_on_many_connections_leave_room_for_the_modest_and_the_member),
		SUITE_CASE(keys_that_are_dear_to_match_are_matched_few_a_turn),
		SUITE_CASE(a_name_that_is_given_up_when_another_is_lost_hears_no_more),
		SUITE_CASE(the_last_callbacks_of_a_connection_may_close_what_it_has),
		SUITE_CASE(names_and_waits_end_when_only_another_cluster_is_left),
		SUITE_CASE(a_member_that_welcomes_but_cannot_be_reached_is_passed_over),
		SUITE_CASE(a_member_of_another_version_is_refused),
		SUITE_CASE(no_call_waits_inside_any_callback_of_its_worker),
		SUITE_CASE(a_thread_that_is_not_the_owner_can_only_read),
		SUITE_CASE(a_connection_that_is_closed_while_it_closes_is_freed_once),
		SUITE_CASE(a_forgotten_prefix_or_an_unknown_flag_deletes_nothing),
		SUITE_CASE(a_keeper_says_at_once_that_its_cluster_is_gone),
		SUITE_CASE(a_member_without_a_leader_is_asked_for_a_session_once),
		SUITE_CASE(a_retry_has_the_first_result_whichever_member_is_fragmented),
		SUITE_CASE(a_fragmented_member_accepts_small_values_and_repairs),
	};
	int status;

	rig_open();
	status = suite_main("client_front", cases, SUITE_COUNT(cases), argc, argv);
	rig_close();
	return status;
}
