# SPDX-License-Identifier: Apache-2.0
"""A second user, and the words that run `weft` as that user."""
USER = 65534
NOBODY = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--inh-caps=+dac_override",
          "--ambient-caps=+dac_override", "env", "WEFT_ALLOWED_UIDS=0", "weft")
