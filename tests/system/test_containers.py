# SPDX-License-Identifier: Apache-2.0
"""Programs in containers use their host's weftd through its runtime directory (docs/operate/deploy.md)."""
import os
import shutil
import signal
import subprocess

import pytest

from cluster import ask
from harness import BUILD, SOURCE, compile_c, eventually
from supervision_helpers import NOBODY, apply, service, shell, supervise

pytestmark = pytest.mark.skipif(os.stat("/").st_uid != os.geteuid(), reason="only root can be other users")

WEFTD, SHOP, BANK, STRANGER = 60000, 60001, 60002, 60003
RULES = f"""rules:
  - users: [{SHOP}]
    write: [config:shop, config:weft.cache.pins, "registry:*", "topic:open.>", "topic:shop.>", cache:shop/*,
            event:shop.*]
  - users: [{BANK}]
    write: [config:bank, "registry:*", "topic:open.>"]
"""
SHARED = "/run/shared"
LISTEN = """import os, socket, sys
listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
listener.bind(sys.argv[1])
os.chmod(sys.argv[1], 0o666)
listener.listen()
print("listening", flush=True)
connection = listener.accept()
print("connected", flush=True)
"""


def as_user(uid):
    return "setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups"


class Container:
    """User, PID, network, IPC and mount namespaces. Each command is PID 1, and sees weftd's user as 65534."""

    def __init__(self, host, uid, inner_uid=0):
        self.host = host
        script = f'mount --bind {SHARED} /run/mnt && exec unshare --map-user={inner_uid} "$@"'
        self.words = (*as_user(uid), "unshare", "--map-root-user", "--pid", "--net", "--ipc", "--mount", "--mount-proc",
                      "--fork", "--kill-child", "env", "WEFT_RUNTIME_DIR=/run/mnt", "sh", "-c", script, "-")

    def run(self, *command, **options):
        return self.host.run(*self.words, *command, **options)

    def start(self, *command, **options):
        return self.host.start(*self.words, *command, **options)

    def refuses(self, *command, **options):
        done = self.run(*command, check=False, **options)
        assert done.returncode, command
        return done.stderr


def make_shared_dir(host):
    # Other users may be unable to reach the build where it is.
    host.run("sh", "-ec", f"""mount -t tmpfs -o mode=755 run /run
                              mkdir /run/mnt /run/build
                              mount --bind {BUILD} /run/build
                              install -d -m 700 -o {WEFTD} {SHARED}""")
    host.env.update(PATH=f"/run/build/apps/weft:/run/build/apps/weftd:/run/build/apps/examples:{os.environ['PATH']}",
                    LD_LIBRARY_PATH="/run/build", WEFT_MODULE_PATH="/run/build", WEFT_RUNTIME_DIR=SHARED)


@pytest.fixture
def hosts(cluster):
    """The first host's weftd has a user of its own, and shares its directory with SHOP and BANK."""
    near, far = cluster.create(2, voters=1)
    (cluster.directory / "rules.yaml").write_text(RULES)
    make_shared_dir(near)
    cluster.start(far)
    shutil.copy(cluster.directory / "h2.key", cluster.directory / "h1.key")
    os.chown(cluster.directory / "h1.key", WEFTD, WEFTD)
    cluster.start(near, "--allowed-uids", f"0,{SHOP},{BANK}", "--rules", "rules.yaml", "--grace", "1s",
                  weftd=(*as_user(WEFTD), "weftd"))
    cluster.await_ready()
    return near, far


def listen(host, uid, path):
    """A socket that is not weft's, and reports its first connection."""
    listener = host.start(*as_user(uid), "/usr/bin/python3", "-Ic", LISTEN, path)
    listener.expect("listening")
    return listener


def delivers(publisher, subscriber, topic):
    listener = subscriber.start("weft", "sub", "-n", 1, topic)
    publisher.run("weft", "pub", "--wait", 1, topic, input="hello\n")
    return listener.wait() == 0 and listener.stdout == "hello\n"


