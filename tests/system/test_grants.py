# SPDX-License-Identifier: Apache-2.0
"""With access rules, every type of request needs a grant (docs/operate/access.md)."""
import json
import os
import re
import signal

import pytest

from access_helpers import NOBODY, USER
from cluster import status, succeed
from harness import PATIENCE, SOURCE, eventually

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can be a second user")
EVERYTHING = ["config:*", "registry:*", "topic:>", "cache:*", "event:*", "state:*"]
# For each part of the table: the file that declares its request types, the text around them, and what one looks like.
TYPES = {
    "FRAME": ("core_services/store/wire/frame.h", r"enum frame_kind \{(.*?)FRAME_ANSWER =", r"FRAME_\w+"),
    "COMMAND": ("core_services/store/wire/command.proto", r"oneof what \{(.*?)\}", r"(\w+) ="),
    "ADMIN": ("core_services/store/wire/admin.proto", r"enum What \{(.*?)\}", r"(\w+) ="),
    "CACHE": ("fabric/cache/common/protocol.h", r"CACHE_KEEP,(.*?)CACHE_TYPE_COUNT", r"CACHE_\w+"),
    "TOPIC": ("fabric/topic/access.c", r"enum topic_access \{(.*?)\}", r"TOPIC_\w+"),
    "EVENT": ("core_services/services/events/protocol.h", r"enum events_kind \{(.*?)\}", r"EVENTS_(?!PAGE)\w+"),
    "STATE": ("core_services/services/crdt/protocol.h", r"enum state_operation \{(.*?)\}", r"STATE_\w+"),
    "TASK": ("core_services/services/coordination/work/queue.h", r"enum task_request \{(.*?)\}", r"TASK_\w+"),
    "OVERLAY": ("core_services/services/members/api.c", r"operations\[\] = (.*?);", r'"\w+"'),
}


def rows_of(part):
    table = (SOURCE / "fabric/include/weft_internal/grants.h").read_text().split(f"WEFT__{part}_GRANTS(X)")[1]
    return dict(re.findall(r"X\((?:PB__\w+WHAT_+)?(\S+), +(\w+)", table.split("\n\n")[0]))


@pytest.mark.parametrize("part", TYPES)
def test_every_request_type_has_a_row(part):
    file, block, item = TYPES[part]
    source = re.sub(r"/\*.*?\*/|//[^\n]*", "", (SOURCE / file).read_text(), flags=re.S)
    types = {name.upper() for name in re.findall(item, re.search(block, source, re.S)[1])}
    rows = rows_of(part)
    assert types and types == {name.upper() for name in rows}
    assert part != "OVERLAY" or set(rows.values()) == {"OPEN"}


def test_every_kind_of_query_has_a_row():
    folders = "apps/weftd", "core_services/services", "core_services/include"
    source = "".join(file.read_text() for folder in folders for file in (SOURCE / folder).rglob("*.[ch]"))
    macros = dict(re.findall(r'#define (\w+) ("\w+")', source))
    kinds = re.findall(r"struct query_kind(?:\)| \w+ = )\{\s*(?:\.name = )?([^,]+)([^}]*)", source)
    assert kinds and rows_of("QUERY") == {
        macros.get(name, name): "OPEN" if ".is_open" in fields else "WRITE" if ".auth" in fields else "MEMBERS_ONLY"
        for name, fields in kinds}


def write_rules(directory, *rules):
    (directory / "rules").write_text(json.dumps({"rules": rules}))


def grant(host, **grants):
    count = host.member.stderr.count("changed the access rules")
    write_rules(host.directory, {"users": [USER], **grants})
    host.member.popen.send_signal(signal.SIGHUP)
    eventually(lambda: host.member.stderr.count("changed the access rules") > count, "the new rules")


def denied(host, why, *command, **options):
    done = host.run(*command, check=False, **options)
    assert done.returncode != 0 and why in done.stderr, done


def leases(host, *weft):
    return [json.loads(line) for line in host.run(*weft, "config", "leases", "--json").stdout.splitlines()]


@pytest.fixture
def single(cluster):
    write_rules(cluster.directory)
    return cluster.up(1, "--rules", "rules", "--allowed-uids", USER, voters=1)[0]


