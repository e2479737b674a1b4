# SPDX-License-Identifier: Apache-2.0
weft_pytest(test_cxx.py)
