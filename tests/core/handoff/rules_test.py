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
TESTS = ["keeper_test.cpp", "legacy_test.cpp", "machine_test.cpp", "merge_test.cpp", "random_runs_test.cpp", "simulator.cpp"]

# The rule, its file, its code, and what replaces the code.
RULES = [
    ("only the owner opens a segment", "state/holdings", "is_active = at.is_owned && at.live", "is_active = at.live"),
    ("a doubted copy is closed", "state/holdings", "at.live && at.live->belief <= trust::unsure;", "at.live;"),
    ("a token's keys wait until it is merged", "state/holdings", "is_active && !is_unmerged", "is_active"),
    ("so do those of a copy whose rival is known", "state/holdings", " && !at.live->has_rival;", ";"),
    ("a new copy reports a loss", "state/holdings", ".lost_at = context_.now});", ".lost_at = {}});"),
    ("a backup replaces a lost copy", "state/holdings", "if (at.stored) return promote(segment);", "at.stored.reset();"),
    ("a promotion reports a loss", "state/holdings", "  past.lost_at = context_.now;\n  past.side", "  past.side"),
    ("a promotion begins a term", "state/holdings", "  past.term = context_.random_id();", ""),
    ("the time of a loss travels", "state/holdings", "entrance.lost_at = past.lost_at;", ""),
    ("a failed save is reported", "state/holdings", "ended->content.past.lost_at = context_.now;", ""),
    ("a failed restore is reported", "state/holdings",
     "  context_.objects.gates[segment].lost_at = context_.now;\n  context_.note_loss", "  context_.note_loss"),
    ("a conflict is reported", "state/holdings", "if (merged.has_conflict) ours.past.lost_at = context_.now;", ""),
    ("a capture waits for locks", "state/holdings", "if (running->locked > 0) return std::nullopt;", ""),
    ("a token carries its holder's doubt", "state/holdings", "past.is_doubted ? trust::doubted : trust::sure", "trust::sure"),
    ("a doubt renews the wait", "state/holdings", "    at.waiting_since = context_.now;\n    if (!at.live)", "    if (!at.live)"),
    ("a doubt lasts until the merge", "state/holdings", "  if (at.live && at.stored) return;\n", ""),
    ("a sender gives up its token", "state/holdings", "  at.is_token = false;\n  at.given_to = to;", "  at.given_to = to;"),
    ("a rejected token is taken back", "state/holdings", "  if (was_refused) {", "  if (false) {"),
    ("stored copies merge", "state/holdings", "if (at.stored && (at.is_token || !arrived", "if (false && (at.is_token || !arrived"),
    ("an erasure removes older objects", "state/copy", "removes(each.at) ? fate::erased : fate::survives", "fate::survives"),
    ("a forgotten erasure still counts", "state/copy", "&& removes(own_.forgotten))", "&& false)"),
    ("an erasure removes what its copy has had", "state/copy", "(has_seen(theirs) || at.stamp", "(at.stamp"),
    ("an unconfirmed erasure yields", "state/copy", "&& !yields &&", "&&"),
    ("a confirmed erasure prevails", "state/copy", " || outranks)", ")"),
    ("a change that the other has seen yields", "state/copy", "is_own_seen != is_other_seen ? is_other_seen : ", ""),
    ("confirmed changes prevail", "state/copy", "std::tuple(has_confirmed_, own_.side", "std::tuple(own_.side"),
    ("then the larger side's do", "state/copy", "own_.side, own.used_at", "own.used_at"),
    ("merge() gets no common past", "state/copy", "has_common_past ?", "false ?"),
    ("the shortest delay sets the clock offset", "state/context", "std::min(offset_, now", "std::min(milliseconds::max(), now"),
    ("a pause begins a doubt", "machine", "  on_silence(before);", ""),
    ("a pause restarts the timeouts", "machine", "context_.resumed_at = now;", ""),
    ("an isolation begins a doubt", "machine", "if (before.is_isolated != cluster.is_isolated)", "if (false)"),
    ("a return begins a doubt", "machine", "if (news.has_return) on_return();", ""),
    ("the larger side keeps serving", "machine", "is_larger = roster_.is_larger();", "is_larger = false;"),
    ("being declared failed is reported", "machine", "held_.report_loss_everywhere();", ""),
    ("being declared failed begins a doubt", "machine", "held_.distrust(trust::doubted, 1);", ""),
    ("a drain waits until nobody may send", "machine", "unsent == 0 && survey_.has_no_senders()", "unsent == 0"),
    ("a drain waits until its backups are replaced", "machine", " && !audit_.has_needed_backup()", ""),
    ("a peer with another ring leaves the question open", "peers/survey", "if (owner != requester) return finding::unsettled;", ""),
    ("a holder says so", "peers/survey", "if (at.holds() || at.transit != 0) return finding::held;", ""),
    ("so does one that has just passed the segment on", "peers/survey", "if (may_be_elsewhere &&", "if (false &&"),
    ("a keeper shows its backup", "peers/survey", "return is_news &&", "return false &&"),
    ("a doubt voids earlier reports", "peers/survey", "  rounds_.clear();\n  witness_calls_", "  witness_calls_"),
    ("a round needs every report", "peers/survey", "is_valid = is_complete && ", "is_valid = "),
    ("a round asks whoever may have had the segment", "peers/survey", " && has_asked_all(reports, result)", ""),
    ("a peer's outdated record counts as sending", "peers/survey", "set_may_send(is_outdated || ", "set_may_send("),
    ("a witness must have known us throughout", "peers/survey",
     "if (std::cmp_less_equal(report.known_for()", "if (false && std::cmp_less_equal(report.known_for()"),
    ("a witness ends a pause's doubt", "peers/survey", "held_.revise(trust::paused, trust::sure);", ""),
    ("a holder's report renews the wait", "peers/survey", "if (found == finding::held || found == finding::backup)", "if (false)"),
    ("an owner gives up on silent peers", "peers/survey", " || waited >= max_silence)", ")"),
    ("a departure repeats the round that it held up", "peers/survey", "if (has_held_up) next", "if (false) next"),
    ("a round follows a backup's arrival", "peers/survey", "  evidence_known_at_ = context_.now + retry_delay;\n", ""),
    ("a drain polls a large cluster less often", "peers/survey", "2 * result.responses.size()", "0"),
    ("urgent segments go first", "peers/mover", "while (!urgent.empty() &&", "while (false &&"),
    ("a commit keeps its segment here", "peers/mover", "!mirror_.is_committing(segment) && ", ""),
    ("a sender gives up on a peer without the map", "peers/mover", "if (to.can == link::ability::no_map)", "if (false)"),
    ("a sender gives up on a silent peer", "peers/mover", "if (is_cut_off_from(owner)) abandon", "if (false) abandon"),
    ("only the owner accepts a token", "peers/intake", "if (!held_[segment].is_owned) return from", "if (false) return from"),
    ("a failed member's session ends", "peers/intake",
     "if (from.process != 0 && roster_.name_of(from.process) == nullptr) close(id);", ""),
    ("a keeper rejects a holder that lacks its changes", "peers/intake", " || !content.past.clock.covers(kept))", ")"),
    ("a keeper rejects a holder with another ring", "peers/intake",
     "if (last.owner() != context_.cluster.owner_of(segment))", "if (false)"),
    ("a renewal needs the objects", "peers/intake", "if (!kept.covers(content.past.clock))", "if (false)"),
    ("a backup stays until another exists", "peers/intake", " && mirror_.needs_no_other_backup(segment))", ")"),
    ("a backup with news is fetched", "peers/intake", "return from.reply.add_wanted(segment);", "return;"),
    ("the keeper is in another zone", "peers/mirror", "peer->second.zone == zone) continue;", "false) continue;"),
    ("a partitioned zone confirms nothing", "peers/mirror", "  if (is_cut_off) return nullptr;", ""),
    ("an unsure copy gets no new keeper", "peers/mirror", "at.live->is_trusted() ? chosen : nullptr", "chosen"),
    ("a silent keeper is replaced", "peers/mirror", "if (!to.is_silent) return &to;", "return &to;"),
    ("a slow keeper's backlog is limited", "peers/mirror", "0) >= context_.bounds.backlog) {", "0) >= SIZE_MAX) {"),
    ("a busy key builds up no queue", "peers/mirror", "must_wait ? defer(made) : send(made);", "send(made);"),
    ("a commit waits for its own change", "peers/mirror", "return each.stamp <= stamp;", "return true;"),
    ("a commit fails if a merge has undone it", "peers/mirror", "if (has_lost_changes) finish", "if (false) finish"),
]


