# SPDX-License-Identifier: Apache-2.0
target_sources(weft_numa PRIVATE arm.c describe.c fds.c fork.c idle.c linger.c mailbox.c nest.c os.c owner.c owner_check.c sampler.c
                                 timer_wheel.c timers.c work_queue.c worker.c)

# An archive, because several libraries and weftd need these threads, and none exports them.
add_library(weft_progress STATIC job_pool.c progress.c resolver.c)
target_include_directories(weft_progress PRIVATE "$<TARGET_PROPERTY:weft_numa,INTERFACE_INCLUDE_DIRECTORIES>"
                           "$<TARGET_PROPERTY:weft_base,INTERFACE_INCLUDE_DIRECTORIES>")
target_link_libraries(weft_numa PUBLIC weft_progress)
