# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE accept.c attach.c bell.c connect.c control.c debtors.c device.c flush.c foreign.c half.c handover.c hot.c ledger.c loans.c mappings.c path.c pause.c process_lock.c rendezvous.c rx.c shares.c tx.c unshare.c watch.c who.c wire.c work.c)
