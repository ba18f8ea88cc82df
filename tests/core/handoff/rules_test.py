"""Removes each rule of the handoff in turn, and requires that a test of its state machine then fails.

    rules_test.py BUILD_TREE [PART_OF_A_RULE]
"""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BUILD = pathlib.Path(sys.argv[1]).resolve()

# The rule, its file, its code, and what replaces the code.
RULES = [
    ("only the owner opens a segment", "holdings", "owned_[segment] && state == standing::held", "state == standing::held"),
    ("a sender forgets what it has packed", "holdings", "std::move(packed);\n  set_state(segment, standing::absent);",
     "std::move(packed);"),
    ("urgent segments go first", "holdings", "if (!is_full() && segment < copies_.size()", "if (false && segment < copies_.size()"),
    ("a new copy reports a loss", "holdings", "context_.objects.gates[segment].lost_at = context_.now;", ""),
    ("a conclusion spares moving segments", "holdings", "if (std::ranges::find(moving, segment) != moving.end()) continue;", ""),
    ("a copy that only some have witnessed has their side", "holdings", "ours.origin = origin;", ""),
    ("the time of a loss travels", "holdings", "if (!is_duplicate) entrance.lost_at = local(theirs.lost_at());", ""),
    ("a failed save is reported", "holdings", "if (!saved) {\n      entrance.lost_at = context_.now;", "if (!saved) {"),
    ("a failed restore is reported", "holdings", "continue;\n        entrance.lost_at = context_.now;", "continue;"),
    ("a copy keeps its side on another", "holdings", "is_foreign || is_duplicate ? origin", "false ? origin"),
    ("a copy's side is forgotten when ours changes", "holdings", "    each.origin.reset();", "    static_cast<void>(each);"),
    ("what arrives during a doubt is doubted", "holdings", "is_doubting_ && !is_duplicate ?", "false ?"),
    ("copies that meet report a loss", "holdings", "loses_writes ? context_.now", "false ? context_.now"),
    ("an unused copy passes on its loss", "holdings", "std::max(entrance.lost_at.load(), lost_at)", "entrance.lost_at.load()"),
    ("an unused copy yields", "sides", "if (was_used != other.was_used) return was_used;", ""),
    ("on one side, the newer copy remains", "sides", "return created_at > other.created_at;", "return false;"),
    ("the larger side's copy remains", "sides", "return members.size() > other.members.size();", "return false;"),
    ("equal sides are ordered", "sides", "return members < other.members;", "return false;"),
    ("a peer joins our side only after a survey", "survey", "if (moving.empty()) sides_.admit_peers();", "sides_.admit_peers();"),
    ("a pause begins a doubt", "machine", "context_.resumed_at = now;\n  begin_doubt();", "context_.resumed_at = now;"),
    ("a pause restarts the timeouts", "machine", "context_.resumed_at = now;", ""),
    ("a return begins a doubt", "machine", "else if (has_return || (", "else if (("),
    ("the end of an isolation begins a doubt", "machine", "before.is_isolated && !cluster.is_isolated", "false"),
    ("a return ends the larger side's doubt", "machine", "held_.end_doubt();", ""),
    ("the larger side needn't doubt", "machine", "if (sides_.is_healing() && sides_.is_larger()) return;", ""),
    ("being declared failed is reported", "machine", "held_.report_loss_everywhere();", ""),
    ("being declared failed begins a doubt", "machine", "  begin_doubt(awaits_returns", "  if (false) begin_doubt(awaits_returns"),
    ("such a doubt waits for the lost peers", "machine", "sides_.has_lost_peers() && !sides_.is_healing()", "false"),
    ("a doubt voids earlier rounds", "machine", "survey_.restart(earliest_end);",
     "if (earliest_end != instant{}) survey_.restart(earliest_end);"),
    ("a drain waits until nobody may send", "machine", "!has_homeless &&\n              survey_.has_no_senders()", "!has_homeless"),
    ("a peer's outdated record counts as sending", "survey", "is_outdated || held_", "held_"),
    ("a transfer in progress counts as sending", "survey", " || sender_.is_sending_to(from)", ""),
    ("a conclusion requires equal views", "survey", "report.view() != view_checksum_ || ", ""),
    ("a conclusion requires two rounds", "survey", "if (found && previous_ && previous_->versions == found->versions) {",
     "if (found && (previous_ = found)) {"),
    ("a conclusion is only for an unchanged view", "survey", "std::ranges::find(poll.concluded(), version_) != poll.concluded().end()",
     "!poll.concluded().empty()"),
    ("a holder's response renews the wait", "survey", "std::ranges::any_of(report.moving(), is_awaited)) renew", "false) renew"),
    ("an owner gives up on unresponsive peers", "survey", "held_.conclude({}, side_of(witnesses));", ""),
    ("one member surveys for all", "survey", "std::max(next, others_survey_until_)", "next"),
    ("a refused transfer is taken back", "sender", "held_.install(transfer, milliseconds(0));", "{}"),
    ("a sender gives up on an unresponsive peer", "sender", "context_.time_since(*to.unanswered_since) >= max_silence", "false"),
    ("a sender gives up on a peer without the map", "sender", "if (!result.declined.empty())", "if (false)"),
    ("a sender gives up on a failed peer", "sender", "!context_.cluster.peers.contains(peer);", "false;"),
    ("an old ticket is renewed", "sender", "context_.now >= to.responded_at + max_silence", "false"),
    ("chunks shrink after a timeout", "sender", "to.chunk_size / 8", "to.chunk_size"),
    ("only the owner accepts a transfer", "receiver", "return held_.owns(each.number());", "return each.number() < 8;"),
    ("a repeated chunk gets the same verdict", "receiver", "chunk.transfer() > from.transfer",
     "chunk.transfer() > from.transfer || from.size == 0"),
    ("the shortest delay sets the clock offset", "receiver", "std::min(from.clock_offset, ", "std::min(milliseconds::max(), "),
    ("a stalled transfer is refused", "receiver", "each.size == 0 || ", "true || "),
]


