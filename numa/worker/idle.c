/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a worker does when a turn found nothing.
 *
 * The spin lasts twice the mean gap between busy turns, within 20 us and 1 ms: where work comes at such intervals
 * it is met awake, elsewhere spinning longer would not help. Gaps count as 2 ms at most.
 *
 * Spinning against somebody who needs the core to produce our work is worse than sleeping. It shows as involuntary
 * switches of this thread (a sched_yield that lets another run counts as one): they fill a bucket that leaks one
 * each 5 ms, and from 4 on the spin yields the core, until the bucket is empty. It does so after some empty turns
 * only, in which an answer from another core would have come: a yield takes as long as two round trips to there.
 *
 * A thread that computes keeps the core for its whole time slice, after a yield or a preemption. A worker that has lost the core
 * for that long stops both spinning and yielding for a while, and waits in the kernel: a sleeper gets the core back when work comes.
 */
#include "worker/worker_private.h"

#include <sched.h>
#include <sys/resource.h>
#include <weft_internal/idle.h>

#define SPIN_MIN_NS 20000u
#define SPIN_MAX_NS 1000000u
#define TRIAL_SPIN_NS 50000u /* long enough for a sleeping peer to wake up and answer */
#define SPIN_BACKOFF_MAX 64u
#define GAP_MAX_NS 2000000u
#define QUIET_TURNS 2000u
#define ANSWER_TURNS 40u
#define SLICE_NS 1000000u
#define LOOK_NS 1000000u
#define LEAK_NS 5000000u
#define BACKSTOP_MAX_NS 1000000000u
#define BACKSTOP_SHIFT_MAX 4u
#define BETWEEN_SLEEPS_TURNS 8u
#define SCORE_ON 4u
#define SCORE_MAX 20u

static uint64_t clamp(uint64_t value, uint64_t low, uint64_t high)
{
	return value < low ? low : value > high ? high : value;
}

static void refresh(struct weft_worker *worker)
{
	worker->now_ns = weft_clock_now(worker->clock);
}

static void set_spin(struct weft_worker *worker, uint64_t spin_ns)
{
	worker->idle.spin_ns = spin_ns;
	atomic_store_explicit(&worker->counters.spin_ns, spin_ns, memory_order_relaxed);
}

void weft__idle_init(struct weft_worker *worker, const struct weft_worker_opts *opts)
{
	worker->idle = (struct weft__idle){
		.strategy = opts->idle,
		.gap_ns = opts->spin_ns / 2,
	};
	set_spin(worker, opts->spin_ns);
}

void weft__worker_expect_heartbeats(struct weft_worker *worker)
{
	if (worker->idle.strategy == WEFT_IDLE_ADAPTIVE || worker->idle.strategy == WEFT_IDLE_YIELD)
		worker->idle.must_earn_spin = worker->fenced = true;
}

bool weft__worker_is_between_sleeps(const struct weft_worker *worker)
{
	return worker->turn_count < worker->awake_turn;
}

static bool sleeps_at_once(const struct weft_worker *worker)
{
	return (worker->idle.must_earn_spin || worker->idle.strategy == WEFT_IDLE_LINGER) &&
	       !weft__linger_is_earned(&worker->idle.linger);
}

static bool look_at_switches(struct weft_worker *worker);

static __attribute__((noinline)) void check_preemption(struct weft_worker *worker)
{
	if (worker->idle.strategy == WEFT_IDLE_ADAPTIVE && !worker->is_virtual && look_at_switches(worker))
		weft__linger_note_yield(&worker->idle.linger, worker->idle.polled_ns, worker->now_ns);
}

/* Between two empty turns, the clock jumps only if the thread was preempted, or if its caller did something else. */
static inline void note_poll(struct weft_worker *worker)
{
	if (WEFT_UNLIKELY(worker->now_ns - worker->idle.polled_ns >= SLICE_NS) && worker->idle.turns)
		check_preemption(worker);
	worker->idle.polled_ns = worker->now_ns;
}

