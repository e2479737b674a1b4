/* SPDX-License-Identifier: Apache-2.0 */
/* Memory for secrets, which core dumps leave out. */
#ifndef WEFT_INTERNAL_SECURE_MEMORY_H
#define WEFT_INTERNAL_SECURE_MEMORY_H

#include <stdbool.h>
#include <stddef.h>

/* Zeroed and aligned to 64; NULL, with the error message set, if there is none. Freeing wipes it. Thread: any. */
void *weft__secret_alloc(size_t bytes);
void weft__secret_free(void *secret);

/* Takes over OpenSSL's allocations. False: OpenSSL has allocated already, and no longer allows that. Call once. */
bool weft__secret_hook_openssl(void);

/*
 * Put these around calls that give OpenSSL a secret. Between them this thread's OpenSSL allocations are secret memory;
 * `end` wipes what the calls left on the stack and in vector registers, and returns `result`. They nest.
 */
void weft__secret_begin(void);
int weft__secret_end(int result);

#endif
