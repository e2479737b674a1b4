/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one definition of weft's own metrics; not installed. All outputs come from it.
 *
 * A group's metrics share their labels and one record of counter memory. Processes of different versions read each other's
 * records, so groups and rows are only ever appended. A row is X(group, field, name, reason, help). The name's ending gives type
 * and unit, as in weft/metrics.h. Rows with one name differ in the label "reason", and the first has the help text.
 */
#ifndef WEFT_INTERNAL_METRICS_TABLE_H
#define WEFT_INTERNAL_METRICS_TABLE_H

#include <stdint.h>

/* clang-format off */
/* Copied from the worker's own counters by its sampler. */
#define WEFT__WORKER_METRICS(X) \
	X(WORKER, busy_ns, "weft_worker_busy_seconds_total", "", "Approximate time spent in turns that found work.") \
	X(WORKER, turns, "weft_worker_turns_total", "", "Event-loop iterations.") \
	X(WORKER, sleeps, "weft_worker_sleeps_total", "", "Times that the worker went to sleep.") \
	X(WORKER, links, "weft_worker_links", "", "Open links.") \
	X(WORKER, peers_lost, "weft_worker_peers_lost_total", "", \
	  "Links that ended because the peer died or became unreachable.") \
	X(WORKER, violations, "weft_worker_violations_total", "", "Protocol violations by peers.") \
	X(WORKER, copies, "weft_worker_copied_messages_total", "", "Payloads copied outside the rings.") \
	X(WORKER, copied_bytes, "weft_worker_copied_bytes_total", "", "Bytes of those copies.") \
	X(WORKER, loans, "weft_worker_lent_messages_total", "", "Messages handed over as a buffer.") \
	X(WORKER, lent_bytes, "weft_worker_lent_bytes_total", "", "Bytes of those messages.") \
	X(WORKER, pool_bytes, "weft_pool_size_bytes", "", "Size of the worker's buffer pool.") \
	X(WORKER, pool_used_bytes, "weft_pool_used_bytes", "", "Part of the pool that is in use.") \
	X(WORKER, pool_misses, "weft_pool_misses_total", "", "Times that the pool had no buffer of the size needed.") \
	X(WORKER, tx_packets, "weft_net_sent_packets_total", "", "Packets sent over datagram networks.") \
	X(WORKER, rx_packets, "weft_net_received_packets_total", "", "Valid packets received over datagram networks.") \
	X(WORKER, retransmits, "weft_net_retransmits_total", "", "Retransmits to all peers.") \
	X(WORKER, tx_dropped, "weft_net_dropped_packets_total", "tx_error", "Packets dropped on this host.") \
	X(WORKER, rx_dropped, "weft_net_dropped_packets_total", "rx_error", "") \
	X(WORKER, invalid, "weft_net_dropped_packets_total", "invalid", "") \
	X(WORKER, duplicates, "weft_net_dropped_packets_total", "duplicate", "") \
	X(WORKER, refused, "weft_net_dropped_packets_total", "no_buffer", "") \
	X(WORKER, pool_limit_bytes, "weft_pool_limit_bytes", "", \
	  "Upper bound on the size to which the pool can grow.") \
	X(WORKER, share_tx_bytes, "weft_share_sent_bytes_total", "", "Sent on the worker's queue of a shared NIC.") \
	X(WORKER, share_rx_bytes, "weft_share_received_bytes_total", "", "Received on that queue.") \
	X(WORKER, share_copied_bytes, "weft_share_copied_bytes_total", "", "Received bytes that were copied to pass them on.") \
	X(WORKER, share_handoffs, "weft_share_handoffs_total", "", "Packets that were copied to another queue.")

