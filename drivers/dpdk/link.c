/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A device's link: started, checked by the runner, restarted or reset where its PMD does not recover, and stopped.
 */
#include "dpdk/dpdk.h"

#include <rte_alarm.h>
#include <rte_errno.h>
#include <rte_pause.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/parse.h>
#include <weft/problem.h>

#define CHECK_NS UINT64_C(100000000)
#define CUT_CHECKS 3u     /* until it is more than a flap: paths fail over then */
#define DOWN_CHECKS 5u    /* before it is started again */
#define FLUSH_CHECKS 10u  /* before the device is restarted to free the node's buffers */
#define RESET_CHECKS 10u  /* between attempts to recover from a reset */
#define PROBLEM_RESETS 3u /* in a row that fail or do not help */
#define PROBLEM "NIC"
#define ANNOUNCEMENTS 3u /* one each check, since a switch may drop the first */
#define LOCK_TRIES 4096u
#define SECOND_NS UINT64_C(1000000000)
#define LINK_TIMEOUT_NS (10 * SECOND_NS) /* ixgbe allows a link 9 s */
#define LINK_POLL_US 10000u

static int start(struct dpdk_device *device)
{
	struct dpdk_net *net = WEFT_CONTAINER_OF(device, struct dpdk_net, device);
	int rc;

	if (device->has_timers)
		weft__dpdk_join();
	if (device->uses_interrupt_thread)
		atomic_store_explicit(&device->peer, DPDK_PEER_AWAITED, memory_order_relaxed);
	device->start_lcore = rte_lcore_id();
	rc = rte_eth_dev_start(device->id);
	if (rc < 0)
		return rc;
	if (!device->isolated) {
		/* Multicast is what IPv6 asks by. */
		rte_eth_allmulticast_enable(device->id);
		device->steers = weft__dpdk_steer(net);
	} else if ((rc = weft__dpdk_add_flow(net)) < 0) {
		rte_eth_dev_stop(device->id);
		return rc;
	}
	/* Published by the queue locks, or set before any port exists. */
	atomic_store_explicit(&device->started, true, memory_order_relaxed);
	return 0;
}

static int stop(struct dpdk_device *device)
{
	if (!atomic_exchange_explicit(&device->started, false, memory_order_relaxed))
		return 0;
	if (device->isolated)
		weft__dpdk_remove_flow(device);
	rte_eth_dev_stop(device->id);
	return 0;
}

/* One that was the application's before stays so. */
static int end(struct dpdk_device *device)
{
	stop(device);
	weft__dpdk_pool_unmap(device);
	/* Its queues hold buffers, so it goes before them. */
	weft__dpdk_remove(device);
	return 0;
}

/* A polling worker has its queue most of the time, so one try for each of many would never get them all. */
static bool spin_trylock(struct dpdk_queue_lock *lock)
{
	for (unsigned int i = 0; i < LOCK_TRIES; i++) {
		if (weft__dpdk_trylock(lock))
			return true;
		rte_pause();
	}
	return false;
}

/* Locks all queues. False: one is busy, so try again later. */
static bool trylock_all(struct dpdk_device *device)
{
	unsigned int taken = 0, all = 2u * device->queue_count;

	while (taken < all && spin_trylock(taken % 2 ? &device->tx[taken / 2] : &device->rx[taken / 2]))
		taken++;
	if (taken == all)
		return true;
	while (taken-- > 0)
		weft__dpdk_unlock(taken % 2 ? &device->tx[taken / 2] : &device->rx[taken / 2]);
	return false;
}

static void unlock_all(struct dpdk_device *device)
{
	for (unsigned int i = 0; i < device->queue_count; i++) {
		weft__dpdk_unlock(&device->tx[i]);
		weft__dpdk_unlock(&device->rx[i]);
	}
}

bool weft__dpdk_link_is_up(const struct dpdk_device *device)
{
	struct rte_eth_link link;

	if (device->resetting || (device->interface && !weft__interface_is_up(device->interface)))
		return false;
	/* One that did not start again may have a link all the same. */
	if (device->flushed && !atomic_load_explicit(&device->started, memory_order_relaxed))
		return false;
	return rte_eth_link_get_nowait(device->id, &link) == 0 && link.link_status == RTE_ETH_LINK_UP;
}

/* Logs only changes; a link counts as up at first. */
static void log_link_state(struct dpdk_net *net, bool up)
{
	struct dpdk_device *device = &net->device;

	if (up == !device->is_down)
		return;
	device->is_down = !up;
	if (up)
		weft_log(WEFT_LOG_INFO, "dpdk", "the link of %.120s is up again", net->spec.device);
	else
		weft_log(WEFT_LOG_WARN, "dpdk", "the link of %.120s is down: no packets are sent or received",
			 net->spec.device);
}

