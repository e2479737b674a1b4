# SPDX-License-Identifier: Apache-2.0
weft_unit_test(founding_ut core_services LABELS sequential)
weft_unit_test(roles_ut core_services LABELS sequential)
