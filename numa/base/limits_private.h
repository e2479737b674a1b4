/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resource limits in error messages.
 */
#ifndef LIMITS_PRIVATE_H
#define LIMITS_PRIVATE_H

#include <stddef.h>

/* Appends to text the resource limits or the seccomp filter that can be the cause of this error (a positive WEFT_E... code). */
void weft__limits_explain(int code, char *text, size_t size);

#endif