/* In DPDK's interrupt thread, so that the runner does not wait. All queues are locked. */
static void restart(void *user)
{
	struct dpdk_device *device = user;

	stop(device);
	start(device);
	unlock_all(device);
}

/* A NIC without a link may neither send what it has nor let go of it, until it is stopped. */
static void flush(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	bool started = atomic_load_explicit(&device->started, memory_order_relaxed);

	if ((started && (device->flushed || !weft__dpdk_has_pieces(device))) || !trylock_all(device))
		return;
	device->flushed = true;
	stop(device);
	(void)start(device);
	unlock_all(device);
}

void weft__dpdk_stop_hung(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;

	while (!trylock_all(device))
		usleep(LINK_POLL_US);
	weft__dpdk_run_control(device, stop);
	atomic_store_explicit(&device->reset_asked, true, memory_order_relaxed);
	unlock_all(device);
}

/* Thread: the PMD's choice. It may hold locks, so the runner does the work. */
static int on_reset(uint16_t id, enum rte_eth_event_type event, void *user, void *detail)
{
	struct dpdk_device *device = user;

	(void)id;
	(void)event;
	(void)detail;
	atomic_store_explicit(&device->reset_asked, true, memory_order_relaxed);
	return 0;
}

static int register_reset_callback(struct dpdk_device *device)
{
	return rte_eth_dev_callback_register(device->id, RTE_ETH_EVENT_INTR_RESET, on_reset, device);
}

static void unregister_reset_callback(struct dpdk_device *device)
{
	/* -EAGAIN: it is running. */
	while (rte_eth_dev_callback_unregister(device->id, RTE_ETH_EVENT_INTR_RESET, on_reset, device) == -EAGAIN)
		usleep(LINK_POLL_US);
}

/* DPDK keeps a removed port's callbacks for the next port with that number, and refuses to unregister them meanwhile. */
static int reset(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	int rc;

	if (!device->memory.is_replugged && device->presence != DPDK_REMOVED)
		return weft__dpdk_reset(net);
	if (!device->is_unplugged)
		unregister_reset_callback(device);
	rc = weft__dpdk_reset(net);
	return rc < 0 ? rc : register_reset_callback(device);
}

static void log_reset(struct dpdk_net *net, int rc, bool has_new_mac)
{
	struct dpdk_device *device = &net->device;
	const uint8_t *mac = net->own.mac;

	device->failed_resets = rc < 0 ? device->failed_resets + 1 : 0;
	if (has_new_mac)
		weft_log(WEFT_LOG_WARN, "dpdk", "%.120s now has the MAC address %02x:%02x:%02x:%02x:%02x:%02x",
			 net->spec.device, mac[0], mac[1], mac[2], mac[3], mac[4], mac[5]);
	if (rc >= 0 && device->keeps_mac)
		weft_log(WEFT_LOG_WARN, "dpdk",
			 "cannot read the MAC address of %.120s again: if it has changed, restart the process",
			 net->spec.device);
	if (device->presence == DPDK_REMOVED)
		weft_log(rc < 0 ? WEFT_LOG_DEBUG : WEFT_LOG_INFO, "dpdk", "device %.120s is %s", net->spec.device,
			 rc < 0 ? "not back yet" : "open again");
	else if (rc < 0)
		weft_log(device->failed_resets == 1 ? WEFT_LOG_WARN : WEFT_LOG_DEBUG, "dpdk",
			 "the reset of %.120s failed, and is repeated each second: %s", net->spec.device,
			 rte_strerror(-rc));
	else
		weft_log(WEFT_LOG_INFO, "dpdk", "the reset of %.120s is complete", net->spec.device);
}

/* Virtual functions and ENA leave this to the application. It fails until the physical function is back. */
static void recover(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	bool asked = atomic_load_explicit(&device->reset_asked, memory_order_relaxed);
	uint64_t mac = atomic_load_explicit(&net->mac, memory_order_relaxed);
	int rc;

	if (asked && !device->resetting)
		weft_log(WEFT_LOG_WARN, "dpdk", "resetting %.120s, as its driver asks", net->spec.device);
	device->resetting |= asked;
	if (!device->resetting || (!asked && device->down_checks % RESET_CHECKS) || !trylock_all(device))
		return;
	atomic_store_explicit(&device->reset_asked, false, memory_order_relaxed);
	stop(device);
	rc = reset(net);
	if (rc >= 0)
		rc = weft__dpdk_reconfigure(net);
	if (rc >= 0)
		rc = start(device);
	device->resetting = rc < 0;
	for (unsigned int i = 0; i < device->queue_count; i++)
		atomic_store_explicit(&device->tx[i].needs_reset, false, memory_order_relaxed);
	unlock_all(device);
	device->announcements_due = ANNOUNCEMENTS;
	log_reset(net, rc, mac != atomic_load_explicit(&net->mac, memory_order_relaxed));
	if (rc >= 0 && device->presence == DPDK_REMOVED)
		device->presence = DPDK_PRESENT;
}

