/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scalars as the core schema of YAML 1.2 spells them, whatever the locale. libyaml knows only their text.
 */
#ifndef WEFT_VALUE_SCALAR_H
#define WEFT_VALUE_SCALAR_H

#include "value/flaw.h"

#define SCALAR_TEXT_BYTES 48

/* What text is if it stands without quotes or tag; WEFT_VALUE_NONE for null. */
enum weft_value_type weft__scalar_type(const char *text);
/* Text as a value of that type, which keeps it; base64 is decoded over it. */
bool weft__scalar_parse(char *text, enum weft_value_type type, struct weft_value *out, struct flaw *flaw);
/* A number or a boolean so that it is read back exactly; of other values something for a sentence. May use text. */
const char *weft__scalar_format(const struct weft_value *value, char text[SCALAR_TEXT_BYTES]);

/* RFC 4648. Gives, for free; NULL without memory. */
char *weft__base64_encode(const uint8_t *bytes, size_t len_bytes);
/* In place, skipping white space. Whether it was base64. */
bool weft__base64_decode(char *text, size_t *len_bytes);

#endif
