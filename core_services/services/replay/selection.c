/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/selection.h"

#include <inttypes.h>
#include <weft/log.h>

#define RETRIES_MAX 6u     /* one a second; a recorder without a primary answers after 4 s */
#define UNLISTED_CHECKS 3u /* a new recording's recorder may answer before this host lists it */

struct selection_search {
	const char *pattern;
	uint64_t wanted, oldest;         /* hashes of names */
	bool is_listed;                  /* `wanted` exists, and covers the pattern */
	char name[WEFT_NAME_MAX + 1];    /* of the oldest recording that covers the pattern */
	char partial[WEFT_NAME_MAX + 1]; /* of a still older one that has some of its topics */
	char other[WEFT_NAME_MAX + 1];   /* of the next recording that covers the pattern */
};

/* Whether some topic matches both patterns. */
static bool overlaps(const char *a, const char *b)
{
	while (*a != '>' && *b != '>') {
		size_t a_len = strcspn(a, "."), b_len = strcspn(b, ".");

		if (*a != '*' && *b != '*' && (a_len != b_len || memcmp(a, b, a_len) != 0))
			return false;
		if (!a[a_len] || !b[b_len])
			return a[a_len] == b[b_len];
		a += a_len + 1;
		b += b_len + 1;
	}
	return true;
}

static void visit(const struct weft_recording *recording, void *user)
{
	struct selection_search *search = user;
	uint64_t hash = weft__listed_recording_hash(recording->name);
	bool covers = weft__replay_covers(recording->pattern, search->pattern);

	search->is_listed |= covers && hash == search->wanted;
	if (covers && search->oldest && hash != search->oldest && !*search->other)
		snprintf(search->other, sizeof search->other, "%.*s", (int)strcspn(recording->name, " "),
			 recording->name);
	if (search->oldest || !overlaps(recording->pattern, search->pattern))
		return;
	snprintf(covers ? search->name : search->partial, sizeof search->name, "%.*s",
		 (int)strcspn(recording->name, " "), recording->name);
	search->oldest = covers ? hash : 0;
}

/* A newer recording may retain more, and a weftd of version 0.4.0 lists recordings by name instead of by age. */
static void warn_of_others(const struct selection_search *search)
{
	if (*search->partial)
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"the recording %s may have earlier messages, but covers only a part of %s: replay it separately",
			search->partial, search->pattern);
	if (*search->other)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "%s is replayed from the recording %s, but %s also covers it: select a recording by name",
			 search->pattern, search->name, search->other);
}

enum selection_verdict weft__selection_judge(struct replay_selection *selection, struct weft_topics *topics,
					     const char *pattern, const struct replay_answer *answer)
{
	struct selection_search search = {.pattern = pattern, .wanted = answer->recording};

	weft__topics_recordings(topics, visit, &search);
	if (!search.oldest || search.oldest == answer->recording) {
		warn_of_others(&search);
		return SELECTION_ACCEPT;
	}
	if (selection->retries > RETRIES_MAX) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "the recording %s does not answer, so %s is replayed from another log", search.name, pattern);
		return SELECTION_FALL_BACK;
	}
	if (!search.is_listed && !selection->has_warned) {
		weft_log(WEFT_LOG_WARN, "fallback",
			 "%s is replayed from the recording %s; recorder %016" PRIx64 " may have other messages",
			 pattern, search.name, answer->next.recorder);
		selection->has_warned = true;
	}
	selection->retries = selection->retries ?: 1;
	return SELECTION_REJECT;
}

bool weft__selection_has_ended(struct replay_selection *selection, struct weft_topics *topics, const char *pattern,
			       uint64_t recording)
{
	struct selection_search search = {.pattern = pattern, .wanted = recording};

	if (!weft__topics_recordings(topics, visit, &search))
		return false;
	selection->unlisted = search.is_listed ? 0 : selection->unlisted + 1;
	return selection->unlisted == UNLISTED_CHECKS;
}

int weft__selection_find(struct weft_topics *topics, const char *pattern, const char *wanted, uint64_t *hash,
			 char name[WEFT_NAME_MAX + 1])
{
	struct selection_search search = {.pattern = pattern, .wanted = weft__recording_hash(wanted)};

	if (!weft__topics_recordings(topics, visit, &search))
		return -WEFT_EAGAIN;
	if (wanted ? !search.is_listed : !search.oldest)
		return weft_set_error(WEFT_ENOENT, "no recording %s covers %s: see `weft topics recordings ls`",
				      wanted ?: "with a name", pattern);
	if (!wanted)
		warn_of_others(&search);
	*hash = search.wanted ?: search.oldest;
	snprintf(name, WEFT_NAME_MAX + 1, "%s", wanted ?: search.name);
	return 0;
}

void weft__selection_check_name(struct replay_selection *selection, uint64_t recording)
{
	if (selection->overridden && selection->overridden != recording)
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"the cursor is from another log, which is replayed instead of the given recording: delete the cursor to change over");
	selection->overridden = 0;
}

void weft__selection_warn_unconfirmed(struct replay_selection *selection, const char *pattern)
{
	if (!selection->has_warned_unconfirmed)
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"a host has not confirmed the recording of %s, so its messages may be missing: see `weft topics recordings ls`",
			pattern);
	selection->has_warned_unconfirmed = true;
}
