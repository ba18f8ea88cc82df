"""Fails if the table in settings.md lacks an option that the headers have."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

# For each part of the table, the headers and the structs that it covers.
PARTS = {
    "lifering::options": [("cluster/options", name) for name in ("options", "protocol_options", "limit_options", "health_options")],
    "ownership_options": [("ownership", "ownership_options")],
    "cache_node_options": [("cache/options", "cache_node_options")],
    "cache_options": [("cache/options", "cache_options")],
    "balancer_options": [("balancer", "balancer_options")],
}


def fields_of(header, struct):
    text = (ROOT / f"include/lifering/{header}.hpp").read_text()
    body = re.search(rf"^struct (?:LIFERING_API )?{struct} {{\n(.*?)^}};", text, re.M | re.S)[1]
    fields = re.findall(r"^  (?!//|friend)\w[\w:<>]* (\w+)(?:{| = )", body, re.M)
    assert fields, struct
    return fields


_, *pieces = re.split(r"^\| \*\*`([\w:]+)`\*\*.*$", (ROOT / "examples/guide/settings.md").read_text(), flags=re.M)
listed = {part: re.findall(r"\w+", " ".join(re.findall(r"`.*?`", " ".join(re.findall(r"^\|(.*?)\|", rows, re.M)))))
          for part, rows in zip(pieces[::2], pieces[1::2])}
sys.exit("\n".join(f"settings.md lacks {struct}::{field}" for part, structs in PARTS.items() for header, struct in structs
                   for field in fields_of(header, struct) if field not in listed[part]) or None)
