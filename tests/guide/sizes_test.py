"""The table in the guide's index must state how many lines of code each component has, without comments and empty lines, to within a tenth."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMPONENTS = {
    "ownership": ["lib/components/ownership", "include/lifering/ownership*"],
    "cache": ["lib/components/cache", "include/lifering/cache*"],
    "balancer": ["lib/components/balancer", "include/lifering/balancer*"],
    "control": ["lib/components/control", "lib/proxies", "include/lifering/control*"],
    "client": ["lib/components/client", "include/lifering/ring_client*"],
    "testing": ["lib/components/testing", "include/lifering/testing*"],
    "compat": ["lib/components/compat", "include/lifering/compat*"],
    "http": ["lib/components/http", "include/lifering/http*"],
    "grpc": ["include/lifering/grpc*", "include/lifering/detail/grpc*"],
    "Command-line tools": ["lib/programs"],
    "lifering": ["lib", "include"],  # Whatever is left.
}

page = (ROOT / "examples/guide/README.md").read_text()
counted, wrong = set(), []
for component, patterns in COMPONENTS.items():
    places = [place for pattern in patterns for place in ROOT.glob(pattern)]
    files = {file for place in places for file in (place, *place.rglob("*")) if file.suffix in (".cpp", ".hpp", ".proto", ".js", ".lua")}
    lines = sum(len(re.findall(r"^ *(?!//|--)\S", file.read_text(), re.M)) for file in files - counted)
    counted |= files
    print(f"{component}: {lines} lines")
    stated = re.search(rf"^\| (?:`lifering::)?{component}\b[^|]*\| +([\d,]+) +\|", page, re.M)
    if not stated or abs(int(stated[1].replace(",", "")) - lines) > lines / 10:
        wrong.append(f"{component} has {lines} lines, but the index says {stated and stated[1]}")
assert not wrong, "\n".join(wrong)
