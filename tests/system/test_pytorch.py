# SPDX-License-Identifier: Apache-2.0
"""The torch.distributed backend as pip installs it, against Gloo. The ctest fixture install_pytorch gets PyTorch."""
import os
import re
import subprocess
import sys

import pytest

from harness import BUILD, SOURCE
from slurm import documented_script, slurm_fixture, two_nodes_fixture  # noqa: F401

BIN = BUILD / "conda/pytorch/bin"
RANK = SOURCE / "tests/system/programs/torch_rank.py"
# PyTorch allows monitored_barrier only on Gloo, and the other test expects the words of Gloo's timeout message.
ONLY_ON_GLOO = {"test_monitored_barrier_gloo", "test_monitored_barrier_gloo_rank_0_timeout",
                "test_monitored_barrier_gloo_subgroup", "test_barrier_timeout_full_group"}
pytestmark = [pytest.mark.full, pytest.mark.skipif(not BIN.exists(), reason="run ctest -R install_pytorch first")]


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    target = tmp_path_factory.mktemp("packages")
    subprocess.run([sys.executable, "-m", "pip", "install", "--no-build-isolation", "--no-index", "--no-deps",
                    f"--config-settings=build-dir={BUILD}", "--target", target, SOURCE], check=True)
    return {"PYTHONPATH": str(target), "PATH": f"{BIN}:{os.environ['PATH']}", "OMP_NUM_THREADS": "1",
            "GLOO_SOCKET_IFNAME": "eth0", "PYTHONWARNINGS": "ignore::FutureWarning", "PYTHONDONTWRITEBYTECODE": "",
            "TORCH_EXTENSIONS_DIR": str(BUILD / "conda/pytorch/extensions")}


