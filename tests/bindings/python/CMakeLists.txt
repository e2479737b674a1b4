# SPDX-License-Identifier: Apache-2.0
if(TARGET weft_python)
  weft_pytest(test_python.py)
  weft_pytest(test_languages.py)
  weft_pytest(test_arrays.py)
  weft_pytest(test_requests.py)
endif()
