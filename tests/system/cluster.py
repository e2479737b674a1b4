# SPDX-License-Identifier: Apache-2.0
"""A cluster of weftd, one on each host. The `cluster` fixture is an empty one.

    first, second, third = cluster.up(3)
    voter, learner, mirror = cluster.up(3, "--grace", "1m", voters=1, mirrors=1, security="tls")
    cluster.restart(second, how=signal.SIGKILL)

`host.member` is a host's weftd process. By default, `up` runs `weft init` and `weft join`, and h1 has its files in h1.

With `create`, or with Settings other than `env`, the hosts are set up by hand, like the shipped weftd.yaml. Then h1 has
the data directory h1-data, and either the key file h1.key or the certificate directory h1, issued by the CA in ca.
"""
import dataclasses
import json
import signal

import pytest

from harness import BUILD, eventually

NEEDS_DPDK = [pytest.mark.full,
              pytest.mark.skipif(not (BUILD / "libweft-dpdk.so").exists(), reason="built without DPDK")]
# For parametrize: the Settings of each way to use a network.
NETWORKS = [pytest.param({}, id="share-udp"),
            pytest.param({"mode": "listen"}, id="listen-udp", marks=pytest.mark.full),
            pytest.param({"driver": "dpdk"}, id="share-dpdk", marks=NEEDS_DPDK),
            pytest.param({"mode": "listen", "driver": "dpdk"}, id="listen-dpdk", marks=NEEDS_DPDK)]


@dataclasses.dataclass
class Settings:
    """How a host starts weftd. These are the keywords of up, create, add, start and restart."""
    security: str = "key"  # "enrolled", or any value of weftd's setting; credentials are created when first needed
    mode: str = "share"  # or "listen"
    driver: str = "udp"  # or "dpdk"
    port: int = 7000
    data_dir: bool = True
    weftd: tuple = ("weftd",)  # the words that start it: another release, or a wrapper
    env: dict | None = None


def address(host):
    """The address of the host's weftd. DPDK needs an IP address that the kernel does not have."""
    settings = host.settings
    ip = host.address.replace("10.77.", "10.79.") if settings.driver == "dpdk" else host.address
    return f"{settings.driver}:{ip}:{settings.port}"


def ask(host, *command):
    """The JSON of a weft command, or {} if it fails."""
    done = host.run("weft", *command, "--json", check=False)
    return json.loads(done.stdout) if done.returncode == 0 else {}


def succeed(host, *command, weft=("weft",)):
    """Repeats a weft command until it succeeds, since an election may interrupt it, and returns its output."""
    def attempt():
        done = host.run(*weft, *command, check=False)
        return done.returncode == 0 and done
    return eventually(attempt, f"{weft + command} on {host.name}").stdout


def status(host):
    return json.loads(succeed(host, "status", "--json"))


def states(host, *options):
    return {member["name"]: member["state"] for member in ask(host, "members", *options).get("members", [])}


def all_alive(hosts):
    return {host.name: "alive" for host in hosts}


def await_states(hosts, expected):
    for host in hosts:
        eventually(lambda: states(host) == expected, f"{host.name} sees {expected}")


def write_secret(path, text):
    """Replaces the file atomically, because weftd follows it."""
    new = path.with_suffix(".new")
    new.touch(0o600)
    new.write_text(text)
    new.rename(path)


