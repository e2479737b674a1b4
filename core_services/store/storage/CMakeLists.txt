# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE append_log.c batch.c compaction.c directory.c file.c format.c identity.c pace.c scan.c
               segment.c snapshot_read.c snapshot_write.c storage.c wal.c wal_start.c writer.c
               fetch.c inspect.c mark.c read_ahead.c recover.c summary.c verify.c backup_file.c backup_restore.c)

# From liburing 2.1.
set(CMAKE_REQUIRED_DEFINITIONS -D_GNU_SOURCE)
set(CMAKE_REQUIRED_LIBRARIES PkgConfig::CONTROL)
check_symbol_exists(io_uring_register_iowq_aff liburing.h WEFT_HAVE_IOWQ_AFF)
if(NOT WEFT_HAVE_IOWQ_AFF)
  message(STATUS "weft: io_uring's threads may run on the workers' cores. To prevent it, install: liburing-dev (>= 2.1)")
  target_compile_definitions(weft_core_services PRIVATE WEFT_LACKS_IOWQ_AFF)
endif()
