# SPDX-License-Identifier: Apache-2.0
"""`weft analyze` on the files that people have, and the same detector in weftd."""
import json
import math
import subprocess
import time
from xml.etree import ElementTree

import pytest

from harness import BUILD, eventually

START = 1710338700  # 2024-03-13 14:05 UTC
PLAIN = "timestamp,value\n2024-03-13 14:05:00,1234.5\n2024-03-13 14:10:00,-2\n"
FORMATS = {
    "plain": PLAIN,
    "bom and crlf": "\ufeff" + PLAIN.replace("\n", "\r\n"),
    "utf-16": PLAIN.replace(",", "\t").encode("utf-16"),
    "utf-16 big endian": PLAIN.encode("utf-16-be"),
    "no header, reversed": "2024-03-13T14:10:00Z,-2\r2024-03-13T15:05:00+01:00,1.2345e3",
    "german excel": "sep=;\nBericht;\n\nZeit;Größe\n13.03.2024 14:05;1.234,5\n13.03.2024 14:10;-2\nSumme;1.232,5\n"
                    .encode("cp1252"),
    "french excel": "Date;Heure;Valeur\n13/03/2024;14:05:00;1\u202f234,5\n13/03/2024;14:10:00;\u22122\n;;\n",
    "american excel": 'When,Note,Load\n3/13/24 2:05 PM,"a, ""b""","1,234.5"\n3/13/24 2:10 PM,a,-2\n',
    "grafana": '"Time","cpu"\n1710338700000,1234.5 ms\n1710338800000,\n1710338900000,NaN\n1710339000000,-2 ms\n',
    "prometheus": "1710338700.000 1234.5\n1710339000.000 -2\n",
    "cloudwatch": "Id,m1\nStatusCode,Complete\nMessages,\n"
                  "Label,CPU\n2024/03/13 14:05:00,1234.5\n2024/03/13 14:10:00,-2",
    "month names": 'n|time|value\n1|Wed, 13 Mar 2024 14:05:00 GMT|1234.5\n2|March 13, 2024 9:10 am -0500|-2\n',
    "influxdb": "#group,false,true\n#datatype,long,dateTime:RFC3339\n#default,,\n,table,_start,_time,_value\n"
                ",0,2024-03-13T00:00:00Z,2024-03-13T14:05:00Z,1234.5\n,0,2024-03-13T00:00:00Z,2024-03-13T14:10:00Z,-2",
    "rrdtool": "   load\n\n1710338700: 1.2345000000e+03\n1710339000: -2.0000000000e+00\n1710339300: -nan\n",
    "date command": "Wed Mar 13 14:05:00 UTC 2024,1234.5\nWed Mar 13 02:10:00 PM UTC 2024,-2\n",
    "access log": "13/Mar/2024:14:05:00 +0000,1234.5\n13/Mar/2024:15:10:00 +0100,-2\n",
    "sadf": "".join(f"h;-1;2024-03-13 14:0{i}:00 UTC;LINUX-RESTART\t(2 CPU)\n# hostname;interval;timestamp;value\n"
                    f"h;300;2024-03-13 {row}\nh;-1;2024-03-13 14:06:00 UTC;COM backup\n"
                    for i, row in ((1, "14:05:00 UTC;1234.5"), (7, "14:10:00 UTC;-2"))),
    "units after spaces": "1710338700 1.2345 s\n1710339000 -2 ms\n",
    "joined files": PLAIN + PLAIN,
}
AMBIGUOUS = [
    ("t,v\n03/04/2024,1\n03/05/2024,2\n", "--date-order=mdy", "end", "2024-03-05T00:00:00Z"),
    ("t;v\n2024-03-13;1,234\n", "--decimal=comma", "forecast", [{"time": "2024-03-13T01:00:00Z", "value": 1.234}]),
    ("time,rx,tx\n2024-03-13,1,2\n", "--column=tx", "column", "tx"),
    ("time,v\n45364.5,1\n", "--time-unit=excel", "end", "2024-03-13T12:00:00Z"),
    ("t,id,v\n2024-03-13,a,1\n2024-03-13,b,2\n", "--average-duplicates", "duplicates", 1),
    ("t,Host,v\n2024-03-13 14:05:00,a,1\n2024-03-13 14:05:03,b,2\n", "--average-duplicates", "count", 2),
]


def analyze(data, *options):
    return subprocess.run([BUILD / "apps/weft/weft", "analyze", "-", *options], capture_output=True, timeout=60,
                          input=data if isinstance(data, bytes) else data.encode())


@pytest.mark.parametrize("name", FORMATS)
def test_formats(name):
    done = analyze(FORMATS[name], "--samples")
    assert done.returncode == 0, done.stderr
    samples = [(sample["unix_time"], sample["value"]) for sample in json.loads(done.stdout)["samples"]]
    assert samples == [(START, 1234.5), (START + 300, -2)]


@pytest.mark.parametrize("data, option, field, expected", AMBIGUOUS)
def test_an_ambiguous_file_names_the_option_that_settles_it(data, option, field, expected):
    refused = analyze(data)
    assert refused.returncode == 1 and option.split("=")[0] in refused.stderr.decode()
    assert json.loads(analyze(data, "--json", option).stdout)[field] == expected


@pytest.mark.parametrize("row, message", [
    ("2024-02-30 14:15:00,1", "is not a time"), ("2024-03-13 14:15:00 CST,1", "is not a time"),
    ("2024-03-13 14:15:00,many", "is not a number"), ("2024-03-13 14:15:00,1 KiB", "cannot be converted"),
    ("2024-03-13 14:15:00,1,5", "more cells"), ('2024-03-13 14:15:00,"1', "quote"),
])
def test_a_bad_row_is_named(row, message):
    error = analyze(f"{PLAIN}{row}\n2024-03-13 14:20:00,3\n").stderr.decode()
    assert "line 4" in error and message in error


