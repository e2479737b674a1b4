/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the text that names sources: "KIND TARGET... OPTION=VALUE..., KIND ...". A line break may stand for the comma.
 */
#include "discovery/source.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <weft/address.h>
#include <weft/hash.h>
#include <weft/parse.h>

#define BLANKS " \t\r"
#define TTL_DEFAULT_S 30u
#define TTL_MAX_S 3600u
#define RENEW_MAX_NS (10 * WEFT__SECOND_NS) /* so that a lost entry is soon back, however long its TTL */

static const struct weft__source_kind *const kinds[] = {&weft__static_source, &weft__dns_source, &weft__etcd_source,
							&weft__consul_source, &weft__kubernetes_source};

bool weft__seed_is_plain(const char *seed)
{
	size_t len = 0;

	while (seed[len] > ' ' && seed[len] <= '~')
		len++;
	return len && len <= WEFT__SEED_MAX && !seed[len];
}

void weft__seeds_add(struct weft__seeds *seeds, const char *seed)
{
	for (unsigned int i = 0; i < seeds->count; i++)
		if (strcmp(seeds->texts[i], seed) == 0)
			return;
	if (seeds->count < WEFT_DISCOVERY_SEEDS_MAX && weft__seed_is_plain(seed))
		strcpy(seeds->texts[seeds->count++], seed);
}

unsigned int weft__source_number(const char *text, unsigned int max)
{
	unsigned long number = text[strspn(text, "0123456789")] ? 0 : strtoul(text, NULL, 10);

	return number <= max ? (unsigned int)number : 0;
}

void *weft__source_state(struct weft__seed_source *source, size_t size_bytes)
{
	if (!source->state && !(source->state = calloc(1, size_bytes)))
		weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	return source->state;
}

int weft__source_check_net(const struct weft__seed_source *source, const char *net)
{
	char address[WEFT__SEED_MAX + 16];

	snprintf(address, sizeof address, "%s:10.0.0.1:1", net ?: "udp");
	if (weft_address_check_peer(address) < 0)
		return weft_set_error(WEFT_EINVAL, "%s: net=%.40s: %s", source->kind->name, net ?: "udp",
				      weft_last_error());
	return 0;
}

unsigned int weft__source_ttl(const char *ttl)
{
	uint64_t ttl_ns = TTL_DEFAULT_S * WEFT__SECOND_NS;

	if (ttl && weft_parse_duration(ttl, WEFT__SECOND_NS, WEFT__SECOND_NS, TTL_MAX_S * WEFT__SECOND_NS, &ttl_ns) < 0)
		return 0;
	return (unsigned int)howmany(ttl_ns, WEFT__SECOND_NS);
}

int weft__source_check_ttl(const struct weft__seed_source *source, const char *ttl)
{
	if (weft__source_ttl(ttl))
		return 0;
	return weft_set_error(WEFT_EINVAL, "%s: ttl is 1 to %u seconds: %s", source->kind->name, TTL_MAX_S,
			      weft_last_error());
}

uint64_t weft__source_renewal_ns(unsigned int ttl_s)
{
	return MIN(ttl_s * WEFT__SECOND_NS / 3, RENEW_MAX_NS);
}