static bool is_contended(const struct weft_worker *worker)
{
	return worker->now_ns < worker->idle.linger.paused_until_ns;
}

/* Ends a gap: work has come. */
void weft__idle_busy(struct weft_worker *worker)
{
	struct weft__idle *idle = &worker->idle;
	uint64_t gap_ns;

	note_poll(worker);
	/* Short gaps say nothing new, and asking the clock would cost more than they last. */
	if (idle->strategy == WEFT_IDLE_ADAPTIVE && !idle->oversubscribed &&
	    (idle->turns > QUIET_TURNS || worker->now_ns - idle->since_ns >= SPIN_MIN_NS)) {
		refresh(worker);
		gap_ns = worker->now_ns - idle->since_ns;
		gap_ns = gap_ns < GAP_MAX_NS ? gap_ns : GAP_MAX_NS;
		idle->gap_ns = idle->gap_ns - idle->gap_ns / 8 + gap_ns / 8;
		set_spin(worker,
			 idle->gap_ns < SPIN_MAX_NS ? clamp(2 * idle->gap_ns, SPIN_MIN_NS, SPIN_MAX_NS) : SPIN_MIN_NS);
	}
	if (idle->strategy == WEFT_IDLE_LINGER)
		weft__linger_note_gap(&idle->linger, worker->now_ns - idle->since_ns);
	else if (idle->must_earn_spin)
		weft__linger_score(&idle->linger, worker->now_ns - idle->since_ns < GAP_MAX_NS);
	if (WEFT_UNLIKELY(idle->is_trying_spin)) {
		idle->is_trying_spin = false;
		idle->spin_backoff /= 2;
	}
	idle->turns = 0;
	idle->vain_sleeps = 0;
}

/* Looks whether others wanted our core. Returns whether one has had it since the last look. */
static bool look_at_switches(struct weft_worker *worker)
{
	struct weft__idle *idle = &worker->idle;
	struct rusage usage;
	uint64_t more, leaks = (worker->now_ns - idle->leaked_ns) / LEAK_NS;

	if (getrusage(RUSAGE_THREAD, &usage) < 0)
		return false;
	more = (uint64_t)usage.ru_nivcsw - idle->switches;
	idle->switches = (uint64_t)usage.ru_nivcsw;
	if (leaks > 0) {
		idle->leaked_ns = worker->now_ns;
		idle->score = leaks < idle->score ? idle->score - (unsigned int)leaks : 0;
	}
	/* At the first look the count is that of the thread's life so far. */
	if (idle->looked_ns != 0)
		idle->score = more < SCORE_MAX - idle->score ? idle->score + (unsigned int)more : SCORE_MAX;
	idle->looked_ns = worker->now_ns;
	idle->oversubscribed = idle->oversubscribed ? idle->score > 0 : idle->score >= SCORE_ON;
	atomic_store_explicit(&worker->counters.oversubscribed, idle->oversubscribed, memory_order_relaxed);
	idle->was_switched = more > 0;
	return idle->was_switched;
}

/* The bucket alone does not tell: it empties slowly, and not at all while the worker is never idle for long. */
bool weft__idle_shares_core(struct weft_worker *worker)
{
	struct weft__idle *idle = &worker->idle;

	if (idle->oversubscribed && worker->now_ns - idle->looked_ns >= LOOK_NS)
		look_at_switches(worker);
	return idle->oversubscribed && idle->was_switched;
}

