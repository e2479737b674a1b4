# SPDX-License-Identifier: Apache-2.0
weft_unit_test(guard_ut core_services LABELS sequential)
