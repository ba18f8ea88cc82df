#!/usr/bin/env python3
"""Measures the tests: plants faults in a copy of lib/, and prints those that no test notices.

    python3 tests/mutants.py SEED COUNT [--under lib/core/swim ...] [--preset short]

A mutant is a changed comparison, a negated condition or a dropped statement in a .cpp file. All mutants are compiled
into one build, each behind a switch that the variable LIFERING_MUTANT turns on ("mutant schemata", Untch, Offutt and
Harrold 1993). The tests run once with all switches off, which shows that they pass and which mutants each of them
reaches. Then each mutant is turned on for the tests that reach it, until one fails.

With the preset `short`, only the tests of the short run count.

The copy and its build stay in build/mutants. To try a survivor manually, set LIFERING_MUTANT to its number there.
"""

import argparse
import concurrent.futures
import dataclasses
import json
import os
import pathlib
import random
import re
import resource
import shutil
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
PROCESSORS = len(os.sched_getaffinity(0))

# These tests build their own copy of the library, don't run it, or need the machine alone.
LABELS_LEFT_OUT = ["package", "release", "bench", "chaos", "hosts"]
SLOWEST_TEST = 90  # Seconds. A test that takes longer without a mutant is left out.
MAX_MEMORY = 6 << 30  # Bytes for one process, since a mutant may allocate in an endless loop.

# The switch. It neither allocates nor changes errno, since some tests count the one and some conditions read the other.
SWITCH = """
#pragma once
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
template <int number>
bool lifering_mutant_is_on() {
  static const bool is_on = [] {
    const int saved = errno;
    if (const char* path = getenv("LIFERING_MUTANTS_REACHED")) {
      char line[16];
      const int file = open(path, O_WRONLY | O_APPEND | O_CREAT, 0666);
      if (file >= 0 && write(file, line, snprintf(line, sizeof line, "%d\\n", number))) close(file);
    }
    const char* chosen = getenv("LIFERING_MUTANT");
    errno = saved;
    return chosen != nullptr && atoi(chosen) == number;
  }();
  return is_on;
}
#define MUTANT(number) (!__builtin_is_constant_evaluated() && ::lifering_mutant_is_on<number>())
"""


@dataclasses.dataclass
class Mutant:
    """Replaces text[start:end] of one file by `switched`, in which SWITCH_NAME stands for the mutant's switch."""

    path: str
    line: int
    start: int
    end: int
    switched: str
    description: str
    number: int = 0

    def __str__(self):
        return f"{self.number:4}  {self.path}:{self.line}: {self.description}"


# Finding the places to mutate. This relies on the layout of clang-format, which puts spaces around a comparison but not
# around the brackets of a template. The compiler rejects what these patterns mistake.

