# SPDX-License-Identifier: Apache-2.0
weft_unit_test(config_transaction_ut core_services LABELS sequential)
target_link_libraries(config_transaction_ut PRIVATE weft_test_state)
