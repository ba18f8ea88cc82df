"""Fails if settings.md lacks an option that the headers have."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

# For each group of settings, the headers and the structs that it covers.
GROUPS = {
    "options": [("cluster/options", name) for name in ("options", "protocol_options", "limit_options", "health_options")],
    "run_options": [("cluster", "run_options")],
    "ownership_options": [("ownership", "ownership_options")],
    "cache_node_options": [("cache/options", "cache_node_options")],
    "cache_options": [("cache/options", "cache_options")],
    "state_map_options": [("state_map", "state_map_options")],
    "handoff_map_options": [("handoff_map", "handoff_map_options")],
    "grpc_options": [("grpc/options", "grpc_options")],
    "http_options": [("http", "http_options")],
    "balancer_options": [("balancer", "balancer_options")],
}


def fields_of(header, struct):
    text = (ROOT / f"include/lifering/{header}.hpp").read_text()
    body = re.search(rf"^struct (?:LIFERING_API )?{struct} {{\n(.*?)^}};", text, re.M | re.S)[1]
    fields = re.findall(r"^  (?!//|friend|using)\w[\w:<>]*(?:\(.*\)>)? (\w+)(?:{| = )", body, re.M)
    assert fields, struct
    return fields


# An option is listed if the first cell of a row, or an item of a list, quotes both its name and that of its group.
page = re.sub(r"\n +(?=[^ -])", " ", (ROOT / "examples/guide/settings.md").read_text())  # Unwraps the items.
entries = [set(re.findall(r"\w+", " ".join(re.findall(r"`.*?`", entry)))) for entry in re.findall(r"^[|-] ([^|\n]*)", page, re.M)]
sys.exit("\n".join(f"settings.md lacks {struct}::{field}" for group, structs in GROUPS.items() for header, struct in structs
                   for field in fields_of(header, struct) if not any({group, field} <= entry for entry in entries)) or None)
