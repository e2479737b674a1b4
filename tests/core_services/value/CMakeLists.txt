# SPDX-License-Identifier: Apache-2.0
weft_unit_test(value_ut core_services LABELS sequential)
weft_unit_test(value_yaml_ut core_services LABELS sequential)
weft_unit_test(value_schema_ut core_services LABELS sequential)
weft_unit_test(value_import_ut core_services LABELS sequential)
target_link_libraries(value_import_ut PRIVATE weft_test_cluster)
target_link_options(value_import_ut PRIVATE "LINKER:--wrap=weft_config_commit")
