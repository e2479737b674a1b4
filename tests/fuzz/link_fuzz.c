/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiving side of links: frames of every kind, in any order, with any lane, sequence, data or loan, between whatever
 * the application may do meanwhile: send, request, post, keep, answer late, close. The input says what happens, step by
 * step. Nothing may be read that was not handed up, each operation ends once, and in the end everything is home.
 */
#include "link_fuzz.h"
#include "fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	fuzz_run((struct fuzz_input){data, data + len_bytes}, NULL);
	return 0;
}