/* Counted in place; the queues are sampled. */
#define WEFT__CHANNEL_METRICS(X) \
	X(CHANNEL, sent_messages, "weft_channel_sent_messages_total", "", "Messages and requests sent.") \
	X(CHANNEL, sent_bytes, "weft_channel_sent_bytes_total", "", "Payload sent.") \
	X(CHANNEL, received_messages, "weft_channel_received_messages_total", "", "Messages and requests received.") \
	X(CHANNEL, received_bytes, "weft_channel_received_bytes_total", "", "Payload received.") \
	X(CHANNEL, backpressure, "weft_channel_backpressure_total", "", "Sends refused for lack of credit or room.") \
	X(CHANNEL, no_room, "weft_channel_dropped_messages_total", "no_room", \
	  "Best-effort and latest-value messages that were not sent.") \
	X(CHANNEL, superseded, "weft_channel_dropped_messages_total", "superseded", "") \
	X(CHANNEL, send_queue, "weft_channel_send_queue_messages", "", "Messages waiting to be sent.") \
	X(CHANNEL, receive_queue, "weft_channel_receive_queue_messages", "", \
	  "Received messages that the application has not taken or released.") \
	X(CHANNEL, blocked, "weft_channel_blocked_senders", "", "Senders that were refused and still wait for room.") \
	X(CHANNEL, shed, "weft_channel_dropped_requests_total", "shed", "Received requests that were not run.") \
	X(CHANNEL, expired, "weft_channel_dropped_requests_total", "expired", "") \
	X(CHANNEL, canceled, "weft_channel_dropped_requests_total", "canceled", "")

/* Counted in place; the queues are sampled. */
#define WEFT__LINK_METRICS(X) \
	X(LINK, sent_messages, "weft_link_sent_messages_total", "", "Messages and requests sent to the peer.") \
	X(LINK, sent_bytes, "weft_link_sent_bytes_total", "", "Payload sent to the peer.") \
	X(LINK, received_messages, "weft_link_received_messages_total", "", \
	  "Messages and requests received from the peer.") \
	X(LINK, received_bytes, "weft_link_received_bytes_total", "", "Payload received from the peer.") \
	X(LINK, backpressure, "weft_link_backpressure_total", "", \
	  "Sends to the peer refused for lack of credit or room.") \
	X(LINK, up, "weft_link_up", "", "1 if the link is up or closed for being idle, else 0.") \
	X(LINK, failovers, "weft_link_failovers_total", "", "Times that the link left its path to fail over or back.") \
	X(LINK, send_queue, "weft_link_send_queue_messages", "", \
	  "Messages and replies waiting to be sent to the peer.") \
	X(LINK, unacked, "weft_link_unacknowledged_messages", "", \
	  "Sent messages not yet acknowledged; peers acknowledge in batches.") \
	X(LINK, receive_queue, "weft_link_receive_queue_messages", "", \
	  "Messages from the peer that the application has not taken or released.")

/* Sampled. A path that is not over datagrams has only the first. */
#define WEFT__PATH_METRICS(X) \
	X(PATH, info, "weft_path_info", "", "1 for the path that a link uses.") \
	X(PATH, sent_packets, "weft_path_sent_packets_total", "", "Packets sent, except bare acknowledgements.") \
	X(PATH, lost_packets, "weft_path_lost_packets_total", "", "Sent packets that were declared lost.") \
	X(PATH, spurious, "weft_path_spurious_losses_total", "", "Packets declared lost that had arrived.") \
	X(PATH, retransmits, "weft_path_retransmits_total", "", "Retransmits of lost data.") \
	X(PATH, probes, "weft_path_probe_timeouts_total", "", "Times that no acknowledgement came in time.") \
	X(PATH, rtt_ns, "weft_path_rtt_seconds", "", "Smoothed round-trip time.") \
	X(PATH, min_rtt_ns, "weft_path_min_rtt_seconds", "", "Minimum round-trip time.") \
	X(PATH, window_bytes, "weft_path_congestion_window_bytes", "", "Congestion window.") \
	X(PATH, in_flight_bytes, "weft_path_in_flight_bytes", "", "Data sent and neither acknowledged nor lost.") \
	X(PATH, mtu_bytes, "weft_path_mtu_bytes", "", "Largest datagram payload in use.") \
	X(PATH, route_mtu_bytes, "weft_path_route_mtu_bytes", "", \
	  "Largest datagram payload that the route claims to carry.") \
	X(PATH, direct, "weft_path_direct", "", "1 if the path bypasses the shared NIC on a socket of its own.") \
	X(PATH, data_nic, "weft_path_data_nic", "", "1 if the path has moved to UDP on the NIC of data_address.") \
	X(PATH, rdma, "weft_path_rdma", "", "1 if the path has moved from the shared NIC to a queue pair of its own.") \
	X(PATH, cipher, "weft_path_cipher", "", "0: none, 1: AES-256-GCM, 2: AEGIS-256, 3: AES-128-GCM, 4: AEGIS-128L.")

