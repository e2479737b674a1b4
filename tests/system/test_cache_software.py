# SPDX-License-Identifier: Apache-2.0
"""Real software from the cache, as an unprivileged user on another host and under Slurm: Java, TypeScript and numpy."""
import shutil
from pathlib import Path

import pytest

import slurm
from cache_helpers import PATIENT, cache, unprivileged_weft
from harness import BUILD

pytestmark = pytest.mark.full
JAVA = 'class Hello { public static void main(String[] a) { System.out.println(6 * 7 + " " + ' \
       'System.getProperty("java.home")); } }'
TYPESCRIPT = 'const ts = require(process.argv[1] + "/typescript"); ' \
             'eval(ts.transpile("const n: number = 6 * 7; console.log(n, require.resolve(process.argv[1] + ' \
             '\'/typescript\'))"))'
NUMPY = "import numpy; print(int(numpy.linalg.det(numpy.diag([6., 7.])) + 0.5), numpy.__file__)"


def installed(path, advice):
    if not path or not Path(path).exists():
        pytest.skip(advice)
    return Path(path).resolve()


def java(directory):
    """Debian links its settings to /etc, and its sources to a package that may be missing."""
    home = installed(shutil.which("javac"), "needs a JDK").parent.parent
    (directory / "Hello.java").write_text(JAVA)
    return home, ("{}/bin/java", "-Xshare:auto", "-XX:TieredStopAtLevel=1", directory / "Hello.java")


def typescript(directory):
    tree = directory / "node"
    tree.mkdir()
    shutil.copy(installed(shutil.which("node"), "needs Node.js"), tree / "node")
    shutil.copytree(installed("/usr/share/nodejs/typescript", "needs node-typescript"), tree / "typescript")
    return tree, ("{}/node", "-e", TYPESCRIPT, "{}")


def numpy(_):
    return installed(BUILD / "conda/numpy", "run tests/system/install-conda"), ("{}/bin/python", "-Ic", NUMPY)


def assert_ran_from_cache(line):
    answer, path = line.split()
    assert answer == "42" and "/weft-cache-run-" in path


@pytest.mark.parametrize("software", [java, typescript, numpy])
def test_it_runs_unprivileged_on_another_host(cluster, scratch, software):
    origin, other = cluster.up(2, *PATIENT, "--allowed-uids", "65534", voters=1)
    weft = unprivileged_weft(scratch)
    tree, command = software(scratch)
    cache(origin, "put", tree, "--name", "software", "--shared", "--follow-links")
    assert_ran_from_cache(other.run(*weft, "cache", "run", "software", "--", *command).stdout)
    assert not list((scratch / "tmp").glob("weft-cache-run-*"))


@pytest.mark.parametrize("software", [java, typescript, numpy])
def test_it_is_staged_under_slurm(software):
    with slurm.cluster(2) as cluster:
        tree, command = software(cluster.directory)
        script = '#!/bin/bash -e\nid=$(weft cache stage --follow-links "$1" 2>stage.log)\n' \
                 'srun weft cache run "$id" -- "${@:2}"\n'
        lines = cluster.sbatch(script, *slurm.TWO_BY_TWO, arguments=[tree, *command]).splitlines()
        assert len(lines) == 4, lines
        for line in lines:
            assert_ran_from_cache(line)
        cluster.assert_clean()
