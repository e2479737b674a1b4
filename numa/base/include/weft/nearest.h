/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spelling suggestions for error messages about unknown words.
 */
#ifndef WEFT_NEAREST_H
#define WEFT_NEAREST_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/*
 * Returns the one of count words that is nearest to word, the first if there is a tie, or NULL if none is near. A word
 * is near if it differs by at most one edit for each three letters of word, or by one edit if word is shorter. An edit
 * inserts, deletes or replaces a letter, or swaps two adjacent letters. Words of 32 bytes or more are near to none.
 * Borrows its arguments, and the result points into words. Thread: any.
 */
WEFT_API const char *weft_nearest(const char *word, const char *const *words, unsigned int count);

WEFT_END_DECLS

#endif