int weft__read_word(const char *path, char *out, size_t size_bytes)
{
	FILE *file = fopen(path, "re");
	char mark[3], extra;
	size_t len = 0;
	bool is_word;
	int c;

	if (!file)
		return weft_set_error(weft_error_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
	if (fread(mark, 1, sizeof mark, file) < sizeof mark || memcmp(mark, "\ufeff", sizeof mark) != 0)
		rewind(file);
	(void)!fscanf(file, " ");
	while ((c = getc(file)) > ' ' && c <= '~' && len + 1 < size_bytes)
		out[len++] = (char)c;
	out[len] = '\0';
	ungetc(c, file);
	is_word = len && fscanf(file, " %c", &extra) == EOF;
	fclose(file);
	if (is_word)
		return 0;
	return weft_set_error(WEFT_EINVAL, "%s must hold one word of ASCII, of at most %zu bytes", path,
			      size_bytes - 1);
}

uint64_t weft__file_stamp(const char *path)
{
	struct stat info;

	if (!path || stat(path, &info) < 0)
		return 0;
	return weft_hash_bytes(&info.st_ctim, sizeof info.st_ctim) + weft_hash_u64(info.st_ino) +
	       (uint64_t)info.st_size;
}

static int take_option(struct weft__seed_source *source, char *value)
{
	const struct weft__source_kind *kind = source->kind;
	const char *name = strsep(&value, "=");

	for (unsigned int i = 0; i < WEFT__SOURCE_OPTIONS_MAX && kind->options[i]; i++)
		if (strcmp(name, kind->options[i]) == 0) {
			source->options[i] = value;
			return *value ? 0 : weft_set_error(WEFT_EINVAL, "%s: %s= has no value", kind->name, name);
		}
	return weft_set_error(WEFT_EINVAL, "%s has no option \"%.40s\": write %s", kind->name, name, kind->usage);
}

static int take_word(struct weft__seed_source *source, char *word)
{
	if (!weft__seed_is_plain(word))
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not ASCII, or longer than %d", word, WEFT__SEED_MAX);
	if (source->kind->options[0] && strchr(word, '='))
		return take_option(source, word);
	if (source->target_count == WEFT_DISCOVERY_SEEDS_MAX)
		return weft_set_error(WEFT_EINVAL, "%s takes at most %d addresses", source->kind->name,
				      WEFT_DISCOVERY_SEEDS_MAX);
	source->targets[source->target_count++] = word;
	return 0;
}

static const struct weft__source_kind *kind_named(const char *word)
{
	for (size_t i = 0; i < sizeof kinds / sizeof(void *); i++)
		if (strcmp(word, kinds[i]->name) == 0)
			return kinds[i];
	return NULL;
}

/* The words up to a comma or a line break. Unless they begin with a kind, they continue the source before. */
static int take_part(struct weft__sources *sources, char *text, bool *is_after_comma)
{
	char *rest, *word = strtok_r(text, BLANKS, &rest);
	const struct weft__source_kind *kind = word ? kind_named(word) : NULL;

	if (!word)
		return 0;
	if (kind && sources->count == WEFT_DISCOVERY_SOURCES_MAX)
		return weft_set_error(WEFT_EINVAL, "there are at most %d sources", WEFT_DISCOVERY_SOURCES_MAX);
	/* After a comma only an address does, so that a misspelt kind is not taken for the name of a member. */
	if (!kind && (!sources->count || (*is_after_comma && !strchr(word, ':'))))
		return weft_set_error(
			WEFT_EINVAL, "a source begins with static, dns, etcd, consul or kubernetes, not with \"%.40s\"",
			word);
	*is_after_comma = false;
	if (kind) {
		sources->list[sources->count++].kind = kind;
		word = strtok_r(NULL, BLANKS, &rest);
	}
	for (; word; word = strtok_r(NULL, BLANKS, &rest))
		if (take_word(&sources->list[sources->count - 1], word) < 0)
			return -WEFT_EINVAL;
	return 0;
}

static int take_sources(struct weft__sources *sources)
{
	for (char *items = sources->words; items;) {
		bool is_after_comma = true;

		for (char *lines = strsep(&items, ","); lines;)
			if (take_part(sources, strsep(&lines, "\n"), &is_after_comma) < 0)
				return -WEFT_EINVAL;
	}
	for (const struct weft__seed_source *source = sources->list; source < sources->list + sources->count;
	     source++) {
		if (!source->target_count)
			return weft_set_error(WEFT_EINVAL, "%s names nothing: write %s", source->kind->name,
					      source->kind->usage);
		if (source->kind->check(source) < 0)
			return -WEFT_EINVAL;
	}
	return 0;
}

int weft__sources_parse(const char *text, struct weft__sources **out)
{
	struct weft__sources *sources = calloc(1, sizeof *sources + (text ? strlen(text) : 0) + 1);

	if (!sources)
		return weft_set_error(WEFT_ENOMEM, "no memory for the sources of discovery");
	if (text)
		memcpy(sources->words, text, strlen(text) + 1);
	if (take_sources(sources) < 0) {
		free(sources);
		return -WEFT_EINVAL;
	}
	*out = sources;
	return 0;
}

int weft_discovery_check(const char *sources)
{
	struct weft__sources *parsed = NULL;
	int rc = weft__sources_parse(sources, &parsed);

	free(parsed);
	return rc;
}
