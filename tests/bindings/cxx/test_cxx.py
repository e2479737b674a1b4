# SPDX-License-Identifier: Apache-2.0
"""weft/weft.hpp: its example, and the cases of cases.cpp under AddressSanitizer."""
from harness import BUILD, compile_cxx


def test_the_example_without_exceptions(host, scratch):
    greeter = compile_cxx("apps/examples/greeter.cpp", scratch / "greeter", "-fno-exceptions")
    server = host.start(greeter)
    assert host.run(greeter, "C++").stdout == "hello, C++\n"
    assert host.run(BUILD / "apps/examples/simple_client").stdout == "hello, world\n"
    assert server.stop() == 0


def test_cases(host, scratch):
    host.start("weft", "cache", "serve")
    host.run(compile_cxx("tests/bindings/cxx/cases.cpp", scratch / "cases", "-fsanitize=address"))
