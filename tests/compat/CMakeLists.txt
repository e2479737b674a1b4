# SPDX-License-Identifier: Apache-2.0
# The promises of docs/reference/compatibility.md.
foreach(file test_abi.py test_build.py test_build_types.py test_data_dir.py test_released.py test_service_files.py
        test_stored_files.py)
  weft_pytest(${file})
endforeach()