static void check_presence(struct dpdk_net *net, bool up)
{
	struct dpdk_device *device = &net->device;

	if (device->presence != DPDK_PRESENT)
		return;
	device->presence = weft__dpdk_presence(device, up);
	if (device->presence != DPDK_PRESENT)
		weft_log(WEFT_LOG_WARN, "dpdk", "device %.120s was removed", net->spec.device);
	if (device->presence == DPDK_REMOVED) {
		device->resetting = true;
		atomic_store_explicit(&device->reset_asked, true, memory_order_relaxed);
	}
}

static bool take_flag(_Atomic bool *flag)
{
	return atomic_exchange_explicit(flag, false, memory_order_relaxed);
}

static struct watchdog_sample take_sample(struct dpdk_device *device, bool up)
{
	struct watchdog_sample sample = {.is_up = up, .tx_counter = WATCHDOG_UNKNOWN};
	struct rte_eth_stats stats;

	for (unsigned int i = 0; i < device->queue_count; i++) {
		bool has_sent = take_flag(&device->tx[i].had_frames), was_full = take_flag(&device->tx[i].was_full);

		if (!up)
			atomic_store_explicit(&device->tx[i].needs_reset, false, memory_order_relaxed);
		sample.has_stuck_queue |= take_flag(&device->tx[i].keeps_buffers) || (was_full && !has_sent) ||
					  atomic_load_explicit(&device->tx[i].needs_reset, memory_order_relaxed);
		/* An isolated port gets only weft's packets, so its silence says nothing, and the kernel watches the NIC. */
		sample.has_offered |= (has_sent || was_full) && !device->isolated;
		sample.has_received |= take_flag(&device->rx[i].had_frames);
	}
	if (up && !sample.has_received && weft__watchdog_needs_counter(&device->watchdog) &&
	    rte_eth_stats_get(device->id, &stats) == 0)
		sample.tx_counter = stats.opackets;
	return sample;
}

/* Not every PMD asks for the reset that it needs: igb's virtual functions do not. */
static void run_watchdog(struct dpdk_net *net, bool up)
{
	static const char *const symptoms[] = {[WATCHDOG_TX_STALLED] = "it sends nothing",
					       [WATCHDOG_RX_SILENT] = "it receives nothing",
					       [WATCHDOG_QUEUE_STUCK] = "a transmit queue keeps its buffers"};
	struct dpdk_device *device = &net->device;
	struct watchdog_sample sample;
	enum watchdog_verdict verdict;

	if (!device->memory.nic)
		return;
	sample = take_sample(device, up);
	verdict = weft__watchdog_check(&device->watchdog, &sample);
	if (verdict == WATCHDOG_OK)
		return;
	weft_log(WEFT_LOG_WARN, "dpdk", "resetting %.120s: its link is up, but %s", net->spec.device,
		 symptoms[verdict]);
	device->resetting = true;
	atomic_store_explicit(&device->reset_asked, true, memory_order_relaxed);
}

static const char *problem_text(const struct dpdk_device *device)
{
	if (device->presence == DPDK_LOST)
		return "was removed, and cannot be opened again: restart the process";
	if (device->presence == DPDK_REMOVED)
		return weft__dpdk_would_keep_its_id(device)
			       ? "was removed, and is opened again when it is back"
			       : "was removed, and waits for a DPDK port with a lower number: if that was closed, restart the process";
	if (device->failed_resets >= PROBLEM_RESETS)
		return "cannot be reset: check its physical function, or restart the process";
	return device->keeps_mac
		       ? "passes no traffic although it was reset: if its MAC address has changed, restart the process"
		       : "passes no traffic although it was reset: check the switch and the other hosts";
}

static void report_problem(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	bool had_problem = device->has_problem;
	bool is_away = device->presence != DPDK_PRESENT || device->failed_resets >= PROBLEM_RESETS;
	/* A healthy NIC also receives nothing if its peers are down. */
	bool is_broken = is_away || device->watchdog.was_stalled;

	device->has_problem = is_away || device->watchdog.resets >= PROBLEM_RESETS ||
			      device->watchdog.stuck_resets >= PROBLEM_RESETS;
	if (device->has_problem)
		weft_problem_raise(is_broken ? WEFT_PROBLEM_CRITICAL : WEFT_PROBLEM_WARNING, PROBLEM, net->spec.device,
				   WEFT_NEVER, "%s", problem_text(device));
	else if (had_problem)
		weft_problem_clear(PROBLEM, net->spec.device);
}

