/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The format of snapshots, and what happens when they are cut short or memory runs out.
 */
#include "commands.h"
#include "fault.h"
#include "suite.h"
#include "view/view.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>

/* What the golden file was made by, after subject_open. Stops at an error of weft__state_apply. */
static int tell_story(struct subject *s)
{
	Pb__Command *story[] = {
		COMMAND(GRANT, .grant = SECOND_NS),
		CHANGE(PUT("kept", "1"), PUT("changed", "1"), PUT("gone", "1")),
		COMMAND(COMPACT, .compact = 1),
		TRANSACTION(THEN(PUT("changed", "2"), DELETE("gone"), PUT("leased", "1", .lease = 2)), .force = true),
		COMMAND(RENEW, .renew = 2),
		LIMITS(.quota_bytes = 70000, .history_bytes = 60000),
	};
	int rc = 0;

	s->keeps_answers = true;
	for (size_t i = 0; !rc && i < SUITE_COUNT(story); i++)
		rc = submit(s, story[i]);
	return rc;
}

static struct image read_image(const char *path)
{
	static uint8_t data[4096];
	FILE *file = fopen(path, "rb");
	struct image image = {data, 0};

	CU_ASSERT_FATAL(file != NULL);
	image.len_bytes = fread(data, 1, sizeof data, file);
	fclose(file);
	return image;
}

static struct image golden(void)
{
	return read_image(GOLDEN "/format-1");
}

static void format_1_is_written(void)
{
	struct subject s = subject_open(false);

	CU_ASSERT(!tell_story(&s));
	CU_ASSERT(image_shows(read_image(GOLDEN "/format-1-lease-holder"), s.state));
	subject_close(&s);
}

static void format_1_is_read(void)
{
	struct subject s = {.session = 1};
	const struct store *store;
	struct change change;

	CU_ASSERT_FATAL(!image_load(golden(), 1, &s.state));
	store = weft__state_store(s.state);
	CU_ASSERT(!tell_story(&s)); /* all of it repetitions */
	CU_ASSERT(weft__store_revision(store) == 2 && weft__store_compacted(store) == 1);
	CU_ASSERT(holds(&s, "kept", "1") && holds(&s, "changed", "2") && holds(&s, "leased", "1"));
	CU_ASSERT(!get(&s, "gone") && weft__store_get(store, key_of("gone"), 1));
	CU_ASSERT(weft__store_usage(store).quota_bytes == 70000 && weft__store_usage(store).history_bytes == 60000);
	CU_ASSERT_FATAL(!weft__history_at(store, weft__history_seek(store, 2), &change));
	CU_ASSERT(change.cause == CHANGE_FORCED && change.wall_ns == 1000 && !strcmp(change.author->zone, "rack"));
	CU_ASSERT(weft__lease_first(s.state)->deadline_ns == 500 + SECOND_NS);
	CU_ASSERT(!apply(&s, EXPIRE(.lease = 2, .renewals = 1)) && !get(&s, "leased"));
	CU_ASSERT(grant(&s, SECOND_NS) == 3);
	subject_close(&s);
}

static void one_that_is_shorter_longer_or_newer_is_refused(void)
{
	struct image image = golden();
	struct state *state;

	for (size_t len_bytes = 0; len_bytes < image.len_bytes + 10; len_bytes++)
		if (len_bytes != image.len_bytes && (len_bytes % 13 == 0 || len_bytes + 40 > image.len_bytes))
			CU_ASSERT(image_load((struct image){image.data, len_bytes}, 100, &state) == -WEFT_EPROTO);
	image.data[16] += 2;
	CU_ASSERT(image_load(image, 100, &state) == -WEFT_EVERSION);
}

static void a_long_stretch_with_nothing_to_write_is_not_taken_for_the_end(void)
{
	struct subject s = subject_open(false);
	struct image image;

	CU_ASSERT(!submit(&s, CHANGE(PUT("z", "last"))) && !apply(&s, COMMAND(COMPACT, .compact = 1)));
	CU_ASSERT(!put_many(&s, "k", 20000, 0));
	image = image_of(s.state);
	weft__state_close(&s.state);
	CU_ASSERT_FATAL(!image_load(image, 65536, &s.state));
	CU_ASSERT(holds(&s, "z", "last") && holds(&s, "k19999", "v"));
	free(image.data);
	subject_close(&s);
}

static int live_a_life(struct subject *s, struct view **view)
{
	int rc = weft__state_open(&(struct state_opts){.shared = true}, &s->state);

	if (!rc)
		rc = weft__view_open(weft__state_view_fd(s->state), view);
	if (!rc)
		rc = apply(s, OPEN(.nonce = 1));
	if (!rc)
		rc = weft__state_save_begin(s->state);
	if (!rc)
		rc = submit(s, TRANSACTION(THEN(OPERATION(PUT, .path = "a", .value = filled(300000, 1))),
					   .dry_run = true));
	if (!rc)
		rc = tell_story(s);
	return rc ? rc : image_load(golden(), 100, &s->twin);
}

static void a_lack_of_memory_is_never_a_result_and_leaks_nothing(void)
{
	bool failed = true;

	for (unsigned int skip = 0; failed; skip++) {
		unsigned long kept = fault_count_kept();
		struct subject s = {.session = 1};
		struct view *view = NULL;
		int rc;

		fault_arm(skip);
		rc = live_a_life(&s, &view);
		failed = fault_disarm();
		CU_ASSERT(failed && strcmp(fault_name(), "madvise") ? rc < 0 : rc == 0);
		weft__view_close(&view);
		subject_close(&s);
		CU_ASSERT(fault_keeps_only(kept));
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(format_1_is_written),
		SUITE_CASE(format_1_is_read),
		SUITE_CASE(one_that_is_shorter_longer_or_newer_is_refused),
		SUITE_CASE(a_long_stretch_with_nothing_to_write_is_not_taken_for_the_end),
		SUITE_CASE(a_lack_of_memory_is_never_a_result_and_leaks_nothing),
	};

	return suite_main("state_snapshot", cases, SUITE_COUNT(cases), argc, argv);
}
