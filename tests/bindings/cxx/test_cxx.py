# SPDX-License-Identifier: Apache-2.0
"""weft/weft.hpp: its example, and the cases of cases.cpp under AddressSanitizer."""
import subprocess

from harness import BUILD, SOURCE


def compile_cxx(source, output, *flags):
    includes = [*SOURCE.glob("*/include"), SOURCE / "numa/base/include", SOURCE / "apps/bindings/cxx/include"]
    werror = ["-Werror"] * ("WEFT_WERROR:BOOL=ON" in (BUILD / "CMakeCache.txt").read_text())
    subprocess.run(["c++", "-std=c++17", "-Wall", "-Wextra", "-Wpedantic", "-Wshadow", *werror, *flags,
                    *(f"-I{path}" for path in includes), "-o", output, SOURCE / source, f"-L{BUILD}",
                    f"-Wl,-rpath,{BUILD}", "-lweft-cache", "-lweft-control", "-lweft"], check=True)
    return output


def test_the_example_without_exceptions(host, scratch):
    greeter = compile_cxx("apps/examples/greeter.cpp", scratch / "greeter", "-fno-exceptions")
    server = host.start(greeter)
    assert host.run(greeter, "C++").stdout == "hello, C++\n"
    assert host.run(BUILD / "apps/examples/simple_client").stdout == "hello, world\n"
    assert server.stop() == 0


def test_cases(host, scratch):
    host.start("weft", "cache", "serve")
    host.run(compile_cxx("tests/bindings/cxx/cases.cpp", scratch / "cases", "-fsanitize=address"))
