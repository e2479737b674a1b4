# SPDX-License-Identifier: Apache-2.0
"""The format of results, and the pages that are generated from them."""
