/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For tests that are tables of texts and of what is said about them.
 */
#ifndef SAID_H
#define SAID_H

#include <CUnit/Basic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/value.h>

/* Whether a call has failed with these words; for NULL, whether it has not failed. */
static inline bool said(int rc, const char *words)
{
	bool right = words ? rc < 0 && strstr(weft_last_error(), words) : rc == 0;

	if (!right)
		printf("\nwanted: %s\n   got: %s\n", words ? words : "success", rc ? weft_last_error() : "success");
	return right;
}

static inline bool same_text(const char *got, const char *wanted)
{
	if (strcmp(got, wanted) != 0)
		printf("\nwanted: %s\n   got: %s\n", wanted, got);
	return strcmp(got, wanted) == 0;
}

static inline struct weft_value *parsed(const char *text)
{
	struct weft_value *value = NULL;

	CU_ASSERT_FATAL(said(weft_value_from_yaml(text, strlen(text), "text", NULL, &value), NULL));
	return value;
}

#endif
