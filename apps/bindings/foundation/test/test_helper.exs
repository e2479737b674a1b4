# SPDX-License-Identifier: Apache-2.0
Application.put_env(:foundation, :test_mode, true)
# Tests tagged :cluster need a weftd, and are run with `--only cluster`.
ExUnit.start(capture_log: true, assert_receive_timeout: 30_000, exclude: [:cluster])