@needs_root
def test_leases_need_a_grant_and_are_limited_listed_and_revoked_by_user(cluster, single, program):
    tool = *NOBODY[:-1], program("leases")
    first_token, = eventually(lambda: leases(single, "weft"))
    single.run("weft", "config", "revoke", first_token["lease"])
    single.run("weft", "config", "set", "-n", "secret", "key", 1, "--ttl", "1h")
    roots, = leases(single, "weft")
    assert (roots["uid"], roots["member"], roots["key"]) == (0, "h1", "secret/key")
    done = single.run(*tool, "take")
    assert done.stdout == "0\n" and "may not write config:<any>" in done.stderr

    grant(single, write=["config:shop"])
    denied(single, "write config:secret", *tool, "renew", roots["lease"])
    single.run("weft", "config", "delete", "-n", "secret", "key")
    denied(single, "write config:*", *NOBODY, "config", "revoke", roots["lease"])
    assert single.run(*tool, "take").stdout == "8192\n"
    single.run("weft", "raft", "snapshot")
    cluster.restart(single)
    denied(single, "may have 8192 leases", *NOBODY, "config", "set", "-n", "shop", "key", 1, "--ttl", "1h")
    own = leases(single, *NOBODY)
    assert [lease["uid"] for lease in own] == [USER] * 8192
    single.run(*tool, "renew", own[0]["lease"])

    assert single.run("weft", "config", "revoke", "--user", USER, "--timeout", "60s").stdout == "revoked 8192 leases\n"
    single.run("weft", "config", "revoke", roots["lease"])
    single.run(*NOBODY, "config", "set", "-n", "shop", "key", 1, "--ttl", "1h")
    assert [lease["key"] for lease in leases(single, "weft")] == ["shop/key"]


@needs_root
def test_blobs_need_a_cache_grant(single):
    blob = single.run("weft", "cache", "put", "--shared", "-", input="data").stdout.strip()
    for verb in ("get", blob), ("ls",):
        denied(single, "read cache:<any>", *NOBODY, "cache", *verb)
    grant(single, read=["cache:models/*"])
    assert single.run(*NOBODY, "cache", "get", blob).stdout == "data"
    assert blob not in single.run(*NOBODY, "cache", "ls", "--json").stdout
    for verb in "pin", "broadcast", "rm":
        denied(single, "write cache:<any>", *NOBODY, "cache", verb, blob)
    for size in 1, 1 << 20:
        denied(single, "write cache:<any>", *NOBODY, "cache", "put", "-", input="x" * size)
    grant(single, read=["cache:*"], write=["cache:mine"])
    assert blob in single.run(*NOBODY, "cache", "ls", "--json").stdout
    single.run(*NOBODY, "cache", "put", "--pin", "-", input="x" * (1 << 20))


@needs_root
def test_event_rules_need_write_on_all_events(single):
    grant(single, write=["config:weft", "event:mine.*"])
    changes = ("set", "/events/rules", "{}"), ("delete", "events/rules"), ("delete", "--recursive", "events")
    for change in changes:
        denied(single, "write event:*", *NOBODY, "config", *change, "-n", "weft")
    grant(single, write=["config:weft", "event:*"])
    single.run(*NOBODY, "config", *changes[0], "-n", "weft")


@needs_root
def test_fast_tasks_need_write_on_their_queue(single):
    worker = single.start("weft", "work", "serve", "jobs", "--", "cat", env={"WEFT_ALLOWED_UIDS": str(USER)})
    submit = *NOBODY, "work", "submit", "jobs", "--fast", "--timeout", "60s"
    grant(single, read=["registry:*", "config:*"])
    denied(single, "may not write config:work.jobs", *submit, "denied")
    grant(single, read=["registry:*"], write=["config:work.jobs"])
    single.run(*submit, "granted")
    assert worker.stdout == "granted"


@needs_root
@pytest.mark.parametrize("rotates", [False, pytest.param(True, marks=pytest.mark.full)], ids=["deleted", "rotated"])
def test_a_fast_task_from_another_host_needs_the_token_that_only_writers_see(cluster, program, rotates):
    write_rules(cluster.directory, {"users": [USER], "read": ["registry:*", "config:*"]})
    first, second = cluster.up(2, "--rules", "rules", "--allowed-uids", USER, voters=1)
    worker = first.start("weft", "work", "serve", "jobs", "--", "cat")
    key = "-n", "work.jobs", "submit-token"
    token = succeed(second, "config", "get", *key)
    second.run("weft", "config", "set", "-n", "work.jobs", "visible", 1)
    for verb in "ls", "history":
        listing = second.run(*NOBODY, "config", verb, "-n", "work.jobs").stdout
        assert "visible" in listing and "submit-token" not in listing
    assert second.run(*NOBODY, "config", "get", *key, check=False).stdout == ""
    raw_task = *NOBODY[:-1], program("raw_task")
    for guess in ("",), ("0123456789abcdef",):
        assert "need a submit token" in second.run(*raw_task, *guess).stdout

    grant(second, read=["registry:*"], write=["config:work.jobs"])
    submit = *NOBODY, "work", "submit", "jobs", "--fast", "--timeout", "60s"
    second.run(*submit, "one ")
    if not rotates:
        second.run("weft", "config", "delete", *key)
    eventually(lambda: succeed(second, "config", "get", *key) != token, "a new token", timeout=30 + PATIENCE)
    second.run(*submit, "two ")
    assert "need a submit token" in second.run(*raw_task, "").stdout
    grant(first, users=["*"], write=["config:work.jobs"])
    eventually(lambda: second.run(*raw_task, "").stdout == "0 \n", "a grant for everyone needs no valid token")
    assert worker.stdout == "one two raw"


