# SPDX-License-Identifier: Apache-2.0
"""Emulated servers under systemd. Each has two NUMA nodes, a slow management port, and an igb NIC on node 1."""
import collections
import contextlib
import os
import shlex
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path

from harness import BUILD, SOURCE, compile_c

HERE = Path(__file__).parent
SECONDS = 900  # for one command on an emulated CPU
SLOWDOWN = 5  # of the guests' clocks, so that on a busy machine they have time for more than timer interrupts
TIMEOUTS = ("WEFT_PEER_TIMEOUT=40s WEFT_CONNECT_TIMEOUT=40s WEFT_ELECTION_TIMEOUT=5s WEFT_PROBE_INTERVAL=2s "
            "WEFT_REQUEST_TIMEOUT=30s WEFT_GRACE=120s WEFT_DPDK_LINK_TIMEOUT=120s")


class Switch:
    """A learning Ethernet switch, which counts the bytes of RoCE and of other frames."""

    def __init__(self) -> None:
        self.ports: list[socket.socket] = []
        self.port_of: dict[bytes, socket.socket] = {}
        self.counts: collections.Counter[str] = collections.Counter()
        self.drops_roce = False
        self.lock = threading.Lock()

    def plug(self) -> socket.socket:
        port, cable = socket.socketpair()
        self.ports.append(port)
        threading.Thread(target=self._forward, args=(port,), daemon=True).start()
        return cable

    def _forward(self, port: socket.socket) -> None:
        with contextlib.suppress(OSError), port.makefile("rb") as stream:
            while length := stream.read(4):
                frame = stream.read(int.from_bytes(length, "big"))
                is_roce = frame[12:14] == b"\x08\x00" and frame[36:38] == (4791).to_bytes(2, "big")
                self.port_of[frame[6:12]] = port
                for other in [self.port_of[frame[:6]]] if frame[:6] in self.port_of else self.ports:
                    if other is not port and not (is_roce and self.drops_roce):
                        with self.lock:
                            self.counts["roce" if is_roce else "other"] += len(frame)
                            other.sendall(length + frame)


