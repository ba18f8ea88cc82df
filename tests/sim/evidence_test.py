"""Checks that the scenarios and tests which the protocol's rules name as their evidence exist."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]

scenarios = {path.stem for path in ROOT.glob("tests/sim/scenarios/*/*.scenario")}
tests = "".join(re.sub(r'"\s*\n\s*"', "", path.read_text()) for path in ROOT.glob("tests/**/*_test.cpp"))

checked = 0
missing = []
for path in sorted([*ROOT.glob("lib/core/swim/**/*.?pp"), *ROOT.glob("lib/components/balancer/*.?pp")]):
    text = re.sub(r"\n\s*///? ", " ", path.read_text())
    for evidence in re.findall(r'Evidence: ((?:"[^"]*"|[^."])*)', text):
        named_tests = re.findall(r'"[^"]*"', evidence)
        lists = re.findall(r"the scenarios? (?!in )([\w-]+(?: and (?!the )[\w-]+)*)", evidence)
        named_scenarios = [name for names in lists for name in names.split(" and ")]
        checked += len(named_tests) + len(named_scenarios)
        missing += [f"{path.relative_to(ROOT)}: no test is called {name}" for name in named_tests if name not in tests]
        missing += [f"{path.relative_to(ROOT)}: no scenario is called {name}"
                    for name in named_scenarios if name not in scenarios]

print("\n".join(missing) or f"All {checked} scenarios and tests exist.")
sys.exit(1 if missing or checked == 0 else 0)