@pytest.fixture
def hosts(network):
    """Two hosts that can resolve each other's names, as torchrun requires."""
    pair = [network.host(), network.host()]
    names = "".join(f"{host.address} {host.name}\n::ffff:{host.address} {host.name}\n" for host in pair)
    (network.directory / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
    for host in pair:
        host.run("mount", "--bind", "hosts", "/etc/hosts")
    return pair


def passed(processes):
    """The exit status of each, and how many of its ranks passed."""
    return [(process.popen.wait(600), process.stdout.count("passed")) for process in processes]


def start_ranks(layout, env, *scenarios):
    env = {**env, "MASTER_ADDR": "h1", "MASTER_PORT": "29500", "WORLD_SIZE": str(len(layout))}
    return [host.start("python", RANK, *scenarios, env={**env, "RANK": str(rank)}) for rank, host in enumerate(layout)]


def test_results_are_gloos_with_ranks_interleaved_on_two_hosts(hosts, env):
    scenarios = "reductions", "rounding", "collectives", "messages", "subgroups", "refusals", "timeouts"
    assert passed(start_ranks([*hosts, hosts[0]], env, *scenarios)) == [(0, 1)] * 3


def test_the_compiler_the_profiler_and_subclasses_need_no_cxx_compiler(hosts, env):
    ranks = start_ranks(hosts, {**env, "CXX": "false"}, "compiled", "subclasses", "profiled", "changed_timeout")
    assert passed(ranks) == [(0, 1)] * 2


def test_a_backend_for_each_device(hosts, env):
    ranks = start_ranks(hosts, {**env, "BACKEND": "cpu:weft,cuda:gloo"}, "dispatched", "collectives", "messages",
                        "callbacks", "compiled", "subclasses", "profiled", "changed_timeout", "training", "subgroups",
                        "restart_after_exception", "inflight_collective")
    assert passed(ranks) == [(0, 1)] * 2


@pytest.mark.parametrize("compiler, reason", [("no-compiler", "no-compiler"),
                                              ("c++ -DPYBIND11_INTERNALS_VERSION=99", "installed pybind11")])
def test_a_backend_for_each_device_falls_back_without_its_extension(hosts, env, tmp_path, compiler, reason):
    env = {**env, "BACKEND": "cpu:weft,cuda:gloo", "CXX": compiler, "TORCH_EXTENSIONS_DIR": str(tmp_path)}
    ranks = start_ranks(hosts, env, "messages")
    assert passed(ranks) == [(0, 1)] * 2
    assert "takes only CPU tensors" in ranks[0].stderr and reason in ranks[0].stderr


def test_64_groups_take_no_descriptors_and_little_memory(hosts, env):
    ranks = start_ranks([*hosts, hosts[0]], env, "many_groups")
    assert passed(ranks) == [(0, 1)] * 3
    assert not any("may lack" in rank.stderr for rank in ranks)


def test_a_rank_needs_one_udp_port(hosts, env):
    env = {**env, "MASTER_ADDR": "h1", "MASTER_PORT": "29500", "WORLD_SIZE": "2"}
    ranks = [host.start("python", RANK, "fixed_port",
                        env={**env, "RANK": str(rank), "WEFT_LISTEN": f"udp:{host.address}:7100"})
             for rank, host in enumerate(hosts)]
    assert passed(ranks) == [(0, 1)] * 2


FAILING_CHILD = """
import multiprocessing, sys, torch, torch.distributed as dist
def main(rank):
    dist.init_process_group("weft", f"file://{sys.argv[1]}", world_size=2, rank=rank)
    if rank == 0:
        dist.recv(torch.ones(1), 1)
    dist.all_reduce(torch.ones(1), async_op=True)
    raise KeyError("a mistake in the program")
ranks = [multiprocessing.get_context("fork").Process(target=main, args=(rank,)) for rank in range(2)]
for process in ranks:
    process.start()
print([process.join() or process.exitcode for process in ranks])
"""


def test_a_child_of_multiprocessing_that_fails_prints_its_traceback(host, env):
    done = host.run("python", "-c", FAILING_CHILD, host.directory / "store", env=env)
    assert done.stdout == "[1, 1]\n" and "a mistake in the program" in done.stderr and "rank 1 on " in done.stderr


HEALTHY_CHILD = """
import multiprocessing, sys, time, torch, torch.distributed as dist
def main(rank):
    dist.init_process_group("weft", f"file://{sys.argv[1]}", world_size=2, rank=rank)
    group, first, second = dist.new_group(), torch.ones(1), torch.ones(1)
    if rank == 0:
        for tensor, its_group, delay in (first, group, 1), (second, None, 6):
            time.sleep(delay)
            dist.all_reduce(tensor, group=its_group)
            assert tensor == 2
        return
    try:
        dist.all_reduce(first, group=group, async_op=True)
        next(iter(()))
    except StopIteration:
        dist.destroy_process_group(group)
    assert first == 2
    dist.all_reduce(second, async_op=True)
if __name__ == "__main__":
    ranks = [multiprocessing.get_context(method).Process(target=main, args=(rank,))
             for rank, method in enumerate(("fork", "spawn"))]
    for process in ranks:
        process.start()
    print([process.join() or process.exitcode for process in ranks])
"""


def test_a_rank_that_does_not_fail_waits_for_its_pending_collectives(host, env):
    (script := host.directory / "healthy.py").write_text(HEALTHY_CHILD)
    done = host.run("python", script, host.directory / "store", env=env)
    assert done.stdout == "[0, 0]\n", done.stderr


LATE_USE_IN_CHILD = """
import atexit, multiprocessing, sys, threading, torch, torch.distributed as dist
def use(name):
    threading.current_thread() is threading.main_thread() or threading.main_thread().join()
    dist.barrier()
    print(name, flush=True)
def main():
    atexit.register(use, "exit handler")
    dist.init_process_group("weft", store=dist.HashStore(), world_size=1, rank=0)
    threading.Thread(target=use, args=("thread",)).start()
if __name__ == "__main__":
    multiprocessing.get_context(sys.argv[1]).Process(target=main).start()
"""


@pytest.mark.parametrize("method, output", [("spawn", "thread\nexit handler\n"), ("fork", "thread\n")])
def test_a_child_of_multiprocessing_keeps_its_groups_after_its_target_returns(host, env, method, output):
    (script := host.directory / "late.py").write_text(LATE_USE_IN_CHILD)
    done = host.run("python", script, method, env=env)
    assert done.stdout == output, done.stderr


def test_destroying_a_group_during_an_exception_logs_it_and_then_waits(hosts, env):
    ranks = start_ranks(hosts, env, "destroy_during_exception")
    assert passed(ranks) == [(0, 1)] * 2 and "KeyError: 'a mistake in the program'" in ranks[1].stderr


def test_destroying_a_group_during_an_exception_aborts_a_collective_that_no_rank_joins(hosts, env):
    ranks = start_ranks(hosts, env, "restart_after_exception")
    assert passed(ranks) == [(0, 1)] * 2


def test_a_healthy_rank_waits_for_a_late_one_in_a_handler_and_at_sys_exit(hosts, env):
    ranks = start_ranks(hosts, env, "unchanged_system_exit", "destroy_within_older_exception",
                        "healthy_exit_with_pending_collective")
    assert passed(ranks) == [(0, 1), (0, 0)]


@pytest.mark.parametrize("scenario", ["autocast", "tied_weights", "message_memory", "signal_handler",
                                      "frequent_signals", "destroy_in_callback", "interrupted_collectives",
                                      "interrupted_receive", "unmatched_collectives_at_exit", "callback_before_wait",
                                      "destroy_during_new_group", "inflight_collective", "reused_options"])
def test_a_scenario_passes_on_two_hosts(hosts, env, scenario):
    ranks = start_ranks(hosts, env, scenario)
    assert passed(ranks) == [(0, 1)] * 2, [rank.stderr for rank in ranks]


EARLY_EXIT_HANDLER = """
import atexit, torch, torch.distributed as dist
@atexit.register
def finish():
    dist.all_reduce_coalesced([tensor := torch.ones(1)])
    print(tensor.item())
dist.init_process_group("weft", store=dist.HashStore(), world_size=1, rank=0)
"""


def test_an_exit_handler_that_is_older_than_the_group_can_use_it(host, env):
    done = host.run("python", "-c", EARLY_EXIT_HANDLER, env=env)
    assert done.stdout == "1.0\n", done.stderr


EXIT_STATUS = """
import atexit, sys, types
sys.modules["weft_torch"] = package = types.ModuleType("weft_torch")
package.__path__ = [sys.argv[1]]
sys.modules["weft_torch._hooks"] = types.SimpleNamespace(uncompiled_methods=lambda x: x)
from weft_torch._failure import failing_exit, watch_exit_status
atexit.register(lambda: print(failing_exit() is not None))
def main(status=None):
    watch_exit_status()
    return status
"""


@pytest.mark.parametrize("python", [sys.executable, BIN / "python"], ids=["system", "conda"])
@pytest.mark.parametrize("ending, status", [("main(); sys.exit(3)", 3), ("main(); sys.exit('')", 1),
                                            ("raise SystemExit(main(3))", 3), ("main(); sys.exit()", 0),
                                            ("sys.exit(main(3))", 3), ("sys.exit(main(0))", 0),
                                            ("from sys import exit; main(); exit(3)", 3),
                                            ("main()\ntry: sys.exit(3)\nexcept SystemExit as error: error.code", 0)])
def test_exit_handlers_learn_whether_the_process_fails(python, ending, status):
    """It runs without PyTorch, which the system's Python lacks."""
    done = subprocess.run([python, "-c", EXIT_STATUS + ending, SOURCE / "apps/bindings/python/weft_torch"],
                          env={**os.environ, "PYTHONPATH": str(BUILD / "apps/bindings/python")},
                          capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout) == (status, f"{status != 0}\n"), done.stderr


UNSAFE_CACHE = """
import os, pathlib, weft_torch._extension as extension
def error():
    extension.load.cache_clear()
    return str(extension.load())
cache = pathlib.Path(os.environ["TORCH_EXTENSIONS_DIR"])
assert "does not compile" in error()
lock, = cache.iterdir()
library, other = lock.with_suffix(".so"), cache / "other"
other.write_text("kept")
lock.unlink()
lock.symlink_to(other)
assert "symbolic links" in error() and other.read_text() == "kept"
library.symlink_to(other)
assert "symbolic links" in error()
other.replace(library)
library.chmod(0o664)
assert "only this user" in error()
library.chmod(0o644)
assert "too short" in error()
if os.getuid() == 0 and "4294967295" in pathlib.Path("/proc/self/uid_map").read_text():
    os.chown(library, 1, 1)
    assert "only this user" in error()
"""


def test_an_extension_that_another_user_could_have_written_is_not_loaded(host, env):
    host.run("python", "-c", UNSAFE_CACHE,
             env={**env, "CXX": "false", "TORCH_EXTENSIONS_DIR": str(host.directory / "extensions")})


def test_pytorchs_own_tests_pass_where_they_do_on_gloo(host, env):
    def outcomes(*arguments):
        suite = host.start("python", RANK.with_name("torch_suite.py"), *arguments,
                           env={**env, "GLOO_SOCKET_IFNAME": "lo"})
        assert suite.popen.wait(1200) == 0
        return dict(re.findall(r"^result (\S+) (\S+)$", suite.stdout, re.MULTILINE))

    weft = outcomes("weft")
    others = [name for name, outcome in weft.items() if outcome == "failed"]
    gloo = outcomes("gloo", f"^({'|'.join(others)})$")
    assert list(weft.values()).count("passed") >= 86
    assert {name for name in others if gloo[name] == "passed"} == ONLY_ON_GLOO


def test_torchrun_on_one_host(hosts, env):
    launcher = hosts[0].start("torchrun", "--standalone", "--nproc-per-node=2", RANK, "collectives", "messages",
                              "callbacks", "restart", env=env)
    assert passed([launcher]) == [(0, 2)]


def test_a_model_trains_as_on_gloo_under_torchrun_on_two_hosts(hosts, env):
    launchers = [host.start("torchrun", "--nnodes=2", f"--node-rank={number}", "--master-addr=h1",
                            f"--nproc-per-node={number + 1}", RANK, "training", "sharding", env=env)
                 for number, host in enumerate(hosts)]
    assert passed(launchers) == [(0, 1), (0, 2)]


@pytest.mark.parametrize("scenario, status", [("death", -9), ("exception", 1),
                                              ("exception_with_pending_collective", 1), ("exception_before_destroy", 1),
                                              ("exception_before_destroy_at_exit", 1),
                                              ("exit_with_pending_collective", 4), ("exit_before_destroy", 4),
                                              ("exit_with_empty_message", 1)])
def test_a_rank_that_fails_raises_an_error_on_the_other(hosts, env, scenario, status):
    ranks = start_ranks(hosts, env, scenario)
    assert passed(ranks) == [(0, 1), (status, 0)]
    assert "may lack this rank's last data" in ranks[0].stderr


@pytest.mark.parametrize("layout", [(0, 0, 0), (0, 1, 0)])
def test_a_rank_exits_without_waiting_for_the_others(hosts, env, layout):
    ranks = start_ranks([hosts[number] for number in layout], env, "short_lived_groups", "early_exit")
    assert passed(ranks) == [(0, 1), (3, 0), (0, 1)]


def test_the_guides_program_runs_under_slurm(slurm, env):
    program, = re.findall(r"```python\n(.*?)```", (SOURCE / "docs/guide/pytorch.md").read_text(), re.DOTALL)
    (slurm.directory / "train.py").write_text(program)
    output = slurm.sbatch(documented_script("train", "pytorch.md"), "--ntasks-per-node=1", env=env)
    assert sorted(re.findall(r"rank (\d): weight 3.00", output)) == ["0", "1"], output
    slurm.assert_clean()
