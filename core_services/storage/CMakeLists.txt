# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE batch.c compaction.c directory.c file.c format.c identity.c jobs.c pace.c scan.c
               segment.c snapshot_read.c snapshot_write.c storage.c wal.c wal_start.c writer.c
               fetch.c inspect.c mark.c read_ahead.c recover.c summary.c verify.c backup_file.c backup_restore.c)