def main(copy):
    library = BUILD / "lib/liblifering.a"
    if not library.exists():
        print("SKIPPED: this needs a static build")
        return 77
    sources = shutil.copytree(ROOT / "lib/core/handoff", copy / "handoff")
    includes = [copy, ROOT / "lib/core", ROOT / "include", ROOT / "tests", BUILD / "lib/core/handoff/generated"]
    compiler = [os.environ.get("CXX", "c++"), "-std=c++23", "-O1", "-w", *(f"-I{each}" for each in includes)]
    libraries = subprocess.check_output(["pkg-config", "--libs", "protobuf-lite", "spdlog"], text=True).split()

    def compile_file(path):
        subprocess.run([*compiler, "-c", path, "-o", copy / f"{path.stem}.o"], check=True)

    def tests_pass():
        subprocess.run([*compiler, *copy.glob("*.o"), library, *libraries, "-o", copy / "tests"], check=True)
        try:
            return subprocess.run([copy / "tests", "--abort"], capture_output=True, timeout=300).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    (copy / "main.cpp").write_text("#define CATCH_CONFIG_MAIN\n#include <catch2/catch.hpp>\n")
    for path in copy / "main.cpp", HERE / "machine_test.cpp", HERE / "random_runs_test.cpp", HERE / "simulator.cpp":
        compile_file(path)
    for name in {rule[1] for rule in RULES}:
        compile_file(sources / f"{name}.cpp")
    assert tests_pass(), "the tests fail with all rules"

    unneeded = []
    for rule, name, code, replacement in RULES:
        if sys.argv[2:] and not any(part in rule for part in sys.argv[2:]):
            continue
        path, compiled = sources / f"{name}.cpp", copy / f"{name}.o"
        text, original = path.read_text(), compiled.read_bytes()
        assert text.count(code) == 1, f"{name}.cpp has the code of the rule \"{rule}\" {text.count(code)} times"
        path.write_text(text.replace(code, replacement))
        compile_file(path)
        if tests_pass():
            unneeded.append(rule)
            print("no test needs the rule:", rule, flush=True)
        path.write_text(text)
        compiled.write_bytes(original)
    return len(unneeded) > 0


with tempfile.TemporaryDirectory() as directory:
    sys.exit(main(pathlib.Path(directory)))
