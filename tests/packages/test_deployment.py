# SPDX-License-Identifier: Apache-2.0
"""Runs deploy.md and manual-setup.md on three fresh Debian systems that boot systemd. `prepare` makes their root."""
import os
import re
import subprocess
from pathlib import Path

import pytest

from harness import BUILD, SOURCE, eventually

pytestmark = pytest.mark.full
ROOT = BUILD / "tests/packages/debs/root"


def guide(text):
    """Yields each command as (host or "all", command, expected lines), with the test network's addresses."""
    text = text.replace("10.0.0.", "10.77.0.")
    pattern = r"^    (all|h\d)# (.*<<END\n(?s:.*?)^    END\n|.*\n)((?:    (?!\w+# ).*\n)*)"
    for where, command, output in re.findall(pattern, text, re.MULTILINE):
        yield where, re.sub(r"^    ", "", command, flags=re.MULTILINE), [line.strip() for line in output.splitlines()]


class System:
    """A container on a host's network. Its changes go to an overlay, so that ROOT stays fresh."""

    def __init__(self, host, key):
        self.host = host
        self.root = host.directory / f"{host.name}-root"
        # Three instances of systemd cannot share a cgroup.
        unified = next(filter(Path.exists, map(Path, ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"])))
        self.cgroup = unified / f"weft-test-{host.directory.name}-{host.name}"
        self.cgroup.mkdir()
        host.run("sh", "-ec", f"""
            mount -t tmpfs none /run; mkdir {self.root} /run/upper /run/work
            mount -t cgroup2 none /sys/fs/cgroup || mountpoint /sys/fs/cgroup
            mount -t overlay none -o lowerdir={ROOT},upperdir=/run/upper,workdir=/run/work {self.root}
            cd {self.root}; mkdir -p -m 700 root/.ssh; : >etc/machine-id; echo {host.name} >etc/hostname
            for i in 1 2 3; do echo 10.77.0.$i h$i; done >>etc/hosts
            cp {key} root/.ssh/id_ed25519; cp {key}.pub root/.ssh/authorized_keys
            echo StrictHostKeyChecking accept-new >root/.ssh/config""")
        self.boot()

    def boot(self):
        self.nspawn = self.host.start("sh", "-ec", f"""
            cd /sys/fs/cgroup/{self.cgroup.name}; mkdir -p nspawn; echo $$ >nspawn/cgroup.procs
            exec systemd-nspawn --boot --keep-unit --register=no --link-journal=no --resolv-conf=off --console=pipe \\
                --directory={self.root}""", env={"SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"})
        eventually(lambda: self.init() and re.search("running|degraded", self.run("systemctl is-system-running || :")),
                   f"{self.host.name} boots")

    def init(self):
        children = Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split()
        return next((pid for pid in children if Path(f"/proc/{pid}/root/run/systemd/private").exists()), None)

    def run(self, command):
        """Runs a command as root in /root. The guide's shell variable lasts from one call to the next."""
        script = f"cd /root; . /run/vars 2>/dev/null; set -e\n{command}\necho address=$address >/run/vars"
        return self.host.run("nsenter", "--all", f"--target={self.init()}", "env", "-i", "HOME=/root",
                             "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "bash", "-c", script, timeout=300).stdout

    def shut_down(self):
        self.nspawn.stop()

    def close(self):
        (self.cgroup / "cgroup.kill").write_text("1")
        eventually(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)


@pytest.fixture
def systems(network, scratch):
    keygen = "rm -f /root/key*; ssh-keygen -q -t ed25519 -N '' -f /root/key"
    subprocess.run(["chroot", ROOT, "sh", "-c", keygen], check=True)
    made = {}
    try:
        for _ in range(3):
            host = network.host()
            made[host.name] = System(host, ROOT / "root/key")
        yield made
    finally:
        for system in made.values():
            system.close()


def check_supervision(client, host):
    """The packaged unit runs a service without privileges, and stops it when it stops itself."""
    host.run("echo 'user: weft-service' >/etc/weft/supervisor.yaml; systemctl enable --now weft-supervisor")
    command = "[/bin/sh, -c, 'id -un; grep CapEff /proc/self/status; exec sleep 1000']"
    client.run(f'echo "{{name: demo, children: [{{name: who, command: {command}}}]}}" >/tmp/demo.yaml')
    client.run("weft service apply --timeout 60s /tmp/demo.yaml")
    logs = "weft service logs demo || :"
    eventually(lambda: re.search(r"weft-service\n.*CapEff:\s*0+\n", client.run(logs)), "the service's output")
    running = "grep -lx sleep /proc/[0-9]*/comm 2>/dev/null || :"
    eventually(lambda: host.run(running), "the service runs")
    host.run("systemctl stop weft-supervisor")
    assert not host.run(running)
    assert host.run("systemctl show --value --property Result weft-supervisor") == "success\n"


def follow(page, systems):
    """Runs a page's commands, and returns one for each time that a reader types it."""
    text = (SOURCE / "docs/operate" / page).read_text()
    commands, typed, token = list(guide(text)), [], None
    assert len(commands) == len(re.findall(r"^    \w+# ", text, re.MULTILINE))
    for where, command, expected in commands:
        for system in systems.values() if where == "all" else [systems[where]]:
            typed.append(command)
            if expected or "who-call who" in command:  # a reader would repeat it while the cluster settles
                attempt = f"{command.strip()} && echo done || :"
                eventually(lambda: {*expected, "done"} <= set(system.run(attempt).splitlines()), command)
            elif command == "weft init\n":
                token = re.search(r"weft join (\S+)", system.run(command))[1]
            else:
                system.run(command.replace("TOKEN", str(token)))
    return typed


def test_a_cluster_can_be_set_up_by_hand(systems):
    follow("manual-setup.md", systems)
    assert "set up by hand" in systems["h1"].run("! weft init 2>&1")


def check_leaving_and_joining_again(voter, host):
    host.run("weft leave")
    assert host.run("systemctl is-enabled weftd || :; systemctl is-active weftd || :") == "disabled\ninactive\n"
    assert not host.run("find /etc/weft/weftd.* /var/lib/weft/* 2>/dev/null || :")
    token = voter.run("weft token create")
    for _ in range(2):
        host.run(f"weft join {token}")
    eventually(lambda: host.run("stat -c '%U %a' /var/lib/weft/tls/ca.key || :") == "weft 600\n", "it votes again")


def check_restoring(host):
    steps, = re.findall(r"^```sh\n(.*?)^```$", (SOURCE / "docs/operate/backup.md").read_text(), re.S | re.M)
    host.run("weft leave --force; cp /var/tmp/weft.backup .")
    host.run(steps)
    assert host.run("weft config get --timeout 60s greeting") == "hello\n"


def test_three_empty_hosts_become_a_cluster(systems):
    h1, h2, h3 = systems.values()
    typed = [command for command in follow("deploy.md", systems) if not command.startswith("apt-get")]
    assert typed.index("sudo -u weft-service who-call who 4\n") < 8
    assert h1.run("sudo -u weft-service who-call who 4").count("answered") == 4
    assert "Permission denied" in h1.run("! sudo -u weft-service cat /var/lib/weft/tls/ca.key 2>&1")
    assert "allowed_uids" in h1.run("! sudo -u nobody weft status 2>&1")
    assert "healthy" in h1.run("sudo -u weft weft status")
    assert "needs root" in h1.run("! sudo -u nobody weft token create 2>&1")

    check_leaving_and_joining_again(h3, h1)
    check_supervision(h1, h2)

    # After a power failure, the first host boots without waiting for the others.
    for system in systems.values():
        system.shut_down()
    h1.boot()
    assert "without a leader" in h1.run("systemctl status weftd")
    h2.boot()
    assert h1.run("weft config get --timeout 60s greeting") == "hello\n"

    check_restoring(h1)

    # The other packages install, their modules are found, and purging keeps the data.
    h1.run("apt-get install -y --no-install-recommends ./debs/*.deb")
    for address in "dpdk:10.77.0.1:7001", "verbs:10.77.0.1:7001", "ud:10.77.0.1:7001":
        assert "libweft-" not in h1.run(f"! timeout 20 weft recv --listen {address} --security none inbox 2>&1")
    assert "/libfabric" in h1.run("weft mpi-env")
    h1.run("apt-get purge -y libweft0")
    assert h1.run("systemctl is-active weftd || :") == "inactive\n"
    assert h1.run("ls /var/lib/weft")
