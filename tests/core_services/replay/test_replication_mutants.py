# SPDX-License-Identifier: Apache-2.0
"""The simulation of replicated recordings finds mistakes that are seeded into the state machine."""
import subprocess

import pytest

from harness import BUILD, SOURCE

pytestmark = pytest.mark.full
SERVICES = SOURCE / "core_services/services"
MISTAKES = {
    "commit-with-one-copy": ("MAX(view->quorum, replica->config.copies)", "1"),
    "commit-ignores-copies": ("MAX(view->quorum, replica->config.copies)", "view->quorum"),
    "commit-ignores-proposal": ("if (next->epoch)", "if (false)"),
    "too-few-voters": ("= in_sync + view->quorum >", "= in_sync + view->quorum >="),
    "shortest-log-wins": ("a->end > b->end", "a->end < b->end"),
    "no-fencing": ("if (view->incarnation)", "if (false)"),
    "no-truncation": ("end = MIN(end, view->history[i].start);", ";"),
    "acknowledgement-of-another-epoch": ("else if (peer && replica_shares_epoch(replica, peer))", "else if (peer)"),
    "blocks-of-another-epoch": ("range->epoch != replica->config.view.epoch", "false"),
    "offsets-are-reused": ("leads && replica->log.end < view->base", "false"),
    "primary-ignores-holes": ("hole->end <= replica->checkpoint", "true"),
    "primary-ignores-blocks-in-flight": ("needs_fence |=", "(void)"),
    "backup-ignores-blocks-in-flight": ("!(peer->status.flags & REPLICA_RECOVERING)", "true"),
    "restored-view-is-trusted": (": saved->view;", ": config->view;"),
    "oldest-view-is-restored": ("a->saved_epoch > b->saved_epoch", "a->saved_epoch < b->saved_epoch"),
    "in-sync-set-is-not-saved": ("replica_is_newer(&replica->config, &log->config)", "false"),
    "forwarded-block-is-replaced": ("replica->forwarded_end = end;", ""),
    "damage-is-not-truncated": ("is_clean ? usable_end(replica) :", "false ? 0 :"),
    "damage-is-passed-on": ("weft__replication_may_truncate(replica, range.first)", "false"),
    "committed-damage-is-truncated": ("commit_bound(replica, end) : end", "replica->log.commit : end"),
    "torn-block-counts-as-a-copy": ("peer->status.flags & REPLICA_DAMAGED_TAIL", "false"),
    "torn-block-protects-its-successor": ("bound <= hole->end", "bound < hole->end"),
    "stale-read": ("replica->read_end = UINT64_MAX;", ""),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_simulation_finds(mistake, tmp_path):
    right, wrong = MISTAKES[mistake]
    text = "".join((SERVICES / f"replay/replication/{name}.c").read_text() for name in ("replica", "view", "transfer"))
    assert text.count(right) == 1
    (tmp_path / "mutant.c").write_text(text.replace(right, wrong))
    subprocess.run(["cc", "-O1", "-D_GNU_SOURCE", "-DREPLICA_HISTORY_MAX=3", "-DREPLICA_JUMP=1024", f"-I{SERVICES}",
                    f"-I{SOURCE}/numa/base/include", f"-I{SOURCE}/tests/support",
                    SOURCE / "tests/core_services/replay/replication_sim.c",
                    SOURCE / "tests/core_services/replay/replication_model.c",
                    "mutant.c", BUILD / "libweft.so", f"-Wl,-rpath,{BUILD}"], cwd=tmp_path, check=True)
    # It stops at the first violation. The rarest mistake shows in about one of 1,000 runs.
    done = subprocess.run([tmp_path / "a.out", "30000"], capture_output=True, text=True)
    print(done.stdout)
    assert "violated" in done.stdout