/* A gratuitous ARP or neighbour advertisement, from the runner, which may have no port. */
static void announce(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_mbuf *mbuf = rte_pktmbuf_alloc(device->pool);
	bool is_sent = false;

	if (mbuf && spin_trylock(device->tx)) {
		mbuf->pkt_len = weft__frame_write_answer(rte_pktmbuf_mtod(mbuf, uint8_t *), &net->own, NULL);
		mbuf->data_len = (uint16_t)mbuf->pkt_len;
		weft__dpdk_tag(device, mbuf);
		is_sent = weft__dpdk_queues_are_usable(device) && rte_eth_tx_burst(device->id, 0, &mbuf, 1) == 1;
		weft__dpdk_unlock(device->tx);
	}
	device->announcements_due -= is_sent;
	if (!is_sent)
		rte_pktmbuf_free(mbuf);
}

static void check_nic(struct dpdk_net *net, bool up)
{
	struct dpdk_device *device = &net->device;

	atomic_store_explicit(&device->memory.paused, !up, memory_order_relaxed);
	if (device->presence != DPDK_REMOVED)
		weft__dpdk_map_wanted(net);
	if (up)
		device->flushed = false;
	else if (device->down_checks % FLUSH_CHECKS == 0 && !device->resetting)
		flush(net);
}

static void check(struct weft_timer *timer, void *user)
{
	struct dpdk_net *net = user;
	struct dpdk_device *device = &net->device;
	bool up;

	if (device->has_timers)
		weft__dpdk_run_timers(device->start_lcore);
	recover(net);
	up = weft__dpdk_link_is_up(device);
	weft_timer_set(net->runner, timer, weft_clock_now(weft_worker_clock(net->runner)) + CHECK_NS);
	check_presence(net, up);
	log_link_state(net, up);
	if (up && device->announcements_due)
		announce(net);
	run_watchdog(net, up);
	report_problem(net);
	weft__dpdk_memif_check(device, up);
	device->down_checks = up ? 0 : device->down_checks + 1;
	if (device->down_checks == CUT_CHECKS && net->cut)
		net->cut(net->user);
	if (device->memory.reach == REACH_MAPPED)
		check_nic(net, up);
	/* One that has just been started is given time for the other end to answer. */
	if (!device->restarts || device->down_checks <= DOWN_CHECKS || !trylock_all(device))
		return;
	device->down_checks = 0;
	if (rte_eal_alarm_set(1, restart, device) < 0)
		unlock_all(device);
}

void weft__dpdk_link_init(struct dpdk_net *net)
{
	weft_timer_init(&net->timer, check, net);
}

int weft__dpdk_link_start(struct dpdk_net *net)
{
	int rc = register_reset_callback(&net->device);

	if (rc == 0)
		rc = weft__dpdk_run_control(&net->device, start);
	if (net->runner)
		weft_timer_set(net->runner, &net->timer, 0);
	return rc;
}

/* Some PMDs return from their start seconds before the link is up, which is longer than a handshake waits. */
int weft__dpdk_await_link(const struct dpdk_net *net)
{
	const char *text = secure_getenv("WEFT_DPDK_LINK_TIMEOUT");
	uint64_t timeout_ns = LINK_TIMEOUT_NS, start_ns = weft_clock_now(weft_clock_real());

	if (text && *text && weft_parse_duration(text, SECOND_NS, 0, 600 * SECOND_NS, &timeout_ns) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_DPDK_LINK_TIMEOUT \"%.40s\" is not a time from 0 to 600s",
				      text);
	while (weft__dpdk_is_pci(net->spec.device) && !weft__dpdk_link_is_up(&net->device) &&
	       weft_clock_now(weft_clock_real()) - start_ns < timeout_ns)
		usleep(LINK_POLL_US);
	return 0;
}

void weft__dpdk_link_end(struct dpdk_net *net)
{
	unregister_reset_callback(&net->device);
	if (net->runner)
		weft_timer_cancel(net->runner, &net->timer);
	if (net->device.has_problem)
		weft_problem_clear(PROBLEM, net->spec.device);
	weft__dpdk_memif_close(net);
	/* After a start that is still to come: that thread does one thing after the other. */
	weft__dpdk_run_control(&net->device, end);
}
