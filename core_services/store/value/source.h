/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The text of a YAML or JSON document before libyaml parses it, and the typing mistakes that such texts often have.
 */
#ifndef WEFT_VALUE_SOURCE_H
#define WEFT_VALUE_SOURCE_H

#include <stdbool.h>
#include <stddef.h>

struct source {
	char *text; /* UTF-8 with the document's lines, each ending in '\n', and a NUL after it; for free(3) */
	size_t len_bytes;
	size_t comment_bytes; /* how much comes before a comment in JSON; SIZE_MAX if there is none */
};

/* Rewrites a document so that libyaml, which implements YAML 1.1, reads it as YAML 1.2 and JSON require. False: no memory. */
bool weft__source_prepare(const char *text, size_t len_bytes, struct source *out);
/* Undoes the rewriting in a parsed scalar, in place. */
void weft__source_restore(char *scalar, bool double_quoted);

/* The name of a character that looks like a space or like nothing, and stands where the syntax needs a space; or NULL. */
const char *weft__source_false_space(const char *text, size_t len_bytes);
/* Whether a plain scalar reads as two JSON values with no comma between them. */
bool weft__source_is_two_values(const char *text);
/* Whether the document begins like a JSON object. */
bool weft__source_is_json(const struct source *source);
/* Whether a comment of C or JavaScript seems to begin at text[at], rather than the middle of a URL or a glob. */
bool weft__source_is_comment(const char *text, size_t at);

#endif