/* Counted in place. */
#define WEFT__PUBLISHER_METRICS(X) \
	X(PUBLISHER, messages, "weft_topic_published_messages_total", "", "Messages published.") \
	X(PUBLISHER, bytes, "weft_topic_published_bytes_total", "", "Payload published.") \
	X(PUBLISHER, backpressure, "weft_topic_backpressure_total", "", \
	  "Times that a publisher had to wait for a subscriber or for memory.") \
	X(PUBLISHER, queue, "weft_topic_queue_messages", "", "Length of the queue at the last publish, history included.") \
	X(PUBLISHER, subscribers, "weft_topic_subscribers", "", "Subscribers of a publisher, on all hosts.") \
	X(PUBLISHER, lag, "weft_topic_publisher_lag_messages", "", \
	  "Messages that the slowest blocking subscriber has not taken.") \
	X(PUBLISHER, uses_trees, "weft_topic_publisher_uses_trees", "", "1 while its messages go down trees of hosts.")

/* Counted in place. The topic is the subscriber's pattern. */
#define WEFT__SUBSCRIBER_METRICS(X) \
	X(SUBSCRIBER, messages, "weft_topic_received_messages_total", "", "Messages delivered to subscribers.") \
	X(SUBSCRIBER, bytes, "weft_topic_received_bytes_total", "", "Payload delivered to subscribers.") \
	X(SUBSCRIBER, missed, "weft_topic_missed_messages_total", "", \
	  "Messages that subscribers missed; a gap of unknown size counts as 1.") \
	X(SUBSCRIBER, lag, "weft_topic_subscriber_lag_messages", "", "Messages that have arrived and wait to be taken.")

/* Sampled. */
#define WEFT__OVERLAY_METRICS(X) \
	X(OVERLAY, alive, "weft_overlay_alive_members", "", "Members that this one sees alive, itself included.") \
	X(OVERLAY, suspect, "weft_overlay_suspect_members", "", "Members that do not answer.") \
	X(OVERLAY, dead, "weft_overlay_dead_members", "", "Members declared dead.") \
	X(OVERLAY, neighbours, "weft_overlay_neighbours", "", "Direct neighbours.") \
	X(OVERLAY, sent_messages, "weft_overlay_sent_messages_total", "", "Overlay messages sent.") \
	X(OVERLAY, sent_bytes, "weft_overlay_sent_bytes_total", "", "Bytes of those sent.") \
	X(OVERLAY, received_messages, "weft_overlay_received_messages_total", "", "Overlay messages received.") \
	X(OVERLAY, received_bytes, "weft_overlay_received_bytes_total", "", "Bytes of those received.") \
	X(OVERLAY, relayed, "weft_overlay_relayed_messages_total", "", "Messages forwarded for other members.") \
	X(OVERLAY, retransmits, "weft_overlay_retransmits_total", "", "Routed messages sent again.") \
	X(OVERLAY, suspicions, "weft_overlay_suspicions_total", "", "Times that a member was suspected.") \
	X(OVERLAY, repairs, "weft_overlay_repaired_broadcasts_total", "", \
	  "Broadcasts that had to be fetched after a gap.") \
	X(OVERLAY, malformed, "weft_overlay_dropped_messages_total", "malformed", \
	  "Overlay messages dropped or given up.") \
	X(OVERLAY, foreign, "weft_overlay_dropped_messages_total", "foreign", "") \
	X(OVERLAY, undelivered, "weft_overlay_dropped_messages_total", "undelivered", "") \
	X(OVERLAY, missed, "weft_overlay_dropped_messages_total", "missed_broadcast", "")

