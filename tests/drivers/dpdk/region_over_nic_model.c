/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the tests of regions run over the model of the NIC family in WEFT_TEST_NIC.
 */
#include "nic_model.h"

#include <stdlib.h>

__attribute__((constructor)) static void use_model(void)
{
	if (!nic_model_use(getenv("WEFT_TEST_NIC")))
		abort();
	setenv("REGION_NEAR", "dpdk:10.9.0.1:7000", 1);
	setenv("REGION_FAR", "dpdk:10.9.0.2:7000", 1);
	setenv("WEFT_SECURITY", "none", 1);
	/* The tests count copies. A slow CPU needs more filler frames, and their limit would have packets copied. */
	setenv("WEFT_DPDK_FILLER_PERCENT", "100", 1);
}