@needs_root
@pytest.mark.full
def test_weftd_vouches_for_a_submitter_without_tokens_only_while_it_has_a_grant(cluster, program):
    write_rules(cluster.directory, {"users": [USER], "read": ["registry:*", "config:*"]})
    first, second = cluster.up(2, "--rules", "rules", "--allowed-uids", USER, voters=1)
    worker = first.start("weft", "work", "serve", "jobs", "--", "cat")
    succeed(second, "config", "get", "-n", "work.jobs", "submit-token")
    raw_task = *NOBODY[:-1], program("raw_task")
    assert "need a submit token" in second.run(*raw_task).stdout

    grant(second, read=["registry:*"], write=["config:work.jobs"])
    assert second.run(*raw_task).stdout == "0 \n"
    eventually(lambda: "submitters/" not in succeed(first, "config", "ls", "-n", "work.jobs"), "the voucher is gone")

    grant(second, read=["registry:*", "config:*"])
    assert "need a submit token" in second.run(*raw_task).stdout
    assert "submitters/" in second.run("weft", "config", "history", "-n", "work.jobs").stdout
    assert "submitters/" not in second.run(*NOBODY, "config", "history", "-n", "work.jobs").stdout
    assert worker.stdout == "raw"


@pytest.mark.parametrize("role", ["voter", pytest.param("mirror", marks=pytest.mark.full)])
def test_other_hosts_contain_a_limited_host_that_has_no_rules(cluster, role):
    write_rules(cluster.directory, {"certificates": ["h1", "h3"], "write": EVERYTHING},
                {"certificates": ["h2"], "read": ["state:*"], "write": ["state:edge"]})
    first, = cluster.up(1, voters=1, security="tls", host_options={"h1": ("--rules", "rules")})
    succeed(first, "config", "get", "-n", "weft", "access/certificates")
    limited, trusted = cluster.join("--role", role), cluster.join("--role", "mirror")
    cluster.await_ready()
    for change in ("add", "h2", "--role", "voter"), ("transfer",), ("remove", "h1"):
        denied(limited, "certificate h2 may not write config:*", "weft", "raft", *change, "--timeout", "60s")

    denied(limited, "the rules of the cluster must grant it", "weft", "backup", "limited.backup")
    trusted.run("weft", "backup", "trusted.backup")
    eventually(lambda: "h2 lacks the certificate rules" in succeed(first, "top", "-n", 1), "the problem")

    worker = first.start("weft", "work", "serve", "jobs", "--", "cat")
    submit = "weft", "work", "submit", "jobs", "--fast", "--timeout", "60s"
    denied(limited, "write on config:work.jobs", *submit, "denied")
    trusted.run(*submit, "granted")
    assert worker.stdout == "granted"

    blob = first.run("weft", "cache", "put", "-", input="secret").stdout.strip()
    for command in ("cache", "put", "-"), ("cache", "get", blob), ("config", "set", "key", 1):
        denied(limited, "the rules of the cluster must grant it", "weft", *command, input="data")
    first.start("weft", "sub", "orders")
    denied(limited, "rules", "weft", "pub", "--wait", 1, "--timeout", "60s", "orders", input="1\n")
    denied(limited, "write event:deploy", "weft", "events", "emit", "deploy")

    trusted.run("weft", "state", "set", "core", "kept")
    succeed(limited, "state", "get", "core")
    for change in ("set", "core", "changed"), ("rm", "core"), ("incr", "count"):
        denied(limited, "the rules of the cluster must grant it", "weft", "state", *change)
    limited.run("weft", "state", "set", "edge", "granted")
    assert [succeed(first, "state", "get", name) for name in ("edge", "core")] == ["granted\n", "kept\n"]

    assert [member["name"] for member in status(first)["members"] if member["role"] == "voter"] == ["h1"]
    succeed(trusted, "raft", "add", "h2", "--role", "voter")


