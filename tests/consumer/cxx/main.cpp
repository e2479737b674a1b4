/* SPDX-License-Identifier: Apache-2.0 */
#include "every_function.h"

int main()
{
	call_base();
	call_support();
	call_topology();
	call_memory();
	call_rings_and_statistics();
	call_workers();
	call_metrics();
	call_drivers();
	call_nets();
	call_fabric();
	call_trace();
	call_overlay();
	call_mesh();
	call_topics();
	call_replay();
	call_cache();
	call_job();
	return 0;
}
