"""Shows that making the site fails on an undocumented name and on a dead link.

    site_checks_test.py MAKE_SITE STYLESHEET
"""

import pathlib
import subprocess
import sys
import tempfile


def site_errors(declarations, prose):
    """Makes the site of a tiny source tree. Returns None on success, and otherwise the error messages."""
    with tempfile.TemporaryDirectory() as directory:
        root = pathlib.Path(directory)
        for path, text in [("include/lifering/x.hpp", f"// A header.\n#pragma once\nnamespace lifering {{\n{declarations}\n}}\n"),
                           ("examples/guide/README.md", f"# Guide\n\n{prose}\n\n## Part\n\nText.\n")]:
            (root / path).parent.mkdir(parents=True)
            (root / path).write_text(text)
        done = subprocess.run([sys.executable, "-B", sys.argv[1], root, root / "out", "1", sys.argv[2]], capture_output=True, text=True)
        return done.stderr if done.returncode != 0 else None


GOOD = "/// Two functions.\nvoid one();\nvoid two();\n"
assert (found := site_errors(GOOD, "[A](#part) [B](../../include/lifering/x.hpp)")) is None, found
for code in ["void bare();",
             "struct bare {\n  int field;  ///< A field.\n};",
             "/// A type.\nstruct type {\n  int bare;\n};",
             "enum class bare { one };"]:
    assert "bare" in (site_errors(GOOD + "\n" + code, "") or ""), code
assert "gone.md" in site_errors(GOOD, "[A](gone.md)")
assert "#nowhere" in site_errors(GOOD, "[A](#nowhere)")