def test_only_listed_users_enter_and_only_their_own_subdirectory(host):
    def start_weftd(*options):
        weftd = host.start(*as_user(WEFTD), "weftd", "--name", "h0", "--founders", 1, *options)
        eventually(lambda: succeeds(WEFTD, "weft", "status"), "weftd serves")
        return weftd

    def succeeds(uid, *command):
        return host.run(*as_user(uid), *command, check=False).returncode == 0

    def mode(path):
        return host.run("stat", "-c", "%a", path).stdout.strip()
    make_shared_dir(host)
    shop_dir = f"{SHARED}/@users/{SHOP}"
    weftd = start_weftd("--allowed-uids", f"{SHOP},{BANK}")
    host.run(*as_user(SHOP), "weft", "status", "--timeout", "60s")
    assert succeeds(SHOP, "touch", f"{shop_dir}/file")
    assert not succeeds(BANK, "ls", shop_dir) and not succeeds(BANK, "touch", f"{SHARED}/file")
    assert not succeeds(STRANGER, "test", "-x", SHARED)

    host.run("rm", "-r", shop_dir)
    eventually(lambda: succeeds(SHOP, "touch", f"{shop_dir}/file"), "the subdirectory is recreated")

    assert weftd.stop() == 0
    start_weftd()
    assert not succeeds(SHOP, "test", "-x", SHARED)
    assert mode(SHARED) == mode(f"{SHARED}/@users") == mode(shop_dir) == "700"


@pytest.mark.full
@pytest.mark.parametrize("inner_uid", [0, 65534])
def test_a_container_uses_every_service(hosts, inner_uid):
    near, far = hosts
    shop = Container(near, SHOP, inner_uid)
    assert ask(shop, "status")["leader"] == "h1"
    shop.run("weft", "config", "set", "-n", "shop", "key", "value")
    assert far.run("weft", "config", "get", "-n", "shop", "key").stdout == "value\n"
    assert f"uid {SHOP} on h1" in far.run("weft", "config", "history", "-n", "shop", "key").stdout
    assert shop.run("weft", "lock", "stock", "--", "/bin/echo", "held").stdout == "held\n"
    shop.run("weft", "events", "emit", "shop.opened")
    assert "shop.opened" in shop.run("weft", "events", "query", "shop.opened").stdout
    assert delivers(shop, far, "shop.out") and delivers(far, shop, "shop.in")
    blob = shop.run("weft", "cache", "put", "--name", "shop/model", "-", input="model" * 100_000).stdout.split()[0]
    assert shop.run("weft", "cache", "get", blob).stdout == "model" * 100_000
    shop.run("weft", "cache", "pin", "--copies", 2, "shop/model")
    blob = far.run("weft", "cache", "put", "--shared", "-", input="remote").stdout.strip()
    assert shop.run("weft", "cache", "get", blob).stdout == "remote"
    assert "shared with user 60001" in shop.run("weft", "doctor", check=False).stdout


@pytest.mark.full
def test_containers_talk_over_the_shared_nic_and_to_each_other(hosts):
    near, far = hosts
    shop, bank = Container(near, SHOP), Container(near, BANK)
    shop.start("service", "shop")
    bank.start("service", "bank")
    far.start(BUILD / "apps/examples/service", "far")

    def answerer(caller, name):
        line = caller.run(BUILD / "apps/examples/caller" if caller is far else "caller", name, 1).stdout
        assert "answered" in line
        return line.split()[0]
    assert answerer(far, "shop") != answerer(far, "bank")
    assert answerer(shop, "far") == answerer(far, "far")
    for name in "shop", "bank":
        assert answerer(shop, name) == answerer(bank, name) == answerer(far, name)
    owner = Container(near, WEFTD)
    for publisher, subscriber in (shop, bank), (shop, shop), (owner, shop), (shop, owner):
        assert delivers(publisher, subscriber, "open.news")


@pytest.mark.full
@pytest.mark.parametrize("owner, other", [(SHOP, BANK), (BANK, SHOP)])
def test_health_probes_skip_another_users_node_with_the_same_name(hosts, scratch, owner, other):
    near, far = hosts
    near.run("cp", compile_c(SOURCE / "tests/system/programs/service.c", scratch / "service"), "/run/twin")
    Container(near, other).start("/run/twin", "answer", "other", "polled", "twin")
    eventually(lambda: "twin" in near.run("ls", f"{SHARED}/@users/{other}").stdout, "the other node")
    instance = Container(near, owner).start("/run/twin", "serve", "owner", "polled", "twin")

    def states():
        return [each["state"] for each in ask(far, "registry", "ls")]
    eventually(lambda: states() == ["available"], "an available instance")
    os.killpg(instance.popen.pid, signal.SIGSTOP)
    eventually(lambda: states() == ["unhealthy"], "an unhealthy instance")


@pytest.mark.full
def test_the_death_of_a_container_is_noticed(hosts):
    near, _ = hosts
    shop, bank = Container(near, SHOP), Container(near, BANK)
    holder = shop.start("weft", "lock", "stock", "--", "sh", "-c", "echo held; exec sleep infinity")
    holder.expect("held")
    holder.kill()
    bank.run("weft", "lock", "stock", "--", "true")

    receiver = shop.start("weft", "recv", "inbox")
    with shop.start("weft", "send", "--wait", "inbox", stdin=subprocess.PIPE).popen as sender:
        sender.stdin.write(b"first line\n")
        sender.stdin.flush()
        try:
            receiver.expect("first line")
        finally:
            os.killpg(sender.pid, signal.SIGKILL)
    assert receiver.wait() == 1


