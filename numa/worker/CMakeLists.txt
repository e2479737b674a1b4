# SPDX-License-Identifier: Apache-2.0
target_sources(weft_numa PRIVATE arm.c describe.c fds.c fork.c idle.c linger.c mailbox.c nest.c os.c owner.c owner_check.c sampler.c
                                 timer_wheel.c timers.c work_queue.c worker.c)
