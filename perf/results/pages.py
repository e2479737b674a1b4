# SPDX-License-Identifier: Apache-2.0
"""Turns tables into the marked blocks of the performance page and the README."""
import json
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

from cluster_bench import cpu
from cluster_bench.report import line, number
from runner import SOURCE

from .benchmarks import Run
from .figures import Figure, Table, Tables, Value, read_json

PAGE, README, PICTURES = "docs/reference/performance.md", "README.md", "docs/pictures"
SEPARATE = "cluster", "cpu"  # benchmarks whose parts name their own commit and machine
BLOCK = re.compile(r"(<!-- perf/publish: ([\w ]+) -->\n).*?(<!-- end -->)", re.DOTALL)
# For each table that has peers, how the list of where weft is behind links to it.
SECTIONS = {
    "udp": "[Between hosts over udp](#over-udp)", "busy": "[On busy cores](#on-busy-cores)",
    "dpdk": "[Over DPDK's memif](#over-dpdk)", "local": "[Within a host](#within-a-host)",
    "cpu": "[CPU time](#cpu-time-per-role)",
    "host": "[On pinned cores](#one-host)", "network": "[Without encryption](#over-networks)",
    "durable": "[Control plane](#the-control-plane)", "locks": "[Locks](#locks)", "topics": "[Topics](#topics)",
    "replay": "[Recorded topics](#topics)", "cache": "[Cache](#the-cache)", "jobs": "[Native jobs](#parallel-jobs)"}
INSTRUCTIONS = {
    "shm round trip": "64 B round trip on one host", "shm request": "64 B request and reply",
    "shm 32 requests": "32 B request and reply, 32 in flight", "shm burst": "64 B message, batched by `weft_send_more`",
    "shm send_many": "64 B message, batched by `weft_send_many`", "MPI, pml ob1": "8 B `MPI_Send` and `MPI_Recv`",
    "MPI, pml cm": "the same, with `--pml=cm`", "udp round trip": "64 B round trip over udp",
    "dpdk round trip": "64 B round trip over DPDK", "dpdk sender": "sending one packet over DPDK",
    "dpdk receiver": "receiving one packet over DPDK"}
PLOT = """set terminal svg size 900,420 dynamic font 'sans-serif,13' background '#ffffff' noenhanced
set title 'Between hosts with the shipped settings: above 1, weft is faster than its peer'
set datafile separator '|'
set logscale y 2
set offsets 0.5, 0.5, graph 0.05, graph 0.05
set format y '%.3gx'
set grid
set key below Left reverse samplen 1
$speed <<END
{rows}
END
plot for [i=1:3] $speed using ($0 + (i - 2) * 0.12):i + 1 with points pointtype 3 + 2 * i pointsize 1.2 \\
    title word("udp 'udp, busy cores' 'DPDK memif'", i), \\
    $speed using 0:(1):xtic(1) with dots notitle, 1 linecolor 'black' notitle
"""


def cells(figure: Figure) -> list[str]:
    def text(value: Value | None) -> str:
        return number(value.median, f" {figure.unit}") if value else figure.failure

    ratio = ""
    if figure.ratio is not None:
        ratio = number(figure.ratio, "x")
        ratio = (f"**{ratio}**" if figure.is_behind else ratio) + " †" * figure.overlaps
    rounds = str(figure.rounds) if figure.is_complete else ""
    if figure.unit == "x":
        return [figure.label, "", figure.peer, "", ratio or figure.failure, rounds]
    theirs = text(figure.theirs) if figure.peer and figure.ours else ""
    return [figure.label, text(figure.ours), figure.peer, theirs, ratio, rounds]


def markdown(figures: list[Figure], title: str = "measurement", has_rounds: bool = True) -> str:
    """Leaves out empty columns."""
    rows = [cells(figure) for figure in figures]
    used = [column for column in range(6 if has_rounds else 5) if any(row[column] for row in rows)]
    heading = [title, "weft", "peer" if 1 in used else "relative to", "its result", "ratio", "rounds"]
    rule = "|" + "".join("---|" if column in (0, 2) else "--:|" for column in used)
    first, *rest = (line(*(row[column] for column in used)) for row in (heading, *rows))
    return "\n".join([first, rule, *rest])


def behind(tables: Tables, page: str) -> str:
    """A section without a new table keeps its line on the page."""
    lines = []
    for name, section in SECTIONS.items():
        if name not in tables:
            lines += [kept for kept in page.splitlines() if kept.startswith(f"- {section}: ")]
        elif labels := [figure.label + " †" * figure.overlaps for figure in tables[name].values() if figure.is_behind]:
            lines.append(f"- {section}: {'; '.join(labels)}.")
    return "\n".join(lines) or "No peer was ahead in what this run measured."


def header(runs: dict[str, Run], name: str = "") -> str:
    runs = {name: runs[name]} if name in runs else runs
    origin, dates = next(iter(runs.values())).origin, sorted({run.date for run in runs.values()})
    return ("**A quick run, whose figures mean nothing.** " * origin.is_quick
            + f"Measured on {' and '.join(dates)} with a {origin.build_type.lower()} build of commit `{origin.commit}`"
            + " with uncommitted changes" * origin.has_changes + f", on {origin.machine}.")


