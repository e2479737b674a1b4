# SPDX-License-Identifier: Apache-2.0
"""Topic, cache and lock traffic between all hosts of a cluster, which goes on while its members restart."""
import re
import shlex
from collections import Counter

from harness import eventually
from topic_helpers import account

# Each loop ends when the file `stop` appears. A publisher stays within its history of 4096 messages for a minute.
NUMBERS = 'i=0; until [ -e stop ]; do echo $((i += 1)); sleep 0.02; done; echo $i >$0.published'
# A blob that nobody holds is lost when its weftd restarts, so a get may fail. It must never return other bytes.
BLOBS = """until [ -e stop ]; do
    head -c 1500000 /dev/urandom >$0.blob
    id=$({weft} cache put $0.blob) && echo $id $(cksum <$0.blob) >$0.new && mv $0.new $0.latest
    for file in {others}; do
        read -r id sum <$file && {weft} cache get $id -o $0.copy || continue
        [ "$(cksum <$0.copy)" = "$sum" ] || exit 1
        echo $file $id
    done
    sleep 0.5
done"""
HOLD = "for edge in enter leave; do echo $WEFT_LOCK_TOKEN $edge $0 >>holders; sleep 0.05; done"
# The timeout lets a release outlast a slow restart. Otherwise the lock would stay held for the long grace time.
LOCKS = "until [ -e stop ]; do {weft} lock --doubt 60s --timeout 60s turn -- sh -c '{hold}' $0 || sleep 0.1; done"


class Traffic:
    def __init__(self, commands):
        """commands has the words that start `weft` on each host."""
        self.hosts = list(commands)
        self.directory = self.hosts[0].directory
        (self.directory / "holders").touch()
        self.subscribers, self.fetchers, self.others = [], [], []
        for host, words in commands.items():
            weft = shlex.join(map(str, words))
            others = " ".join(f"{other.name}.latest" for other in self.hosts if other is not host)
            self.subscribers.append(host.start(*words, "sub", "--json", "load"))
            self.fetchers.append(host.start("sh", "-c", BLOBS.format(weft=weft, others=others), host.name))
            for script in f"({NUMBERS}) | {weft} pub --wait {len(commands)} load", LOCKS.format(weft=weft, hold=HOLD):
                self.others.append(host.start("sh", "-c", script, host.name))

    def _progress(self):
        """A count for each kind of traffic, between each pair of hosts."""
        counts = {}
        for host, subscriber, fetcher in zip(self.hosts, self.subscribers, self.fetchers):
            assert fetcher.popen.poll() is None, f"{host.name} fetched wrong bytes"
            for publisher, count in Counter(re.findall(r'"publisher":([^,]+),.*"data"', subscriber.stdout)).items():
                counts["topic", publisher, host.name] = count
            blobs = set(fetcher.stdout.splitlines())
            for other in set(self.hosts) - {host}:
                counts["cache", other.name, host.name] = sum(line.startswith(other.name) for line in blobs)
            counts["lock", host.name] = (self.directory / "holders").read_text().count(f"leave {host.name}")
        return counts

    def await_progress(self):
        eventually(lambda: sum(key[0] == "topic" for key in self._progress()) == len(self.hosts) ** 2, "all streams")
        stalled = self._progress()

        def all_advanced():
            for key, count in self._progress().items():
                if count > stalled.get(key, count):
                    del stalled[key]
            return not stalled
        eventually(all_advanced, stalled)

    def stop_and_check(self):
        """Every message arrived once and in order, and the lock had one holder at a time, who never lost it."""
        (self.directory / "stop").touch()
        for process in self.fetchers + self.others:
            assert process.wait() == 0, process.stderr
        published = sorted((int((self.directory / f"{host.name}.published").read_text()), 0) for host in self.hosts)
        for subscriber in self.subscribers:
            subscriber.stop()
            assert sorted(account(subscriber).values()) == published
        lines = map(str.split, (self.directory / "holders").read_text().splitlines())
        edges = [(int(token), edge) for token, edge, _ in lines]
        assert edges == [(token, edge) for token in sorted(dict(edges)) for edge in ("enter", "leave")]
