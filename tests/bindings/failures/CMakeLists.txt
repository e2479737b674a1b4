# SPDX-License-Identifier: Apache-2.0
if(TARGET weft_python)
  weft_pytest(test_failures.py)
endif()