@pytest.mark.parametrize("cells, unit, values", [
    ("1.70 ms|504 µs|0 s|2 mins", "µs", [1700, 504, 0, 120e6]), ("6.05 K|7 K", "", [6050, 7000]),
    ("0 B|900 MiB|1.5 GiB", "MiB", [0, 900, 1536]), ("5 kB/s|1.5 MB/s", "kB/s", [5, 1500]),
    ("5 c/s|1.7K c/s|2B c/s", "c/s", [5, 1700, 2e9]), ("3|1.5 Mil", "", [3, 1.5e6]), ("5 m|6 m", "m", [5, 6]),
    ("5 kb|1 mb", None, None), ("5 MB|1 Mb", None, None), ("5 s|1 m", None, None),
])
def test_scaled_units(cells, unit, values):
    done = analyze("".join(f"{START + i},{cell}\n" for i, cell in enumerate(cells.split("|"))), "--samples")
    if values is None:
        assert done.returncode == 1 and b"line 2" in done.stderr
    else:
        result = json.loads(done.stdout)
        assert result["unit"] == unit and [sample["value"] for sample in result["samples"]] == pytest.approx(values)


def test_one_report_and_one_device_of_sadf():
    def report(columns, *rows):
        return f"# hostname;interval;timestamp;{columns}\n" + "".join(
            f"h;300;2024-03-13 14:{minute}:00 UTC;{row}\n" for minute in (10, 15) for row in rows)

    data = report("CPU;%user", "-1;7") + report("IFACE;rxpck/s", "eth0;5")
    for column, value in (("%user", 7), ("rxpck/s", 5)):
        samples = json.loads(analyze(data, "--samples", f"--column={column}").stdout)["samples"]
        assert [sample["value"] for sample in samples] == [value, value]
    refused = analyze(report("IFACE;rxpck/s", "lo;0", "eth0;5"), "--column=rxpck/s")
    assert refused.returncode == 1 and b"IFACE" in refused.stderr


def test_a_limit_takes_a_unit():
    assert json.loads(analyze(FORMATS["grafana"], "--json", "--limit=2s").stdout)["limit"]["value"] == 2000
    assert analyze(FORMATS["grafana"], "--limit=2GiB").returncode == 2


def test_anomalies_forecast_limit_and_plots(tmp_path):
    def curve(i):
        return 100 + 50 * math.sin(i * math.pi / 144)
    data = "time,a<b\n" + "".join(f"{START + 300 * i},{curve(i) + 200 * (i == 1000):.2f}\n" for i in range(1440))
    result = json.loads(analyze(data, "--json", "--svg", tmp_path / "plot.svg").stdout)
    assert [(found["peak"], found["direction"]) for found in result["anomalies"]] == [("2024-03-17T01:25:00Z", "high")]
    assert result["forecast"][-1]["value"] == pytest.approx(curve(1439 + 12), abs=3)
    assert ElementTree.parse(tmp_path / "plot.svg").find("{*}circle") is not None
    assert analyze(data).stdout.count(b"!") >= 2
    ramp = "".join(f"{START + 60 * i},{i}\n" for i in range(60))
    assert json.loads(analyze(ramp, "--json", "--limit=120").stdout)["limit"]["reached"] == "2024-03-13T16:05:00Z"
    assert b"already reached the limit of 30" in analyze(ramp, "--limit=30").stdout
    weekly = "".join(f"{START + week * 7 * 86400},{week}\n" for week in range(30))
    assert b"is reached at 2024-12-18T14:0" in analyze(weekly, "--limit=40").stdout


def test_weftd_reports_an_anomaly_and_a_filling_quota(host, scratch):
    host.weftd("--founders", 1, "--data-dir", scratch / "data")
    host.await_cluster()
    host.run("weft", "config", "set", "-n", "weft", "adaptive/anomaly_metrics", "weft_store_used_*")
    host.run("weft", "config", "set", "-n", "weft", "adaptive/interval_ms", "50")

    def events(policy):
        lines = host.run("weft", "events", "query", f"weft.adaptive.{policy}", "--json").stdout.splitlines()
        return [json.loads(json.loads(line)["data"]) for line in lines if "weft_store_used" in line]

    # Each change is large beside all before it, and so an anomaly once the detector has seen enough samples.
    def grow():
        nonlocal size
        size += size // 2
        time.sleep(3)
        (scratch / "value").write_text("x" * size)
        host.run("weft", "config", "set", f"key{size}", "--string", "--file", scratch / "value")
        return events("anomaly")
    size = 100
    eventually(grow, "an anomaly")
    anomaly = events("anomaly")[0]
    assert anomaly["outcome"] == "advised" and "unusually high" in anomaly["summary"]
    assert anomaly["evidence"][0]["value"] > anomaly["evidence"][0]["baseline"]
    host.run("weft", "config", "set", "-n", "weft", "adaptive/anomaly", "off")
    eventually(lambda: events("anomaly")[-1]["outcome"] == "resolved", "the anomaly ends")

    used = int(anomaly["evidence"][0]["value"])
    host.run("weft", "config", "limits", "--quota", used)
    eventually(lambda: any("The storage quota" in event["summary"] for event in events("limit")), "a warning")
    host.run("weft", "config", "limits", "--quota", "1G")
    eventually(lambda: events("limit")[-1]["outcome"] == "resolved", "the warning ends")
