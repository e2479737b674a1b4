#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Usage: tests/compat/abi.py PREFIX > DESCRIPTION

Describes the binary interface of an installed weft, one "kind name: value" per line.

Symbols come from the libraries. Types come from the public headers, compiled with debug info and read by abidw, so the
libraries need none. The comparison is done here because abidiff's suppressions cannot tell a field that was appended
from one in the old tail padding.
"""
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

COMPOUNDS = {"class-decl": "struct", "union-decl": "union", "enum-decl": "enum"}
PROBE = "abi_probe_"


def output(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def exported(library):
    """Maps each symbol to its soname and version, as in libweft.so.0@WEFT_0. Private ones promise nothing."""
    soname = re.findall(r"soname: \[(.*)\]", output("readelf", "-d", library))[0]
    lines = [line.split() for line in output("nm", "-D", "--defined-only", library).splitlines()]
    symbols = [name.partition("@") for _, kind, name in lines if kind != "A" and "@WEFT_PRIVATE_" not in name]
    return {name: f"{soname}@{version.lstrip('@')}" for name, _, version in symbols}


def read_headers(include_dir, symbols):
    """Returns abidw's XML for the headers, with a variable for each declared symbol and an enum for each constant."""
    source = "".join(f"#include <weft/{header.name}>\n" for header in sorted(include_dir.glob("weft/*.h")))
    gcc = ("gcc", "-std=gnu17", "-w", f"-I{include_dir}", "-xc", "-")
    text = output(*gcc, "-E", "-dD", input=source)
    for name in sorted(set(symbols) & set(re.findall(r"\w+", text))):
        source += f"__typeof__({name}) *{PROBE}{name};\n"
    for name in re.findall(r"^#define (WEFT_(?!VERSION_)\w+) [-(]*(?:\d|U?INT\d|WEFT_\w+ [-+*/|<])", text, re.M):
        source += f"enum {PROBE}{name} {{ {PROBE}value_{name} = {name} }};\n"
    with tempfile.NamedTemporaryFile(suffix=".so") as probe:
        output(*gcc, "-g", "-fno-eliminate-unused-debug-types", "-shared", "-fPIC", "-o", probe.name, input=source)
        return ElementTree.fromstring(output("abidw", "--load-all-types", probe.name))


class Types:
    """Spells abidw's types with typedefs resolved."""

    def __init__(self, corpus):
        self.by_id = {node.get("id"): node for node in corpus.iter() if node.get("id")}

    def target(self, node):
        return self.by_id[node.get("type-id")]

    def of(self, node):
        return "..." if node.get("is-variadic") else self.spell(self.target(node))

    def fields(self, node):
        for member in node.findall("data-member"):
            variable = member.find("var-decl")
            yield variable.get("name"), int(member.get("layout-offset-in-bits", 0)) // 8, self.of(variable)

    def spell(self, node):
        if node.tag == "type-decl":
            return node.get("name")
        if node.tag == "typedef-decl":
            return self.of(node)
        if node.tag == "pointer-type-def":
            return self.of(node) + "*"
        if node.tag == "qualified-type-def":
            return " ".join([self.of(node)] + [word for word in ("const", "volatile") if node.get(word)])
        if node.tag == "array-type-def":
            return self.of(node) + "".join(f"[{part.get('length')}]" for part in node.findall("subrange"))
        if node.tag == "function-type":
            return f"{self.of(node.find('return'))}({', '.join(self.of(p) for p in node.findall('parameter'))})"
        if node.get("is-anonymous"):
            fields = "; ".join(f"{name} at {offset} {kind}" for name, offset, kind in self.fields(node))
            return f"{COMPOUNDS[node.tag]} {{{fields}}}"
        return f"{COMPOUNDS[node.tag]} {node.get('name')}"


def describe(include_dir, libraries):
    """Returns the interface as a dictionary from "kind name" to a value."""
    symbols = {name: where for library in libraries for name, where in exported(library).items()}
    corpus = read_headers(include_dir, symbols)
    types = Types(corpus)
    facts = {f"symbol {name}": f"{where} undeclared" for name, where in symbols.items()}
    for node in corpus.iterfind("abi-instr/*"):
        name = node.get("name", "")
        if node.tag == "var-decl" and name.startswith(PROBE):
            name = name.removeprefix(PROBE)
            facts[f"symbol {name}"] = f"{symbols[name]} {types.of(types.target(node))}"
        elif node.tag == "enum-decl":
            for enumerator in node.findall("enumerator"):
                constant = enumerator.get("name").removeprefix(PROBE + "value_")
                if constant.startswith("WEFT_"):
                    facts[f"constant {constant}"] = enumerator.get("value")
            if name.startswith("weft_"):
                facts[f"enum {name}"] = str(int(types.target(node.find("underlying-type")).get("size-in-bits")) // 8)
        elif node.tag in COMPOUNDS and name.startswith("weft_") and not node.get("is-declaration-only"):
            facts[f"struct {name}"] = str(int(node.get("size-in-bits")) // 8)
            for field, offset, kind in types.fields(node):
                facts[f"field {name}.{field or f'(anonymous at {offset})'}"] = f"{offset} {kind}"
    return facts


def describe_installed(include_dir, lib_dir):
    """Covers every library that programs link. Modules, which libweft loads itself, have no version suffix."""
    return describe(include_dir, sorted(lib_dir.glob("libweft*.so.?")))


def can_grow(old, struct):
    # Every function that fills a weft_cache_entry takes its size, and its released header says that it grows.
    # So does that of weft_recording_info, which only the library creates.
    return struct in ("weft_cache_entry", "weft_recording_info") or old.get(f"field {struct}.size", "").startswith("0 ")


def incompatibilities(old, new):
    """Lists what in NEW breaks a program that was built against OLD."""
    found = []
    for key, value in old.items():
        kind, name = key.split(" ", 1)
        if key not in new:
            found.append(f"{key} was removed")
        elif new[key] != value and not (kind == "struct" and can_grow(old, name) and int(new[key]) > int(value)):
            found.append(f"{key} changed from {value} to {new[key]}")
    for key in new.keys() - old.keys():
        kind, name = key.split(" ", 1)
        struct = name.partition(".")[0]
        if kind != "field" or f"struct {struct}" not in old:
            continue
        offset, old_size = int(new[key].split()[0]), int(old[f"struct {struct}"])
        if not can_grow(old, struct):
            found.append(f"{key} was added to a struct without a size field")
        elif offset < old_size:
            found.append(f"{key} was added at offset {offset}, within the old size of {old_size}")
    return sorted(found)


def load(path):
    return dict(line.split(": ", 1) for line in path.read_text().splitlines())


def main():
    if len(sys.argv) != 2 or not Path(sys.argv[1], "include/weft").is_dir():
        sys.exit(__doc__)
    prefix = Path(sys.argv[1])
    facts = describe_installed(prefix / "include", next(prefix.glob("lib*/**/libweft.so")).parent)
    for key in sorted(facts):
        print(f"{key}: {facts[key]}")


if __name__ == "__main__":
    main()
