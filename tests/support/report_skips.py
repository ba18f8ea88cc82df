"""Prints why each skipped test of a ctest run was skipped. Fails if a test that counts as skipped has also failed.

    report_skips.py JUNIT_FILE
"""
import re
import sys
from xml.etree import ElementTree

has_failed = False
for test in ElementTree.parse(sys.argv[1]).iter("testcase"):
    output = test.findtext("system-out", "")
    reasons = re.findall(r"SKIPPED: (.*)", output) + [f"{count} of its cases" for count in re.findall(r"OK \(skipped=(\d+)", output)]
    if reasons or test.find("skipped") is not None:
        print(f"SKIPPED {test.get('name')}: {'; '.join(dict.fromkeys(reasons)) or 'no reason was given'}")
    if test.find("skipped") is not None and re.search(r"^FAIL: |: FAILED:$", output, re.MULTILINE):
        print(f"FAILED {test.get('name')}:\n{output}")
        has_failed = True
sys.exit(has_failed)