class Cluster:
    """`options` are always weftd's. They come last on its command line, so they override what is chosen here."""

    def __init__(self, network, enrolls=True):
        self.enrolls, self.token = enrolls, None
        self.network, self.directory = network, network.directory
        self.hosts, self.founders = [], []
        self._options, self._settings, self._key = (), Settings(), None

    def up(self, count, *options, **keywords):
        """Like create, but also starts the hosts and waits until they are ready."""
        enrolls = self.enrolls and set(keywords) <= {"voters", "mirrors", "host_options", "env"}
        self.create(count, *options, **({"security": "enrolled"} if enrolls else {}), **keywords)
        return self.start_all()

    def start_all(self):
        """Starts the hosts from create, waits until they are ready, and returns them."""
        hosts = list(self.hosts)
        for host in hosts:
            if host.settings.security == "enrolled" and hosts.index(host) == len(self.founders):
                self.await_voters()  # or this host could get a founder's vote
            self.start(host)
        self.await_ready()
        return hosts

    def create(self, count, *options, voters=3, mirrors=0, host_options=None, **settings):
        """Returns `count` hosts, not yet started. host_options has further options by host name.

        The last `mirrors` hosts are mirrors. The first `voters` of the others found the cluster and are its seeds.
        """
        assert not self.hosts
        assert voters % 2, "weftd accepts only an odd number of voters"
        self._options = options if voters == 3 else ("--voters", voters, *options)
        self._settings = Settings(**settings)
        for index in range(count):
            host = self.add("--role", "mirror") if index >= count - mirrors else self.add()
            host.options += tuple((host_options or {}).get(host.name, ()))
        self.founders = self.hosts[:min(voters, count - mirrors)]
        return list(self.hosts)

    def add(self, *options, **settings):
        """Returns one more host, not yet started. It has the options and settings given to create, and these."""
        host = self.network.host()
        host.options, host.settings = (*self._options, *options), dataclasses.replace(self._settings, **settings)
        host.member = None
        self.hosts.append(host)
        return host

    def join(self, *options, **settings):
        """Like add, but also starts the host and waits until it serves."""
        host = self.add(*options, **settings)
        self.start(host)
        host.await_cluster()
        return host

    def start(self, host, *options, **settings):
        """Starts the host's weftd and returns it without waiting. The options and settings stay for later starts."""
        host.options += options
        chosen = host.settings = dataclasses.replace(host.settings, **settings)
        if chosen.security == "enrolled":
            assert chosen == Settings("enrolled", weftd=chosen.weftd, env=chosen.env), "see formed-by-hand.txt"
            host.member = host.start(*chosen.weftd, "--config", self._enroll(host), *host.options, env=chosen.env)
            return host.member
        if chosen.driver == "dpdk":
            host.env.update(WEFT_DPDK_DEVICE="net_af_packet0,iface=eth0", WEFT_DPDK_HUGE_PAGES="no",
                            WEFT_MODULE_PATH=str(BUILD))
        command = [*chosen.weftd, "--name", host.name, f"--{chosen.mode}", address(host), *self._credentials(host),
                   "--discovery", "static " + " ".join(map(address, self.founders))]
        if chosen.data_dir:
            command += "--data-dir", f"{host.name}-data"
        if host in self.founders:
            command += "--founders", len(self.founders)
        host.member = host.start(*command, *host.options, env=chosen.env)
        return host.member

    def stop(self, host):
        assert host.member.stop() == 0, f"weftd on {host.name} did not stop cleanly"

    def kill(self, host):
        host.member.kill()

    def restart(self, host, *options, how=signal.SIGTERM, **settings):
        """Ends the host's weftd with SIGTERM or SIGKILL, starts it again, and waits until it serves."""
        {signal.SIGTERM: self.stop, signal.SIGKILL: self.kill}[how](host)
        self.start(host, *options, **settings)
        host.await_cluster()

    def running(self):
        return [host for host in self.hosts if host.member and host.member.popen.poll() is None]

    def await_ready(self):
        """Waits until all hosts serve and see each other, and all founders vote."""
        for host in self.hosts:
            host.await_cluster()
        await_states(self.hosts, all_alive(self.hosts))
        self.await_voters()

    def await_voters(self):
        tolerance = (len(self.founders) - 1) // 2
        for host in self.founders:
            eventually(lambda: status(host)["failure_tolerance"] >= tolerance, f"all voters, as {host.name} sees it")

    def leader(self):
        """Waits for a running host that says that it leads."""
        def leads(host):
            return ask(host, "status", "--timeout", "1s").get("leader") == host.name
        return eventually(lambda: next(filter(leads, self.running()), None), "a leader")

    def pki(self, *arguments):
        return self.hosts[0].run("weft", "pki", *arguments).stdout

    def _enroll(self, host):
        """Runs `weft init` or `weft join` unless the host has settings, and returns their path."""
        path = self.directory / host.name / "weftd.yaml"
        if not self.token:
            self.token = json.loads(host.run("weft", "init", "--dir", host.name, "--json").stdout)["token"]
        elif not path.exists():
            servers = ",".join(f"{each.address}:7000" for each in self.running()[:16])
            host.run("weft", "join", self.token, "--server", servers, "--dir", host.name, "--timeout", "50s")
        return path

    def _credentials(self, host):
        security = host.settings.security
        options = () if security in ("key", "tls") else ("--security", security)
        if security.startswith("key"):
            path = self.directory / f"{host.name}.key"
            if not path.exists():
                self._key = self._key or self.pki("key")
                write_secret(path, self._key)
            return *options, "--key-file", path.name
        if security.startswith("tls"):
            if not (self.directory / "ca").exists():
                self.pki("init", "ca")
            if not (self.directory / host.name).exists():
                self.pki("issue", host.name, "--member", "--ca", "ca", "--out", host.name)
            return *options, "--tls-dir", host.name
        return options
