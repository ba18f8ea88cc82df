"""Keeps the code and the output that the pages show equal to the real files and programs.

    pages.py check               compares all code in the pages with its source files, and the index with the pages' titles
    pages.py run PROGRAM         runs a program, and compares what it prints with the page
    pages.py update [PROGRAM...] copies whole files, and the output of these programs, into the pages

A comment directly above a fenced block states where the block comes from. Paths are relative to the page.

    <!-- file: code/x.cpp -->      the whole file
    <!-- excerpt: code/x.cpp -->   consecutive lines of the file, however indented; a line `// ...` or `# ...` skips some
    <!-- output: x -->             what the program x writes to its standard output; words after the name are its arguments

Every block of C++ or Python must have such a comment.
"""

import argparse
import dataclasses
import difflib
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

BLOCK = re.compile(
    r"^(?:<!-- (?P<kind>\w+): (?P<source>[^\n]+?) -->\n+)?```(?P<language>\S*)\n(?P<text>.*?)^```$", re.M | re.S)
LANGUAGES_THAT_NEED_A_SOURCE = {"cpp", "c++", "python"}
GAP = re.compile(r"^\s*(?://|#) \.\.\.$", re.M)


@dataclasses.dataclass
class Block:
    """A fenced block of a page."""

    page: pathlib.Path
    match: re.Match

    def __getitem__(self, group):
        return self.match[group]

    def __str__(self):
        line = self.match.string.count("\n", 0, self.match.start()) + 1
        return f"{self.page}:{line}"

    def source_file(self):
        return self.page.parent / self["source"]

    def command(self):
        return shlex.split(self["source"])


def pages_of(root):
    return [root / "README.md", *sorted((root / "examples/guide").glob("*.md"))]


def blocks_of(root):
    return [Block(page, match) for page in pages_of(root) for match in BLOCK.finditer(page.read_text())]


def without_indentation(text):
    return "".join(f"\n{line.strip()}" for line in text.splitlines() if line.strip()) + "\n"


def is_excerpt(shown, whole):
    whole, position = without_indentation(whole), 0
    for piece in map(without_indentation, GAP.split(shown)):
        position = whole.find(piece, position)
        if position < 0:
            return False
        position += len(piece) - 1  # The newline that ends this piece may begin the next.
    return True


def difference(shown, real):
    return "".join(difflib.unified_diff(shown.splitlines(True), real.splitlines(True), "the page", "reality"))


def problem_of(block):
    """Returns a description of what is wrong with a block, or None."""
    if block["kind"] is None:
        needs_source = block["language"] in LANGUAGES_THAT_NEED_A_SOURCE
        return "this code block has no comment that identifies its source file" if needs_source else None
    if block["kind"] == "output":
        return None
    if block["kind"] not in ("file", "excerpt"):
        return f"invalid block kind '{block['kind']}': expected file, excerpt or output"
    if not block.source_file().is_file():
        return f"there is no file {block['source']}"
    real = block.source_file().read_text()
    if block["kind"] == "file" and block["text"] != real:
        return f"this block differs from {block['source']}\n{difference(block['text'], real)}"
    if block["kind"] == "excerpt" and not is_excerpt(block["text"], real):
        return f"these lines are not in {block['source']}"
    return None


def output_of(program, block):
    """Runs the program in an empty directory. Exits this script if the program fails."""
    with tempfile.TemporaryDirectory() as directory:
        done = subprocess.run([program.resolve(), *block.command()[1:]], cwd=directory, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"{block}: {program.name} exited with status {done.returncode}, after printing:\n{done.stdout}")
    return done.stdout


def problems_of_index(root):
    """The guide's index must list every page under the page's own title."""
    index = root / "examples/guide/README.md"
    entries = re.findall(r"^- \[([^\]]*)\]\(([^)#]+\.md)\)", index.read_text(), re.M) if index.exists() else []
    listed = {index.parent / path: " ".join(title.split()) for title, path in entries}
    for page in sorted({*listed, *index.parent.glob("*.md")} - {index}):
        title = page.read_text().partition("\n")[0].removeprefix("# ")
        if listed.get(page) != title:
            yield f"{index}: expected an entry {title!r} for {page.name}, but found {listed.get(page)!r}"


def check(root):
    return [*(f"{block}: {problem}" for block in blocks_of(root) if (problem := problem_of(block))), *problems_of_index(root)]


def run(root, program):
    blocks = [block for block in blocks_of(root) if block["kind"] == "output" and block.command()[0] == program.name]
    if not blocks:
        return [f"no page shows the output of {program.name}"]
    return [f"{block}: {program.name} prints something else\n{difference(block['text'], real)}"
            for block in blocks if (real := output_of(program, block)) != block["text"]]


def update(root, programs):
    by_name = {program.name: program for program in programs}

    def renewed(block):
        text = block["text"]
        if block["kind"] == "file":
            text = block.source_file().read_text()
        elif block["kind"] == "output" and block.command()[0] in by_name:
            text = output_of(by_name[block.command()[0]], block)
        return block.match.string[block.match.start():block.match.start("text")] + text + "```"

    for page in pages_of(root):
        page.write_text(BLOCK.sub(lambda match: renewed(Block(page, match)), page.read_text()))
    return check(root)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--root", type=pathlib.Path, default=pathlib.Path(__file__).resolve().parents[2])
    parser.add_argument("action", choices=["check", "run", "update"])
    parser.add_argument("programs", nargs="*", type=pathlib.Path)
    arguments = parser.parse_args()
    if arguments.action == "check":
        problems = check(arguments.root)
    elif arguments.action == "update":
        problems = update(arguments.root, arguments.programs)
    else:
        problems = [problem for program in arguments.programs for problem in run(arguments.root, program)]
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