@pytest.mark.full
def test_a_leader_without_rules_applies_the_stored_ones_until_they_are_deleted(cluster):
    trusted = {"certificates": ["h1", "h2"], "write": EVERYTHING}
    write_rules(cluster.directory, trusted, {"certificates": ["h3"], "write": ["config:edge"]})
    leader, = cluster.up(1, voters=1, security="tls")
    cluster.stop(leader)
    cluster.start(leader, "--rules", "rules")
    succeed(leader, "config", "get", "-n", "weft", "access/certificates")
    cluster.stop(leader)
    leader.options = leader.options[:-2]
    cluster.start(leader)
    ruled = cluster.join("--rules", "rules")
    write_rules(cluster.directory, {**trusted, "certificates": ["*"]})
    limited = cluster.join("--rules", "rules")  # its own file allows it everything
    cluster.await_ready()

    succeed(limited, "config", "set", "-n", "edge", "key", 1)
    denied(limited, "h3 may not write config:core", "weft", "config", "set", "-n", "core", "key", 1, "--timeout", "60s")
    leader.member.expect("denied certificate h3: write config:core")
    denied(limited, "certificate h3 may not write config:*", "weft", "raft", "remove", "h2", "--timeout", "60s")
    blob = limited.run("weft", "cache", "put", "-", input="data").stdout.strip()
    denied(limited, "h1", "weft", "cache", "broadcast", blob)
    leader.member.expect("denied certificate h3: write cache:<any>")
    blob = leader.run("weft", "cache", "put", "-", input="secret").stdout.strip()
    assert limited.run("weft", "cache", "get", blob, check=False).stdout == ""
    leader.member.expect("denied certificate h3: read cache:<any>")
    for host in limited, ruled:
        host.run("weft", "events", "emit", f"from.{host.name}")
    assert [json.loads(line)["type"] for line in
            succeed(leader, "events", "query", "from.*", "--json").splitlines()] == ["from.h2"]
    for problem in "h1 lacks the certificate rules", "h3 has other certificate rules":
        eventually(lambda: problem in succeed(leader, "top", "-n", 1), problem)
    assert "h2 has other" not in succeed(leader, "top", "-n", 1)

    for host in ruled, limited:
        cluster.stop(host)
    succeed(leader, "config", "delete", "-n", "weft", "access/certificates")
    succeed(cluster.join(), "config", "set", "-n", "core", "key", 1)


@pytest.mark.full
@pytest.mark.parametrize("role, trusted", [("learner", ["h1", "h2"]), ("voter", ["h2"])])
def test_one_hosts_rules_do_not_lock_out_the_others(cluster, role, trusted):
    leader, = cluster.up(1, "--voters", 3, voters=1, security="tls", host_options={"h1": ("--priority", 9)})
    write_rules(cluster.directory, {"certificates": trusted, "write": EVERYTHING})
    ruled = cluster.join("--role", role, "--rules", "rules")
    other = cluster.join("--role", "voter")
    if role == "voter":
        eventually(lambda: [member["role"] for member in status(leader)["members"]] == ["voter"] * 3, "three voters")
    cluster.await_ready()
    for host in ruled, other, leader:
        succeed(host, "config", "set", "key", 1)

    # Rules that suit all hosts are the first to be stored.
    write_rules(cluster.directory, {"certificates": ["*"], "write": EVERYTHING})
    voter = other if role == "voter" else leader
    cluster.stop(voter)
    cluster.start(voter, "--rules", "rules")
    assert "h2" not in succeed(leader, "config", "get", "-n", "weft", "access/certificates")
    assert len(succeed(leader, "config", "history", "-n", "weft", "access/certificates", "--json").splitlines()) == 1


@needs_root
@pytest.mark.full
def test_without_rules_only_operators_change_the_stored_ones(cluster):
    host, = cluster.up(1, "--allowed-uids", USER, voters=1)
    rules = json.dumps({"rules": [{"certificates": ["*"], "write": EVERYTHING}]})
    key = "-n", "weft", "access/certificates"
    denied(host, "may not change the cluster's certificate rules", *NOBODY, "config", "set", *key, json.dumps(rules))
    host.run("weft", "config", "set", *key, json.dumps(rules))
    denied(host, "may not change the cluster's certificate rules", *NOBODY, "config", "delete", *key)
    host.run(*NOBODY, "config", "set", "-n", "weft", "other", 1)
    denied_rollout = host.run(*NOBODY, "config", "rollout", *key, json.dumps(rules + " "),
                              "--minimize", "weft_state_entries", check=False)
    assert denied_rollout.returncode != 0 and "cannot be changed in stages" in denied_rollout.stderr
    host.run("weft", "config", "delete", *key)
