# SPDX-License-Identifier: Apache-2.0
target_sources(weft_numa PRIVATE cgroup.c cpuset.c devices.c files.c fill.c here.c limits.c location.c place.c plan.c reasons.c
                                 topology.c)

# An archive, because libraries, modules and commands all follow the host's plan, and none exports it.
add_library(weft_host STATIC claims.c data_cores.c nic.c nic_route.c)
target_include_directories(weft_host PRIVATE "$<TARGET_PROPERTY:weft_numa,INTERFACE_INCLUDE_DIRECTORIES>"
                           "$<TARGET_PROPERTY:weft_base,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_numa PUBLIC weft_host)
