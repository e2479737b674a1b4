# SPDX-License-Identifier: Apache-2.0
weft_unit_test(value_ut core_services LABELS sequential)
weft_unit_test(value_schema_ut core_services LABELS sequential)