SWITCH_NAME = "THIS_MUTANT"
COMMENT = r"//[^\n]*|/\*.*?\*/"
LITERAL = r'R"(\w*)\(.*?\)\1"|"(?:\\.|[^"\\\n])*"|(?<!\w)\'(?:\\.|[^\'\\\n])+\''
OTHER_COMPARISON = {"<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "=="}
END_OF_OPERAND = re.compile(r"&&|\|\||[,;?]|(?<=\s):(?=\s)|(?<=\s)[-+*|&^]?=(?=\s)|\breturn\b")
STATEMENT = re.compile(r"(?:(?<=[;{}]\n)|(?<=\s\n)) +((?:return|break|continue);|[*+-]*[a-z_][^\s;]*(?:[(;]| [-+*/|&^]?= ))")
NOT_A_STATEMENT = re.compile(r"(?:[\w:]+<[^(]*[^-]>|using|template|operator)\b.*|~.*|.*:\s*$")
# To drop or change these can't change what correct code does.
NEUTRAL = re.compile(r"\bLIFERING_CHECK\(|\bstatic_assert\(|\bif constexpr \(|\brequires\(|[.>](?:reserve|shrink_to_fit)\(")


def only_code(text):
    """Returns the text with blanks for comments and directives, and letters for literals, at the same positions."""

    def blank(match):
        is_literal = match[0][0] not in "/#"
        return re.sub(r"[^\n]", "L" if is_literal else " ", match[0])

    return re.sub(f"{LITERAL}|{COMMENT}|^#[^\\n]*", blank, text, flags=re.S | re.M)


def scan(code, position, step, is_end=lambda position: False):
    """Walks forwards (step 1) or backwards (step -1) over whole brackets, until one is unmatched or `is_end` holds."""
    opening, closing = ("([{", ")]}")[::step]
    depth = 0
    while depth > 0 or not (code[position] in closing or is_end(position)):
        depth += (code[position] in opening) - (code[position] in closing)
        position += step
    return position


def one_line(text):
    return " ".join(text.split())


def negated_conditions(text, code):
    for match in re.finditer(r"\b(?:if|while) \(", code):
        end = scan(code, match.end(), 1)
        start = match.end()
        after_initializer = scan(code, start, 1, lambda position: code[position] == ";") + 1
        if after_initializer <= end:
            start = after_initializer
        condition = text[start:end]
        if not re.match(r"\s*(?:const|auto|true)\b|[\w:<>*& ]+ = ", condition):
            yield start, end, f"{SWITCH_NAME} != static_cast<bool>({condition})", f"negated `{one_line(condition)}`"


def changed_comparisons(text, code):
    separators = {position for match in END_OF_OPERAND.finditer(code) for position in range(*match.span())}
    for match in re.finditer(r"(?<= )(?:[<>]=?|[=!]=)(?=\s)", code):
        start = scan(code, match.start() - 1, -1, separators.__contains__) + 1
        end = scan(code, match.end(), 1, separators.__contains__)
        original = text[start:end]
        if "//" not in original:
            other = OTHER_COMPARISON[match[0]]
            changed = one_line(text[start:match.start()] + other + text[match.end():end])
            yield start, end, f" ({SWITCH_NAME} ? {changed} : {original})", f"`{match[0]}` became `{other}` in `{changed}`"


def dropped_statements(text, code):
    for match in STATEMENT.finditer(code):
        start = match.start(1)
        end = scan(code, start, 1, lambda position: code[position] == ";")
        statement = text[start:end]
        follows_a_statement = code[:start].rstrip()[-1] in ";{}:"
        is_declaration = re.match(r"\w+\(.*\)\s*(?:= \w+|:\s|\{)", code[start:end], re.S)
        if code[end] == ";" and follows_a_statement and not is_declaration and not NOT_A_STATEMENT.fullmatch(match[1]):
            yield start, start, f"if (!{SWITCH_NAME}) ", f"dropped `{one_line(statement)[:100]}`"


def possible_mutants(path):
    text = (ROOT / path).read_text()
    code = only_code(text)
    neutral = [(code.rfind("\n", 0, match.start()), scan(code, match.end(), 1)) for match in NEUTRAL.finditer(code)]
    for find in (changed_comparisons, negated_conditions, dropped_statements):
        for start, end, switched, description in find(text, code):
            if not any(first <= start <= last for first, last in neutral):
                yield Mutant(path, text.count("\n", 0, start) + 1, start, end, switched, description)


def draw(seed, count, directory, first_number):
    """Returns up to `count` mutants, each place with the same chance, and no two of them in one expression."""
    paths = sorted(str(path.relative_to(ROOT)) for path in (ROOT / directory).rglob("*.cpp"))
    candidates = [mutant for path in paths for mutant in possible_mutants(path)]
    print(f"{directory} has {len(candidates)} possible mutants.", flush=True)
    random.Random(seed).shuffle(candidates)
    drawn = []
    for mutant in candidates:
        if len(drawn) == count:
            break
        if not any(other.path == mutant.path and other.start <= mutant.end and mutant.start <= other.end for other in drawn):
            drawn.append(dataclasses.replace(mutant, number=first_number + len(drawn)))
    return drawn


# Building the copy.


def write_if_changed(path, content):
    if not path.exists() or path.read_bytes() != content:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def write_copy(copy, mutants):
    """Makes the copy equal to the checkout but for the mutants. Unchanged files keep their times, to spare the build."""
    listed = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    names = {name for name in listed.splitlines() if (ROOT / name).is_file()}
    write_if_changed(copy / "build/mutant.hpp", SWITCH.encode())
    for name in names:
        content = (ROOT / name).read_bytes()
        if own := [mutant for mutant in mutants if mutant.path == name]:
            text = content.decode()
            for mutant in sorted(own, key=lambda mutant: -mutant.start):
                switched = mutant.switched.replace(SWITCH_NAME, f"MUTANT({mutant.number})")
                text = text[:mutant.start] + switched + text[mutant.end:]
            # The pragma keeps warnings about the mutants from stopping the build.
            content = f'#pragma GCC system_header\n#include "{copy}/build/mutant.hpp"\n#line 1\n{text}'.encode()
        write_if_changed(copy / name, content)
        shutil.copymode(ROOT / name, copy / name)
    for directory in ("lib", "include", "examples", "tests"):
        for path in (copy / directory).rglob("*"):
            if path.is_file() and str(path.relative_to(copy)) not in names:
                path.unlink()


def build(copy, preset, mutants):
    """Builds the copy, and returns the mutants that the compiler has accepted."""
    while True:
        write_copy(copy, mutants)
        subprocess.run(["cmake", "--preset", preset], cwd=copy, check=True, stdout=subprocess.DEVNULL)
        targets = ["short_tests"] if preset == "short" else ["all", "all_tests"]
        command = ["cmake", "--build", "--preset", preset, "--parallel", str(PROCESSORS), "--target", *targets]
        result = subprocess.run([*command, "--", "-k", "0"], cwd=copy, capture_output=True, text=True)
        if result.returncode == 0:
            return mutants
        places = set(re.findall(r"\b(lib/[\w/]+\.cpp:\d+):\d+: +(?:error|note: in expansion of macro .MUTANT)", result.stdout))
        accepted = [mutant for mutant in mutants if f"{mutant.path}:{mutant.line}" not in places]
        if len(accepted) == len(mutants):
            sys.exit(f"{result.stdout[-8000:]}\nThe build failed, and no mutant is to blame.")
        print(f"The compiler rejected {len(mutants) - len(accepted)} of the mutants. Building without them.", flush=True)
        mutants = accepted


# Running the tests.


@dataclasses.dataclass
class Test:
    name: str
    labels: list
    resources: list  # Semaphores, of which the test occupies one place each.
    seconds: float = 0  # Without a mutant.
    reached: frozenset = frozenset()  # The numbers of the mutants that it executes.


def list_tests(tree, labels_left_out):
    """Returns the tests, which share the machine by the rules of tests/run.sh."""
    command = ["ctest", "--test-dir", tree, "--show-only=json-v1", "--label-exclude", f"^({'|'.join(labels_left_out)})$"]
    semaphores = {"processors": threading.Semaphore(PROCESSORS), "waiting": threading.Semaphore(4 * PROCESSORS)}
    tests = []
    for entry in json.loads(subprocess.check_output(command))["tests"]:
        properties = {item["name"]: item["value"] for item in entry["properties"]}
        needs = [*properties.get("RESOURCE_LOCK", []), properties["RESOURCE_GROUPS"][0]["requirements"][0][".type"]]
        resources = [semaphores.setdefault(need, threading.Semaphore()) for need in needs]
        tests.append(Test(entry["name"], properties["LABELS"], resources))
    return tests


def run(tree, test, limit, **variables):
    """Runs one test, and returns its seconds, or None if it fails or takes longer than `limit`."""
    # A list of one test, in which we may set the time limit. Then ctest ends all of the test's processes for us.
    directory = tree / "one_test" / str(threading.get_ident())
    listing = f'subdirs("{tree}" "{directory}/limit")\n'
    write_if_changed(directory / "CTestTestfile.cmake", listing.encode())
    write_if_changed(directory / "limit/CTestTestfile.cmake", f"set_tests_properties({test.name} PROPERTIES TIMEOUT {limit:.0f})\n".encode())
    for semaphore in test.resources:
        semaphore.acquire()
    try:
        began = time.monotonic()
        command = ["ctest", "--test-dir", directory, "--no-tests=error", "--tests-regex", f"^{re.escape(test.name)}$"]
        result = subprocess.run(command, env=os.environ | variables, stdin=subprocess.DEVNULL, capture_output=True)
        return time.monotonic() - began if result.returncode == 0 else None
    finally:
        for semaphore in test.resources:
            semaphore.release()


def run_without_mutants(tree, test):
    """Notes the test's time and the mutants that it reaches. A test that doesn't pass reaches none."""
    log = tree / "reached" / test.name
    write_if_changed(log, b"")
    seconds = run(tree, test, SLOWEST_TEST, LIFERING_MUTANTS_REACHED=str(log))
    if seconds is None:
        print(f"Left out: {test.name} takes over {SLOWEST_TEST} s or fails, even without a mutant.", flush=True)
    else:
        test.seconds, test.reached = seconds, frozenset(map(int, log.read_text().split()))


def run_with_mutant(tree, mutant, tests, budget):
    """Returns whether a test notices the mutant, and a sentence about it."""
    directories = set(pathlib.PurePath(mutant.path).parts)
    covering = [test for test in tests if mutant.number in test.reached]
    # The tests of the mutant's own directory are the likeliest to notice it, so they may be ten times as slow to go first.
    covering.sort(key=lambda test: (test.seconds + 1) * (1 if directories.intersection(test.labels) else 10))
    tried = 0
    for test in covering:
        if budget <= 0:
            break
        budget -= test.seconds
        tried += 1
        # A test has to fail twice, so that a busy machine doesn't count as a catch.
        if all(run(tree, test, 3 * test.seconds + 10, LIFERING_MUTANT=str(mutant.number)) is None for _ in range(2)):
            return True, f"caught by {test.name}"
    return False, f"passed {tried} of the {len(covering)} tests that reach it" if covering else "no test reaches it"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seed", type=int)
    parser.add_argument("count", type=int)
    parser.add_argument("--under", nargs="+", default=["lib"], metavar="DIRECTORY", help="COUNT mutants in each (default: lib)")
    parser.add_argument("--seconds", type=float, default=180, help="test one mutant for about this long at most (default: 180)")
    parser.add_argument("--preset", default="dev", help="build with this preset of CMake (default: dev)")
    arguments = parser.parse_args()
    for directory in arguments.under:
        if not (ROOT / directory).is_dir() or arguments.count < 1:
            parser.error(f"needs a directory such as lib/core/swim and a count of 1 or more, not {directory} and {arguments.count}")

    is_short = arguments.preset == "short"
    subprocess.run(["bash", ROOT / "cmake/install-deps.sh", "build", "test", *([] if is_short else ["all"])], check=True)
    copy = ROOT / "build/mutants"
    tree = copy / "build" / arguments.preset
    with_spare = arguments.count + 2 + arguments.count // 10  # For those that the compiler rejects.
    drawn = {directory: draw(arguments.seed, with_spare, directory, 1 + i * with_spare) for i, directory in enumerate(arguments.under)}
    print(f"Building in {copy}.", flush=True)
    accepted = build(copy, arguments.preset, sum(drawn.values(), []))
    chosen = {directory: [mutant for mutant in own if mutant in accepted][:arguments.count] for directory, own in drawn.items()}
    mutants = sum(chosen.values(), [])

    tests = list_tests(tree, LABELS_LEFT_OUT + ["long"] * is_short)
    print(f"Running {len(tests)} tests without mutants.", flush=True)
    with concurrent.futures.ThreadPoolExecutor(len(tests)) as pool:
        list(pool.map(lambda test: run_without_mutants(tree, test), tests))

    resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
    survivors = []
    with concurrent.futures.ThreadPoolExecutor(5 * PROCESSORS) as pool:
        futures = {pool.submit(run_with_mutant, tree, mutant, tests, arguments.seconds): mutant for mutant in mutants}
        for future in concurrent.futures.as_completed(futures):
            is_caught, sentence = future.result()
            print(f"{futures[future]}\n        {sentence}", flush=True)
            if not is_caught:
                survivors.append(futures[future])

    print()
    for directory, own in chosen.items():
        print(f"In {directory}, the tests caught {sum(mutant not in survivors for mutant in own)} of {len(own)} mutants.")
    print("These survived:")
    for mutant in sorted(survivors, key=lambda mutant: (mutant.path, mutant.line)):
        print(mutant)


if __name__ == "__main__":
    main()