/* Sampled. This group and those below are written from other libraries, by weft_metric_open. */
#define WEFT__RAFT_METRICS(X) \
	X(RAFT, serving, "weft_raft_serving", "", "1 if the member hears a leader and keeps up.") \
	X(RAFT, has_leader, "weft_raft_has_leader", "", "1 if the member knows a leader.") \
	X(RAFT, is_leader, "weft_raft_is_leader", "", "1 on the leader.") \
	X(RAFT, term, "weft_raft_term", "", "Current term; it rises with each election.") \
	X(RAFT, last_index, "weft_raft_last_index", "", "Last entry in the log.") \
	X(RAFT, commit_index, "weft_raft_commit_index", "", "Last committed entry.") \
	X(RAFT, applied_index, "weft_raft_applied_index", "", "Last applied entry.") \
	X(RAFT, pending, "weft_raft_pending_requests", "", "Requests waiting for the cluster.") \
	X(RAFT, shed, "weft_raft_shed_requests_total", "", "Requests refused because too many were waiting.") \
	X(RAFT, refused, "weft_raft_refused_messages_total", "", \
	  "Messages that were malformed, or of another cluster or version.") \
	X(RAFT, log_bytes, "weft_raft_log_bytes", "", "Log written since the last snapshot.") \
	X(RAFT, sync_ns, "weft_raft_sync_seconds", "", "Recent duration of a durable write.") \
	X(RAFT, disk_error, "weft_raft_disk_error", "", "1 while the disk refuses writes.") \
	X(RAFT, used_bytes, "weft_store_used_bytes", "", "Size of the configuration and the registry.") \
	X(RAFT, quota_bytes, "weft_store_quota_bytes", "", "Limit of that size.")

/* Sampled. */
#define WEFT__CACHE_METRICS(X) \
	X(CACHE, budget_bytes, "weft_cache_budget_bytes", "", "Memory that the cache may use.") \
	X(CACHE, used_bytes, "weft_cache_used_bytes", "", "Memory in use.") \
	X(CACHE, pinned_bytes, "weft_cache_pinned_bytes", "", "Memory of pinned blobs that cannot leave it.") \
	X(CACHE, disk_bytes, "weft_cache_disk_bytes", "", "Pinned blobs that are saved on disk.") \
	X(CACHE, disk_only_bytes, "weft_cache_disk_only_bytes", "", "Blobs that are on disk and not in memory.") \
	X(CACHE, loaded_bytes, "weft_cache_loaded_bytes_total", "", "Bytes read from disk and verified.") \
	X(CACHE, blobs, "weft_cache_blobs", "", "Blobs stored.") \
	X(CACHE, clients, "weft_cache_clients", "", "Connected clients.") \
	X(CACHE, hits, "weft_cache_hits_total", "", "Gets that reached the holder and found their blob.") \
	X(CACHE, misses, "weft_cache_misses_total", "", "Gets that did not find it on this host.") \
	X(CACHE, puts, "weft_cache_puts_total", "", "Blobs put.") \
	X(CACHE, evictions, "weft_cache_evictions_total", "", "Blobs evicted.") \
	X(CACHE, fetched_bytes, "weft_cache_fetched_bytes_total", "", "Data fetched from other hosts.") \
	X(CACHE, served_bytes, "weft_cache_served_bytes_total", "", "Data sent to other hosts.")