@pytest.mark.full
def test_users_are_refused_and_kept_apart(hosts):
    near, _ = hosts
    shop, bank = Container(near, SHOP), Container(near, BANK)
    shop.start("weft", "sub", "shop.secret")
    assert "config:shop" in bank.refuses("weft", "config", "set", "-n", "shop", "key", "value")
    assert "shop.secret" in bank.refuses("weft", "pub", "--wait", 1, "shop.secret", input="hello\n")
    assert "allowed_uids" in Container(near, STRANGER).refuses("weft", "status")

    receiver = shop.start("weft", "recv", "inbox")
    socket = f"/run/mnt/@users/{SHOP}/inbox"
    eventually(lambda: shop.run("test", "-S", socket, check=False).returncode == 0, "the receiver's socket")
    bank.refuses("weft", "send", "inbox", input="from the bank")
    for command in ("rm", "-f", socket), ("rm", "-f", "/run/mnt/weft@0"), ("touch", "/run/mnt/weft@1"), \
                   ("touch", "/run/mnt/@users/1"), ("flock", "/run/mnt", "true"):
        assert "Permission denied" in bank.refuses(*command, env={"LC_ALL": "C"})
    shop.run("weft", "send", "--wait", "inbox", input="from the shop")
    assert receiver.wait() == 0 and receiver.stdout == "from the shop"


@pytest.mark.full
def test_a_directory_that_anybody_could_have_made_is_not_trusted(hosts, scratch):
    near, _ = hosts
    near.run(*as_user(SHOP), "weft", "status")
    near.run("cp", "-a", SHARED, scratch / "planted")
    planted = {"WEFT_RUNTIME_DIR": f"{scratch}/planted"}
    done = near.run(*as_user(SHOP), "weft", "recv", "inbox", env=planted, check=False)
    assert done.returncode and "if it is mounted" in done.stderr


@pytest.mark.full
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_containers_outlast_a_restart_of_weftd(cluster, hosts, how):
    near, far = hosts
    shop, bank = Container(near, SHOP), Container(near, BANK)
    shop.start("service", "shop")
    subscriber = shop.start("weft", "sub", "shop.news")
    far.run("weft", "pub", "--wait", 1, "shop.news", input="before\n")
    subscriber.expect("before")
    cluster.restart(near, "--allowed-uids", f"0,{SHOP}", how=how)

    def hears():
        far.run("weft", "pub", "shop.news", input="after\n")
        return "after" in subscriber.stdout
    eventually(hears, "a message after the restart")
    eventually(lambda: "answered" in far.run(BUILD / "apps/examples/caller", "shop", 1, check=False).stdout, "a reply")
    assert "allowed_uids" in bank.refuses("weft", "status")


@pytest.mark.full
def test_weftd_is_not_misled_by_names_in_another_users_subdirectory(cluster, hosts):
    near, far = hosts
    subscriber = Container(near, BANK).start("weft", "sub", "open.news")
    far.run("weft", "pub", "--wait", 1, "open.news", input="before\n")
    subscriber.expect("before")
    slot, node = sorted(near.run("ls", f"{SHARED}/@users/{BANK}").stdout.split(), key=lambda name: name[0] != "@")
    shop_dir = f"{SHARED}/@users/{SHOP}"
    listeners = [listen(near, SHOP, f"{shop_dir}/{name}") for name in (node, far.name, "target")]
    near.run(*as_user(SHOP), "ln", "-s", "target", f"{shop_dir}/{slot}")
    cluster.restart(near)

    def hears():
        far.run("weft", "pub", "open.news", input="after\n")
        return "after" in subscriber.stdout
    eventually(hears, "a message after the restart")
    assert [listener.stdout for listener in listeners] == ["listening\n"] * 3


@pytest.mark.full
def test_a_supervised_service_finds_weftd(host):
    make_shared_dir(host)
    host.start(*as_user(WEFTD), "weftd", "--name", "h0", "--founders", 1, "--allowed-uids", f"0,{NOBODY}")
    host.await_cluster()
    supervise(host)
    script = "/run/build/apps/weft/weft status --timeout 60s && echo reached; exec sleep 600"
    apply(host, shell("web", script, env={"LD_LIBRARY_PATH": "/run/build"}))
    eventually(lambda: "reached" in service(host, "logs", "s", "web").stdout, "the service reaches weftd")
