"""Collects the licences and notices of the crates that are linked into the binary."""

import json
import os
import re
from pathlib import Path

from commands import run

LICENCE_FILE = re.compile(r"(licen[cs]e|unlicense|copying|copyright|notice)(?!.*\.(rs|py|sh)$)", re.IGNORECASE)
# The terms of the data demand that each copy names its owner and the terms. Only the build uses the crate, so the list of crates lacks it.
EPSG_NOTICE = Path(__file__).with_name("EPSG-NOTICE").read_text(encoding="utf-8")
# The generated stemmers are in a crate of ours.
SNOWBALL_LICENCE = Path(__file__).resolve().parents[2] / "sql/types/src/text_search/snowball/generated/COPYING"


def linked_crates(triple):
    """Returns the metadata of other authors' crates, without those that only tests and the build use."""
    tree = run("cargo", "tree", "--locked", "--target", triple, "-p", "alluvium", "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    crates = json.loads(run("cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", triple))["packages"]
    return [crate for crate in crates if crate["source"] and (crate["name"], crate["version"]) in linked]


def texts_of(crate):
    """Returns a crate's licence texts. Those in its subdirectories belong to bundled C libraries, such as jemalloc."""
    folders = os.walk(Path(crate["manifest_path"]).parent)
    paths = sorted(Path(folder, name) for folder, _, names in folders for name in names if LICENCE_FILE.match(name))
    return [path.read_text(encoding="utf-8", errors="replace").strip() for path in paths]


def collect(triple):
    """Returns the notice for the EPSG's data, a list of the crates, and each distinct text once."""
    lines = [EPSG_NOTICE, "Alluvium contains Rust's standard library (MIT OR Apache-2.0) and the following crates.", ""]
    numbers = {SNOWBALL_LICENCE.read_text(encoding="utf-8").strip(): 1}
    for crate in linked_crates(triple):
        own = sorted({numbers.setdefault(text, len(numbers) + 1) for text in texts_of(crate)})
        authors = ", ".join(crate["authors"]) or "its contributors"
        reference = f"texts {', '.join(map(str, own))}" if own else f"by {authors}; the crate includes no text"
        lines.append(f"{crate['name']} {crate['version']}: {crate['license']} ({reference})")
    lines.append("The stemmers that Snowball has generated: BSD-3-Clause (text 1)")
    lines += [f"\n======== Text {number} ========\n\n{text}" for text, number in numbers.items()]
    return "\n".join(lines) + "\n"
