# SPDX-License-Identifier: Apache-2.0
"""The seed of randomised tests. tests/run --full sets a new one for each run."""
import os

SEED = int(os.environ.get("WEFT_TEST_SEED") or "1", 0)