static void yield(struct weft_worker *worker)
{
	uint64_t began_ns = weft_clock_now(worker->clock);

	weft__count(&worker->counters.yields, 1);
	sched_yield();
	refresh(worker);
	weft__linger_note_yield(&worker->idle.linger, began_ns, worker->now_ns);
	worker->idle.polled_ns = worker->now_ns;
	/* Others may have had the core for long: the next turn looks at the time. */
	worker->countdown = 0;
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* Where nothing can be missed, the back-stop comes ever less often while it finds nothing. */
static uint64_t backstop_span_ns(const struct weft_worker *worker)
{
	if (worker->armless != 0)
		return earlier(worker->backstop_ns, WEFT__ARMLESS_SLEEP_NS);
	if (!worker->membarrier || worker->backstop_ns > BACKSTOP_MAX_NS)
		return worker->backstop_ns;
	return earlier(worker->backstop_ns << earlier(worker->idle.vain_sleeps, BACKSTOP_SHIFT_MAX), BACKSTOP_MAX_NS);
}

static void sleep_until(struct weft_worker *worker, uint64_t deadline_ns)
{
	uint64_t until_ns, backstop_ns;
	int count;

	/* Turned by a callback of a descriptor: the events kept are in use. */
	if (worker->fetching) {
		yield(worker);
		return;
	}
	if (!weft_worker_arm(worker)) {
		weft__idle_busy(worker);
		return;
	}
	refresh(worker);
	backstop_ns = worker->now_ns + earlier(backstop_span_ns(worker), WEFT_NEVER - 1 - worker->now_ns);
	until_ns = earlier(earlier(deadline_ns, backstop_ns), weft__wheel_next_ns(&worker->wheel));
	weft__count(&worker->counters.sleeps, 1);
	count = weft__fds_wait(worker, until_ns > worker->now_ns ? until_ns - worker->now_ns : 0);
	weft_worker_disarm(worker);
	refresh(worker);
	worker->idle.polled_ns = worker->now_ns;
	weft__sampling_woken(worker, count > 0);
	if (count == 0 && until_ns == backstop_ns) {
		weft__count(&worker->counters.wakes_by_backstop, 1);
		worker->idle.vain_sleeps++;
	} else {
		worker->idle.vain_sleeps = 0;
	}
	if (count >= 0 && sleeps_at_once(worker))
		worker->awake_turn = worker->turn_count + BETWEEN_SLEEPS_TURNS;
	/* The wait has fetched what there was. */
	weft__fds_fetched(worker);
	if (weft__fds_dispatch(worker) > 0)
		weft__idle_busy(worker);
}

static inline void pause_core(void)
{
#if defined(__x86_64__)
	__builtin_ia32_pause();
#elif defined(__aarch64__)
	__asm__ __volatile__("isb");
#endif
}

/* Who cannot be woken sleeps for a millisecond whatever comes meanwhile, so he looks for as long before. Gaps tell him nothing:
 * they are as long as he sleeps. */
static uint64_t spin_span_ns(const struct weft_worker *worker)
{
	return worker->armless != 0 ? WEFT__ARMLESS_SLEEP_NS : worker->idle.spin_ns;
}

/*
 * A yield would give a thread that computes its whole time slice, whereas a sleeper preempts it when work comes. A peer on another
 * core is still best awaited by spinning, so that is tried, with exponential backoff.
 */
static void wait_without_yielding(struct weft_worker *worker, uint64_t deadline_ns)
{
	struct weft__idle *idle = &worker->idle;
	uint64_t idle_ns = worker->now_ns - idle->since_ns;

	if (!idle->spins_to_skip && idle_ns < TRIAL_SPIN_NS) {
		idle->is_trying_spin = true;
		pause_core();
		return;
	}
	if (idle->is_trying_spin)
		idle->spins_to_skip = idle->spin_backoff = (unsigned int)clamp(UINT64_C(4) * idle->spin_backoff, 1,
									       SPIN_BACKOFF_MAX);
	else if (idle->spins_to_skip)
		idle->spins_to_skip--;
	idle->is_trying_spin = false;
	if (worker->armless != 0 && idle_ns < spin_span_ns(worker)) /* only a timer can wake it */
		deadline_ns = earlier(deadline_ns, worker->now_ns + SPIN_MIN_NS);
	sleep_until(worker, deadline_ns);
}

/* The spin of the adaptive strategy, one turn of it. */
static void spin_or_sleep(struct weft_worker *worker, uint64_t deadline_ns)
{
	struct weft__idle *idle = &worker->idle;

	/* Nothing since the last sleep, not even the turn after it: nobody needs to be asked anything. */
	if (idle->vain_sleeps) {
		sleep_until(worker, deadline_ns);
		return;
	}
	if (worker->now_ns - idle->looked_ns >= LOOK_NS)
		look_at_switches(worker);
	if (is_contended(worker)) {
		wait_without_yielding(worker, deadline_ns);
		return;
	}
	if (worker->now_ns - idle->since_ns < spin_span_ns(worker)) {
		if (idle->oversubscribed)
			yield(worker);
		else
			pause_core();
		return;
	}
	if (!idle->oversubscribed) {
		/* Somebody may wait for the core to bring what we wait for: then look again before sleeping. */
		look_at_switches(worker);
		yield(worker);
		if (look_at_switches(worker)) {
			idle->turns = 0;
			return;
		}
	}
	sleep_until(worker, deadline_ns);
}

static void linger_or_sleep(struct weft_worker *worker, uint64_t deadline_ns)
{
	struct weft__idle *idle = &worker->idle;
	uint64_t began_ns;

	refresh(worker);
	began_ns = worker->now_ns;
	if (idle->turns == 1)
		idle->since_ns = began_ns;
	if (!weft__linger_stays_awake(&idle->linger, idle->since_ns, began_ns)) {
		sleep_until(worker, deadline_ns);
		return;
	}
	/* Lazy descriptors count on the sleeps that this replaces. */
	worker->fetch_ns = earlier(worker->fetch_ns, began_ns + WEFT__FETCH_NS);
	yield(worker);
}

static void idle_turn(struct weft_worker *worker, uint64_t deadline_ns)
{
	struct weft__idle *idle = &worker->idle;

	switch (idle->strategy) {
	case WEFT_IDLE_SPIN:
		if (idle->turns > QUIET_TURNS)
			pause_core();
		return;
	case WEFT_IDLE_BLOCK:
		sleep_until(worker, deadline_ns);
		return;
	case WEFT_IDLE_LINGER:
		linger_or_sleep(worker, deadline_ns);
		return;
	case WEFT_IDLE_YIELD:
		if (worker->now_ns - idle->since_ns < idle->spin_ns)
			yield(worker);
		else
			sleep_until(worker, deadline_ns);
		return;
	case WEFT_IDLE_ADAPTIVE:
		if (idle->turns > QUIET_TURNS || is_contended(worker) ||
		    (idle->oversubscribed && idle->turns > ANSWER_TURNS) ||
		    worker->now_ns - idle->since_ns >= spin_span_ns(worker))
			spin_or_sleep(worker, deadline_ns);
		return;
	}
}

void weft__idle(struct weft_worker *worker, uint64_t deadline_ns)
{
	struct weft__idle *idle = &worker->idle;

	if (worker->is_virtual)
		return;
	note_poll(worker);
	/* One that cannot be woken would miss a whole sleep's worth of work. */
	if (idle->must_earn_spin && !worker->armless && !weft__linger_is_earned(&idle->linger)) {
		if (idle->turns++ == 0)
			idle->since_ns = worker->now_ns;
		if (worker->now_ns < deadline_ns)
			sleep_until(worker, deadline_ns);
		return;
	}
	/* The clock is asked once in so many turns: what it said before the gap would make it longer, where a turn is a call of
	 * the system by as much as there is to spin. */
	if (idle->turns++ < WEFT__TURNS_PER_TICK && idle->strategy != WEFT_IDLE_LINGER)
		idle->since_ns = worker->now_ns;
	if (worker->now_ns < deadline_ns)
		idle_turn(worker, deadline_ns);
}