/* Opening one of these marks the process as one that answers cluster-wide queries. */
#define WEFT__DAEMON_METRICS(X) \
	X(DAEMON, start, "weft_daemon_start_time_seconds", "", "When weftd started, in Unix time.") \
	X(DAEMON, info, "weft_daemon_info", "", "1, with the version of weftd as a label.") \
	X(DAEMON, degraded, "weft_cluster_degraded", "", "On a leader that serves HTTP: 1 unless the cluster is healthy.") \
	X(DAEMON, state_entries, "weft_state_entries", "", \
	  "Entries of replicated data.") \
	X(DAEMON, state_bytes, "weft_state_size_bytes", "", \
	  "Size of those entries.") \
	X(DAEMON, state_replicas, "weft_state_replicas", "", \
	  "Replicas, past and present, that this one keeps metadata for.") \
	X(DAEMON, state_conflicts, "weft_state_conflicts", "", \
	  "Registers and keys that have concurrent values.") \
	X(DAEMON, state_repairs, "weft_state_repairs_total", "", \
	  "Anti-entropy messages that brought missing changes.") \
	X(DAEMON, state_disk_failing, "weft_state_disk_failing", "", \
	  "1 while replicated data cannot be written to disk.") \
	X(DAEMON, state_rejected, "weft_state_rejected_total", "", \
	  "Malformed messages from other replicas.")

/* Single series, opened by name. */
#define WEFT__OTHER_METRICS(X) \
	X(OTHER, consumer_lag, "weft_consumer_lag_bytes", "", \
	  "Size of the log after the position of a consumer group's slowest partition.") \
	X(OTHER, supervisor_processes, "weft_supervisor_processes", "", \
	  "Supervised processes that are running.") \
	X(OTHER, supervisor_starts, "weft_supervisor_starts_total", "", \
	  "Processes started.") \
	X(OTHER, supervisor_failures, "weft_supervisor_failures_total", "", \
	  "Processes that exited unasked or could not be started.") \
	X(OTHER, supervisor_probe_failures, "weft_supervisor_probe_failures_total", "", \
	  "Failed health probes of running processes.") \
	X(OTHER, supervisor_fences, "weft_supervisor_fences_total", "", \
	  "Times that the lease could not be renewed in time.") \
	X(OTHER, supervisor_dropped_output_bytes, "weft_supervisor_dropped_output_bytes_total", "", \
	  "Output of processes that was not stored.") \
	X(OTHER, skipped, "weft_metrics_skipped_records", "", \
	  "Damaged or conflicting records that this reading left out.") \
	X(OTHER, overflows, "weft_metrics_overflows_total", "", \
	  "Links, channels and topics without metrics because counter memory was full.") \
	X(OTHER, lock_grants, "weft_lock_grants_total", "", \
	  "Locks, semaphore permits and leaderships granted.") \
	X(OTHER, lock_wait_ns, "weft_lock_wait_seconds_total", "", \
	  "Time that those requests waited.") \
	X(OTHER, lock_losses, "weft_lock_losses_total", "", \
	  "Locks lost by a holder that was still running.") \
	X(OTHER, barrier_passes, "weft_barrier_passes_total", "", \
	  "Times that a process passed a barrier.") \
	X(OTHER, group_misses, "weft_group_missed_messages_total", "", \
	  "Times that a send to a whole group missed a member.") \
	X(OTHER, monitor_failures, "weft_monitor_failures_total", "", \
	  "Monitored instances that ended without unregistering.") \
	X(OTHER, problem, "weft_problem", "", \
	  "1 for each state that needs an operator, by kind, subject, level and text.") \
	X(OTHER, certificate_expiry, "weft_certificate_expiry_time_seconds", "", \
	  "When the certificate in a directory, or a CA above it, expires, in Unix time.") \
	X(OTHER, dropped_spans, "weft_trace_dropped_spans_total", "", \
	  "Spans and error reports that were not exported, by destination.") \
	X(OTHER, blocked_by, "weft_channel_blocked_by", "", \
	  "1 while a channel sends nothing and waits for a peer, by node, worker, channel, peer and peer_pid.")