def chosen(table: Table, suffix: str, *keys: str) -> list[Figure]:
    return [replace(table[key], label=table[key].label + suffix) for key in keys]


def readme_blocks(tables: Tables, runs: dict[str, Run]) -> dict[str, str]:
    def block(name: str, *parts: tuple[str, list[Figure]]) -> str:
        return "\n\n".join([header(runs, name), *(markdown(rows, title, has_rounds=False) for title, rows in parts)])

    blocks = {}
    if "udp" in tables:
        between = chosen(tables["udp"], "", "stream", "request", "topic", "fetch", "mpi-stream")
        blocks["cluster"] = block("cluster", ("between hosts, encrypted over UDP", between),
                                  ("within a host", chosen(tables["local"], "", "mpi-latency")))
    if "cpu" in tables:
        costs = chosen(tables["cpu"], "", "request/udp", "request/memif", "stream/udp", "stream/memif")
        blocks["cpu"] = block("cpu", ("CPU time on both hosts", costs))
    if "host" in tables:
        pinned = chosen(tables["host"], ", pinned", "64 B round trip", "64 B message rate, unbatched",
                        "1 MiB throughput, zero-copy")
        blocks["host"] = block("host", ("on one host", pinned))
    return blocks


def plot_cluster(tables: Tables, path: Path) -> None:
    def speed(figure: Figure) -> str:
        return str(figure.ratio ** (-1 if figure.unit == "µs" else 1)) if figure.ratio else "NaN"

    names = {"stream": "stream", "request": "request", "topic": "topic", "fetch": "cache fetch",
             "mpi-latency": "MPI round trip", "mpi-stream": "MPI stream"}
    rows = ["|".join([name, *(speed(tables[table][key]) for table in ("udp", "busy", "dpdk"))])
            for key, name in names.items()]
    path.unlink(missing_ok=True)
    if any(figure.ratio for figure in tables["udp"].values()):
        path.write_text(subprocess.check_output(["gnuplot"], input=PLOT.format(rows="\n".join(rows)), text=True))


def pictures(tables: Tables, runs: dict[str, Run], folder: Path) -> dict[str, str]:
    """Replaces the plots, and returns their blocks. A plot without data is removed."""
    folder.mkdir(parents=True, exist_ok=True)
    if "udp" in tables:
        plot_cluster(tables, folder / "cluster.svg")
    for name in ("latency.svg", "bandwidth.svg") if "host" in tables else ():
        (folder / name).unlink(missing_ok=True)
        if "host" in runs and runs["host"].read(name):
            shutil.copyfile(runs["host"].directory / name, folder / name)
    return {f"{name} plot": f"![{text}](../pictures/{name}.svg)" if (folder / f"{name}.svg").exists() else ""
            for name, text in (("cluster", "Speed between hosts, relative to each peer"),
                               ("latency", "Round trips of 64 bytes by percentile"),
                               ("bandwidth", "Throughput by message size"))
            if ("udp" if name == "cluster" else "host") in tables}


def core_distance(runs: dict[str, Run]) -> str:
    document = read_json(runs["host"], "compare.json") if "host" in runs else {}
    if not document.get("states"):
        return ""
    state = document["states"][0]
    return (f"The [core distance](#method) was *{state}*: a cache line's round trip took "
            f"{document['lines_ns'][state]['median']:.0f} ns.")


def instructions() -> str:
    counts = json.loads((SOURCE / "perf/instructions.json").read_text())
    return "\n".join([line("operation", "instructions"), "|---|--:|",
                      *(line(label, f"{counts[name]:,}") for name, label in INSTRUCTIONS.items())])


def fill(text: str, blocks: dict[str, str], is_whole: bool) -> str:
    present = {found[2] for found in BLOCK.finditer(text)}
    if different := blocks.keys() ^ present if is_whole else blocks.keys() - present:
        raise RuntimeError(f"these blocks are missing from a page, or unknown: {', '.join(sorted(different))}")

    def filled(found: re.Match[str]) -> str:
        if found[2] not in blocks:
            return found[0]
        return found[1] + f"\n{blocks[found[2]]}\n\n" * bool(blocks[found[2]]) + found[3]

    return BLOCK.sub(filled, text)


def write(tables: Tables, runs: dict[str, Run], root: Path, is_whole: bool) -> None:
    """Takes the prose from the source tree, and writes the pages and plots under root.

    Unless is_whole, only the parts of these runs change, which must be among SEPARATE.
    """
    page, readme = ((SOURCE / name).read_text() for name in (PAGE, README))
    blocks = {name: markdown(list(table.values())) for name, table in tables.items()}
    blocks |= {f"{name} header": header(runs, name) for name in SEPARATE if is_whole or name in runs}
    blocks |= {"behind": behind(tables, page), **pictures(tables, runs, root / PICTURES)}
    if "cpu" in runs and (records := read_json(runs["cpu"], "cpu.json").get("rows")):
        blocks["cpu"] = cpu.markdown(records)
    if is_whole:
        peers = next(iter(runs.values())).origin.peers
        blocks |= {"header": header(runs), "distance": core_distance(runs),
                   "peers": peers and f"The peers' packages are {peers}.", "instructions": instructions()}
    texts = {PAGE: fill(page, blocks, is_whole), README: fill(readme, readme_blocks(tables, runs), is_whole)}
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
