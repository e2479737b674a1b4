/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a program that knows nothing of the model two i40e NICs.
 */
#include "nic_model.h"

#include <stdlib.h>

static __attribute__((constructor)) void use_i40e(void)
{
	setenv("WEFT_DPDK_HUGE_PAGES", "no", 1);
	setenv("WEFT_SECURITY", "none", 0);
	if (!nic_model_use("i40e"))
		abort();
}
