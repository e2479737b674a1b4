# SPDX-License-Identifier: Apache-2.0
weft_unit_test(timer_wheel_ut numa LABELS sequential)
weft_unit_test(mailbox_ut numa)
weft_unit_test(worker_ut numa SOURCES worker_fixture.c)
weft_unit_test(work_queue_ut numa)
weft_unit_test(idle_ut numa)
weft_unit_test(linger_ut numa LABELS sequential)
weft_unit_test(run_ut numa SOURCES worker_fixture.c)
weft_unit_test(owner_ut numa SOURCES worker_fixture.c)
# The linker replaces names, which it cannot do inside what was optimised at link time already.
target_link_options(mailbox_ut PRIVATE LINKER:--wrap=write)
set_source_files_properties(mailbox_ut.c PROPERTIES COMPILE_OPTIONS -fno-lto)
target_include_directories(mailbox_ut PRIVATE "${PROJECT_SOURCE_DIR}/numa")
target_include_directories(linger_ut PRIVATE "${PROJECT_SOURCE_DIR}/numa")