def output_of(*command: object) -> str:
    return subprocess.run(list(map(str, command)), check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def prepare(directory: Path) -> None:
    """Lays out what the packages would install, and makes the initial RAM disk."""
    output_of("env", f"DESTDIR={directory}", "cmake", "--install", BUILD, "--prefix", "/usr")
    shutil.copytree(SOURCE / "apps/examples", directory / "usr/share/doc/libweft-dev/examples")
    for name, target in ("weftd.sysusers", "sysusers.d"), ("60-weft.conf", "sysctl.d"):
        (directory / "usr/lib" / target).mkdir(exist_ok=True)
        shutil.copy(SOURCE / "apps/packaging/debian" / name, directory / "usr/lib" / target / "60-weft.conf")
    compile_c(HERE / "slow_clock.c", directory / "slow_clock.so", "-shared", "-fPIC")
    kernel = Path(output_of(HERE / "kernel", "--modules"))
    (directory / "kernel").symlink_to(kernel)
    output_of("sh", "-ec", f"""mkdir -p {directory}/ram/bin {directory}/ram/lib; cd {directory}/ram
        cp /bin/busybox bin; cp {HERE}/server_init init; cp -r {kernel.parent}/modules lib
        find . | cpio -o -H newc -R 0:0 --quiet >../initrd""")


def make_etc(etc: Path, name: str) -> None:
    files = {"hostname": name, "machine-id": os.urandom(16).hex(), "passwd": "root:x:0:0::/root:/bin/bash",
             "group": "root:x:0:", "sudoers": "Defaults env_keep+=WEFT_*\nroot ALL=(ALL) ALL",
             "hosts": "127.0.0.1 localhost\n" + "\n".join(f"10.0.0.{i} h{i}" for i in (1, 2, 3)),
             "pam.d/other": "\n".join(f"{step} required pam_permit.so" for step in ("auth", "account", "session")),
             "systemd/system.conf": f"[Manager]\nDefaultEnvironment={TIMEOUTS}\nDefaultTimeoutStartSec={SECONDS}",
             "systemd/system/weftd.service.d/slow.conf": f"[Service]\nWatchdogSec={SECONDS}",
             "systemd/system/systemd-.service.d/slow.conf": f"[Service]\nTimeoutSec={SECONDS}",
             # Open MPI's memory hooks rewrite code while other threads run, which emulated CPUs may not survive.
             "openmpi/openmpi-mca-params.conf": "memory = ^patcher\nmpi_yield_when_idle = 1"}
    for path, text in files.items():
        (etc / path).parent.mkdir(parents=True, exist_ok=True)
        (etc / path).write_text(text + "\n")
    (etc / "weft").mkdir()
    output_of("cp", "-a", "/etc/alternatives", "/etc/libibverbs.d", "/etc/ld.so.cache", etc)


class Server:
    """CPU 0 is NUMA node 0, and CPUs 1-3 are node 1. eth0 is 10.0.0.N, with the default route, and eth1 is 10.1.0.N."""

    def __init__(self, directory: Path, number: int, management: Switch, fast: Switch, mtu: int) -> None:
        self.name = f"h{number}"
        make_etc(directory / self.name, self.name)
        self.line, far_end = socket.socketpair()
        self.line.settimeout(SECONDS)
        self.replies = self.line.makefile(errors="replace")
        ends = [far_end, management.plug(), fast.plug()]
        fds = [end.fileno() for end in ends]
        # One thread runs all CPUs: on a busy machine, separate threads would spin while they wait for each other.
        self.qemu = subprocess.Popen(shlex.split(f"""setpriv --pdeathsig KILL
            env LD_PRELOAD=./slow_clock.so SLOWDOWN={SLOWDOWN} {output_of(HERE / "qemu")}
            -M q35 -accel tcg,thread=single -cpu Westmere -smp 4,sockets=4 -m 2048 -nodefaults -display none
            -object memory-backend-ram,id=m0,size=1G -numa node,nodeid=0,cpus=0,memdev=m0
            -object memory-backend-ram,id=m1,size=1G -numa node,nodeid=1,cpus=1-3,memdev=m1
            -serial file:{self.name}.console -chardev socket,id=line,fd={fds[0]} -serial chardev:line
            -device intel-iommu,intremap=on,aw-bits=48
            -virtfs local,path=/usr,mount_tag=usr,security_model=none,readonly=on,multidevs=remap
            -virtfs local,path=usr,mount_tag=weft,security_model=none,readonly=on
            -virtfs local,path={self.name},mount_tag=etc,security_model=none
            -netdev socket,id=slow,fd={fds[1]} -netdev socket,id=fast,fd={fds[2]}
            -device virtio-net-pci,netdev=slow,speed=100,duplex=full,mac=02:00:00:00:00:0{number},romfile=
            -device pxb-pcie,id=far,bus=pcie.0,bus_nr=144,numa_node=1
            -device pcie-root-port,id=slot0,bus=far,chassis=1,pref64-reserve=32M
            -device igb,netdev=fast,bus=slot0,mac=02:00:00:00:01:0{number},romfile=
            -kernel kernel -initrd initrd -append 'console=ttyS0 quiet mitigations=off no_timer_check tsc=reliable
                nowatchdog nokaslr norandmaps cryptomgr.notests rodata=off init_on_alloc=0 numa_balancing=disable
                audit=0 lsm=capability initcall_blacklist=tracer_init_tracefs,ftrace_check_for_weak_functions
                intel_iommu=on iommu=pt number={number} mtu={mtu}'""".replace("\n", " ")),
                                     cwd=directory, pass_fds=fds, stdin=subprocess.DEVNULL)
        for end in ends:
            end.close()

    def result(self) -> tuple[int, str]:
        """Waits for the end of a command, or of a boot."""
        output = ""
        for line in self.replies:
            text, marker, status = line.partition("== status ")
            output += text
            if marker:
                return int(status), output
        raise AssertionError(f"{self.name} has crashed: {output}")

    def run(self, command: str, repeats: bool = False) -> str:
        """Runs a command as root in /root. It must succeed, with `repeats` after some time."""
        deadline = time.monotonic() + SECONDS * repeats / 2
        while True:
            self.line.sendall(f"timeout {SECONDS // SLOWDOWN - 20} bash -c {shlex.quote(command)} </dev/null 2>&1 "
                              "| cat; echo == status $PIPESTATUS\n".encode())
            status, output = self.result()
            print(f"{time.strftime('%T')} {self.name}# {command}\n{output}", end="", flush=True)
            if status == 0:
                return output
            assert time.monotonic() < deadline, self.run("journalctl -n 60")
            time.sleep(3)

    def await_boot(self) -> None:
        self.result()
        self.run("grep -x up /sys/class/net/eth1/operstate", repeats=True)

    def reboot(self) -> None:
        self.line.sendall(b"sync; systemctl reboot --force --force\n")
        self.result()

    def close(self) -> None:
        self.qemu.kill()
        self.qemu.wait()
