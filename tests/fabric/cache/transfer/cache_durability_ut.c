/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When hosts release a version or apply a removal, under crashes and partitions that the seed chooses.
 */
#include "cache_world.h"
#include "transfer/pins.h"

#define ROUNDS 12
#define BLOBS 4

static int removal_status;
static struct weft_blob_id old_version;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(weft__remote_request_done) __wrap_weft__remote_request_done;
__typeof__(weft__remote_request_wants_progress) __wrap_weft__remote_request_wants_progress;

void __wrap_weft__remote_request_done(struct cache_remote_request *request, int status, uint64_t host_count)
{
	(void)request, (void)host_count;
	removal_status = status;
}

bool __wrap_weft__remote_request_wants_progress(const struct cache_remote_request *request)
{
	(void)request;
	return false;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void restart(unsigned int index)
{
	crash(index);
	pass(draw(3 * SECOND));
	start(index);
	UNTIL(30 * SECOND, all_have_loaded());
}

/* ---- removals ---- */

static void remove_everywhere(unsigned int origin, const struct weft_blob_id *id)
{
	static struct cache_remote_request request;

	request = (struct cache_remote_request){.id = *id, .type = CACHE_REMOVE};
	removal_status = -WEFT_EAGAIN;
	weft__removal_start(caches.of[origin].cluster, &request);
	UNTIL(60 * SECOND, removal_status != -WEFT_EAGAIN);
	OK(removal_status);
}

static void put_and_wait(unsigned int index, uint64_t content)
{
	struct weft_blob_id id = put(index, content, true);

	UNTIL(5 * SECOND, weft__holder_durability(caches.of[index].holder, &id) == DURABLE_ON_DISK);
}

/* Each blob is put on all hosts and removed. Some are put again on the host that is cut off, before or after their removal. */
static void remove_during_a_partition(uint64_t first_content)
{
	unsigned int away = (unsigned int)draw(CACHES), origin = (away + 1 + (unsigned int)draw(2)) % CACHES;
	struct weft_blob_id ids[BLOBS];
	bool stays[BLOBS];

	for (unsigned int i = 0; i < BLOBS * CACHES; i++)
		ids[i / CACHES] = put(i % CACHES, first_content + i / CACHES, true);
	pass(SECOND + draw(15 * SECOND));
	cut_off(away, true);
	for (unsigned int i = 0; i < BLOBS; i++) {
		if (draw(2))
			put_and_wait(away, first_content + i);
		pass(SECOND);
		remove_everywhere(origin, &ids[i]);
		pass(SECOND);
		stays[i] = draw(2);
		if (stays[i])
			put_and_wait(away, first_content + i);
		if (!draw(3))
			restart(away);
	}
	if (!draw(3))
		restart(origin);
	cut_off(away, false);
	pass(draw(3 * SECOND));
	if (!draw(3))
		restart(away);
	UNTIL(120 * SECOND, all_see(CACHES) && !caches.record_count);
	if (draw(2))
		restart(away);
	for (unsigned int i = 0; i < BLOBS * CACHES; i++) {
		bool is_expected = i % CACHES == away && stays[i / CACHES];

		CU_ASSERT_EQUAL(has_blob(i % CACHES, &ids[i / CACHES]), is_expected);
		CU_ASSERT_EQUAL(is_on_disk(i % CACHES, &ids[i / CACHES]), is_expected);
	}
	UNTIL(60 * SECOND, all_see(CACHES));
}

static void a_removal_takes_exactly_the_puts_that_came_before_it(void)
{
	open_caches();
	for (uint64_t round = 0; round < ROUNDS; round++)
		remove_during_a_partition(round * BLOBS);
	close_caches();
}

static void a_put_outlasts_a_crash_before_the_host_notices_a_partition(void)
{
	struct weft_blob_id before, after;

	open_caches();
	after = put(0, 1, true);
	pass(SECOND);
	cut_off(0, true);
	before = put(0, 2, true);
	pass(SECOND);
	remove_everywhere(1, &before);
	remove_everywhere(1, &after);
	pass(SECOND);
	put_and_wait(0, 1);
	crash(0);
	cut_off(0, false);
	start(0);
	UNTIL(120 * SECOND, all_see(CACHES) && all_have_loaded() && !caches.record_count);
	CU_ASSERT(has_blob(0, &after) && is_on_disk(0, &after));
	CU_ASSERT(!has_blob(0, &before) && !is_on_disk(0, &before));
	close_caches();
}

/* The removals predate this boot. The simulated clock does not restart, so the test gives their times itself. */
static void a_put_outlasts_a_reboot_before_the_host_notices_a_partition(void)
{
	struct weft_blob_id before, after;

	open_caches();
	caches.of[0].holder->disk->boot++;
	after = put(0, 1, true);
	before = put(0, 2, true);
	pass(SECOND);
	cut_off(0, true);
	put_and_wait(0, 1);
	restart(0);
	CU_ASSERT_EQUAL(weft__holder_apply_removal(caches.of[0].holder, &after, 0, 0, true), 1);
	UNTIL(SECOND, weft__holder_apply_removal(caches.of[0].holder, &before, 0, 0, true) == 0);
	CU_ASSERT(has_blob(0, &after) && is_on_disk(0, &after));
	CU_ASSERT(!has_blob(0, &before) && !is_on_disk(0, &before));
	close_caches();
}

/* Nobody can give the record's exact age, so a time from before the crash would keep the blob. */
static void remove_without_witnesses(bool reboots)
{
	struct weft_blob_id id;

	open_caches();
	caches.of[0].holder->disk->boot += reboots;
	id = put(0, 1, true);
	pass(SECOND);
	CU_ASSERT(is_on_disk(0, &id) && !caches.of[0].holder->disk->has_times);
	crash(0);
	remove_everywhere(1, &id);
	restart(1);
	restart(2);
	pass(2 * SECOND);
	start(0);
	UNTIL(120 * SECOND, all_have_loaded() && !caches.record_count);
	CU_ASSERT(!has_blob(0, &id) && !is_on_disk(0, &id));
	close_caches();
}

static void a_confirmed_put_yields_to_any_removal(void)
{
	remove_without_witnesses(false);
	remove_without_witnesses(true);
}

static void a_delayed_age_does_not_keep_a_removed_blob(void)
{
	struct weft__transfer_message age = {.type = TRANSFER_AGE, .flags = TRANSFER_WITNESS, .member_count = 2};
	struct weft_blob_id id;

	open_caches();
	cut_off(0, true);
	id = put(0, 1, true);
	pass(SECOND);
	remove_everywhere(1, &id);
	read_store(&caches.of[0]);
	age.tag = weft_worker_now(caches.of[0].cluster->worker);
	age.members[0] = caches.records[0].serial;
	age.members[1] = 25 * SECOND;
	pass(25 * SECOND);
	weft__records_on_age(caches.of[0].cluster, caches.records[0].origin, &age);
	cut_off(0, false);
	UNTIL(120 * SECOND, all_see(CACHES) && !caches.record_count);
	CU_ASSERT(!has_blob(0, &id) && !is_on_disk(0, &id));
	close_caches();
}

/* Host 2 sees the records only after host 0 has put a blob again, and the origin forgets their age. */
static void remove_with_a_late_witness(bool is_cut_off)
{
	struct weft_blob_id before, after;

	open_caches();
	cut_off(0, true);
	if (is_cut_off)
		cut_off(2, true);
	caches.of[2].is_cut_off = true; /* from the store */
	before = put(0, 1, true);
	after = put(0, 2, true);
	pass(SECOND);
	remove_everywhere(1, &before);
	remove_everywhere(1, &after);
	put_and_wait(0, 2);
	pass(SECOND);
	read_store(&caches.of[2]);
	restart(1);
	cut_off(2, false);
	cut_off(0, false);
	UNTIL(120 * SECOND, all_see(CACHES) && (is_cut_off || !caches.record_count));
	pass(20 * SECOND);
	CU_ASSERT(has_blob(0, &after) && is_on_disk(0, &after));
	CU_ASSERT(is_cut_off || !has_blob(0, &before));
	close_caches();
}

static void a_late_witness_does_not_remove_a_later_put(void)
{
	remove_with_a_late_witness(false);
	remove_with_a_late_witness(true);
}

static void a_put_from_an_earlier_boot_yields_only_to_a_removal_in_this_one(void)
{
	struct weft_cache_holder *holder;
	struct weft_blob_id id;

	open_caches();
	cut_off(0, true);
	id = put(0, 1, true);
	caches.of[0].holder->disk->boot++;
	pass(SECOND);
	restart(0);
	holder = caches.of[0].holder;
	CU_ASSERT_EQUAL(weft__holder_apply_removal(holder, &id, 0, 0, true), 1);
	CU_ASSERT_EQUAL(weft__holder_apply_removal(holder, &id, 0, MS, false), 1);
	CU_ASSERT(has_blob(0, &id) && weft__removal_is_pending(holder, &id));
	UNTIL(10 * SECOND, !weft__removal_is_pending(holder, &id));
	UNTIL(SECOND, weft__holder_apply_removal(holder, &id, 0, MS, true) == 0);
	CU_ASSERT(!has_blob(0, &id) && !is_on_disk(0, &id));
	close_caches();
}

/* ---- versions ---- */

static unsigned int wanted_copies(void)
{
	return caches.pin.copies == WEFT_CACHE_ALL_HOSTS ? CACHES : caches.pin.copies;
}

static void one_version_has_all_its_copies(void)
{
	CU_ASSERT_TRUE_FATAL(disks_with(&old_version) >= wanted_copies() ||
			     disks_with(&caches.pin.id) >= wanted_copies());
}

static void release_with_faults(uint64_t content)
{
	unsigned int source = (unsigned int)draw(CACHES), away = (unsigned int)draw(CACHES),
		     crashed = (unsigned int)draw(8);

	old_version = caches.pin.id;
	caches.pin.id = put(source, content, false);
	store_changed();
	pass(draw(200 * MS));
	cut_off(away, draw(2));
	pass(draw(2) ? draw(200 * MS) : draw(10 * SECOND));
	for (unsigned int i = 0; i < CACHES; i++)
		if (crashed >> i & 1)
			crash(i);
	pass(draw(5 * SECOND));
	for (unsigned int i = 0; i < CACHES; i++)
		if (crashed >> i & 1)
			start(i);
	cut_off(away, false);
	UNTIL(120 * SECOND, all_see(CACHES) && all_have_loaded());
	if (!has_blob(0, &caches.pin.id) && !has_blob(1, &caches.pin.id) && !has_blob(2, &caches.pin.id)) {
		pass(40 * SECOND); /* the new version is lost, so the old one must stay */
		put(source, content, false);
	}
	UNTIL(120 * SECOND, disks_with(&caches.pin.id) == wanted_copies() && !disks_with(&old_version));
}

static void a_version_is_released_only_when_the_next_has_all_its_copies(void)
{
	static const uint32_t copies[] = {1, 2, WEFT_CACHE_ALL_HOSTS};

	for (size_t i = 0; i < sizeof copies / sizeof *copies; i++) {
		open_caches();
		weft_random_seed(&caches.random, draw(UINT64_MAX) + i);
		caches.pin = (struct weft_cache_cluster_pin){.label = "model",
							     .id = put(0, 0, false),
							     .copies = copies[i]};
		store_changed();
		UNTIL(60 * SECOND, disks_with(&caches.pin.id) == wanted_copies());
		caches.check = one_version_has_all_its_copies;
		for (uint64_t round = 1; round <= ROUNDS; round++)
			release_with_faults(round);
		close_caches();
	}
}

/* ---- hand-overs ---- */

static unsigned int leaving;

static void another_host_keeps_the_blob(void)
{
	bool is_kept = false;

	for (unsigned int i = 0; i < CACHES; i++) {
		const struct cache_keep keep = pin_keep(PIN_OF(caches.of[i].cluster->pins.next));

		is_kept |= i != leaving && weft__holder_find_keep(caches.of[i].holder, &keep);
	}
	CU_ASSERT_TRUE_FATAL(is_kept);
}

/* The others have heard that the first-ranked host keeps the only wanted copy, and are about to give theirs up. */
static void a_copy_that_was_handed_over_is_not_surplus(void)
{
	for (uint64_t delay_ns = 300 * MS; delay_ns < SECOND; delay_ns += 300 * MS) {
		open_caches();
		caches.pin = (struct weft_cache_cluster_pin){.label = "model", .copies = 1};
		for (unsigned int i = 0; i < CACHES; i++)
			caches.pin.id = put(i, 0, false);
		for (unsigned int i = 0; i < CACHES; i++)
			read_store(&caches.of[i]);
		pass(delay_ns);
		for (leaving = 0; PIN_OF(caches.of[leaving].cluster->pins.next)->rank;)
			CU_ASSERT_TRUE_FATAL(++leaving < CACHES);
		weft__pins_wake(caches.of[(leaving + 1) % CACHES].cluster);
		weft__pins_wake(caches.of[(leaving + 2) % CACHES].cluster);
		pass(delay_ns);
		UNTIL(10 * SECOND, weft_cache_cluster_hand_over(caches.of[leaving].cluster, NULL, 0) == 0);
		caches.check = another_host_keeps_the_blob;
		pass(15 * SECOND);
		close_caches();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_removal_takes_exactly_the_puts_that_came_before_it),
		SUITE_CASE(a_put_outlasts_a_crash_before_the_host_notices_a_partition),
		SUITE_CASE(a_put_outlasts_a_reboot_before_the_host_notices_a_partition),
		SUITE_CASE(a_confirmed_put_yields_to_any_removal),
		SUITE_CASE(a_delayed_age_does_not_keep_a_removed_blob),
		SUITE_CASE(a_late_witness_does_not_remove_a_later_put),
		SUITE_CASE(a_put_from_an_earlier_boot_yields_only_to_a_removal_in_this_one),
		SUITE_CASE(a_version_is_released_only_when_the_next_has_all_its_copies),
		SUITE_CASE(a_copy_that_was_handed_over_is_not_surplus),
	};

	return suite_main("cache_durability", cases, SUITE_COUNT(cases), argc, argv);
}