/* Exact. */
#define WEFT__GUARD_METRICS(X) \
	X(GUARD, admitted, "weft_guard_admitted_calls_total", "", "Calls and retries that the guard let through.") \
	X(GUARD, failed, "weft_guard_failed_calls_total", "", "Those of them that failed.") \
	X(GUARD, breaker, "weft_guard_refused_calls_total", "breaker", "Calls and retries that the guard refused.") \
	X(GUARD, pool, "weft_guard_refused_calls_total", "pool", "") \
	X(GUARD, rate, "weft_guard_refused_calls_total", "rate", "") \
	X(GUARD, budget, "weft_guard_refused_calls_total", "budget", "") \
	X(GUARD, retries, "weft_guard_retries_total", "", "Retries granted.") \
	X(GUARD, ejections, "weft_guard_ejections_total", "", "Instances that routes ejected.") \
	X(GUARD, active, "weft_guard_active_calls", "", "Calls in progress.") \
	X(GUARD, open, "weft_guard_open_breakers", "", "Circuit breakers that are open.")

/* G(GROUP, group, labels) */
#define WEFT__METRIC_GROUPS(G) \
	G(WORKER, worker, "node,worker") \
	G(CHANNEL, channel, "node,worker,channel") \
	G(LINK, link, "node,worker,peer") \
	G(PATH, path, "node,worker,peer,peer_worker,network,address") \
	G(PUBLISHER, publisher, "node,topic") \
	G(SUBSCRIBER, subscriber, "node,topic") \
	G(OVERLAY, overlay, "node") \
	G(RAFT, raft, "node") \
	G(CACHE, cache, "node") \
	G(DAEMON, daemon, "node") \
	G(OTHER, other, "") \
	G(GUARD, guard, "guard")

/* WEFT__GROUP_LINK and so on. An application's record holds one series, and describes it itself. */
#define WEFT__GROUP_ENUM(GROUP, group, labels) WEFT__GROUP_##GROUP,
enum weft__metric_group { WEFT__GROUP_APPLICATION, WEFT__METRIC_GROUPS(WEFT__GROUP_ENUM) WEFT__GROUP_COUNT };

/* struct weft__link_metrics and so on: the values of a record. */
#define WEFT__METRIC_FIELD(GROUP, field, name, reason, help) uint64_t field;
#define WEFT__GROUP_STRUCT(GROUP, group, labels) struct weft__##group##_metrics { WEFT__##GROUP##_METRICS(WEFT__METRIC_FIELD) };
WEFT__METRIC_GROUPS(WEFT__GROUP_STRUCT)

struct weft__metric_row {
	enum weft__metric_group group;
	const char *name, *reason, *help;
};

#define WEFT__METRIC_ROW(GROUP, field, name, reason, help) {WEFT__GROUP_##GROUP, name, reason, help},
#define WEFT__GROUP_ROWS(GROUP, group, labels) WEFT__##GROUP##_METRICS(WEFT__METRIC_ROW)
#define WEFT__GROUP_LABELS(GROUP, group, labels) labels,
/* Initialisers, for the few files that need the texts. The rows end with one whose name is NULL. */
#define WEFT__METRIC_ROWS {WEFT__METRIC_GROUPS(WEFT__GROUP_ROWS) {0}}
#define WEFT__METRIC_LABELS {"", WEFT__METRIC_GROUPS(WEFT__GROUP_LABELS)}
#define WEFT__METRIC_NAME(GROUP, field, name, reason, help) name,
/* clang-format on */

#endif