def main(copy):
    library = BUILD / "lib/liblifering.a"
    if not library.exists():
        print("SKIPPED: this needs a static build")
        return 77
    sources = shutil.copytree(ROOT / "lib/core/handoff", copy / "handoff")
    generated = BUILD / "lib/core/handoff/generated"
    includes = [copy, ROOT / "lib/core", ROOT / "include", ROOT / "tests", generated]
    compiler = [os.environ.get("CXX", "c++"), "-std=c++23", "-O1", "-w", *(f"-I{each}" for each in includes)]
    libraries = subprocess.check_output(["pkg-config", "--libs", "protobuf-lite", "spdlog"], text=True).split()

    def compile_file(path):
        subprocess.run([*compiler, "-c", path, "-o", copy / f"{path.stem}.o"], check=True)

    def tests_pass():
        subprocess.run([*compiler, *sorted(copy.glob("*.o")), library, *libraries, "-o", copy / "tests"], check=True)
        try:
            return subprocess.run([copy / "tests", "--abort"], capture_output=True, timeout=900).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    (copy / "main.cpp").write_text("#define CATCH_CONFIG_MAIN\n#include <catch2/catch.hpp>\n")
    for path in copy / "main.cpp", *(HERE / name for name in TESTS):
        compile_file(path)
    # The library has the whole machine in one object, so none of it may come from there.
    for path in *sources.rglob("*.cpp"), *(generated / "handoff").glob("*.pb.cc"):
        if path.parent.name != "driver":
            compile_file(path)
    assert tests_pass(), "the tests fail with all rules"

    unneeded = []
    for rule, name, code, replacement in RULES:
        if sys.argv[2:] and not any(part in rule for part in sys.argv[2:]):
            continue
        path, compiled = sources / f"{name}.cpp", copy / f"{pathlib.Path(name).name}.o"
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
