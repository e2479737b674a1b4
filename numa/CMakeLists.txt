# SPDX-License-Identifier: Apache-2.0
add_subdirectory(base)

pkg_check_modules(HWLOC REQUIRED IMPORTED_TARGET GLOBAL hwloc>=2.4)
find_library(NUMA_LIBRARY numa REQUIRED)

weft_layer(weft_numa USES weft_base
           HEADERS arena.h cpuset.h histogram.h metrics.h problem.h os.h plan.h pool.h remap.h ring.h segment.h topology.h worker.h)
target_link_libraries(weft_numa PRIVATE PkgConfig::HWLOC ${NUMA_LIBRARY} Threads::Threads)
add_subdirectory(topo)
add_subdirectory(mem)
add_subdirectory(ring)
add_subdirectory(worker)
add_subdirectory(stats)
