"""Types a newcomer's questions into the site's search, in Chromium. One of the first three results must be the expected section.

    search_test.py SITE_DIRECTORY
"""

import pathlib
import shutil
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "components/control"))
from browser import Browser, eventually

# A question, and a part of the title of a section that answers it.
QUESTIONS = [
    ("Which ports must I open in the firewall?", "Ports and firewalls"),
    ("How do I turn on encryption?", "Turn on encryption"),
    ("rotate the key", "Rotate the key"),
    ("What happens in a network partition?", "What happens in a crash or a network partition"),
    ("Can I use Boost.Asio?", "Boost.Asio"),
    ("shard a gRPC service", "gRPC"),
    ("use my own logger", "Logging"),
    ("Which threads does it start?", "Threads"),
    ("How do I simulate a crash in a unit test?", "Test your service"),
    ("Kubernetes readiness probe", "Kubernetes"),
    ("What is a seed?", "Seeds"),
    ("How fast is a failure detected?", "How fast failures are detected"),
    ("rolling restart", "Rolling restarts"),
    ("compare with etcd", "Compared with other systems"),
    ("replicas in different racks", "Spread replicas over zones"),
    ("move a hot tenant to another member", "Move hot tenants"),
    ("leader election", "Jobs and singletons"),
    ("Python client", "Python and other languages"),
    ("split brain", "Guarantees"),
    ("TTL for cache entries", "TTL"),
    ("callback when a node dies", "Get notified"),
    ("FetchContent", "Add lifering to your build"),
    ("install with vcpkg", "Conan, vcpkg and Bazel"),
    ("Why is a member missing?", "Why is a member missing?"),
    ("graceful shutdown on SIGTERM", "Start and stop"),
    ("broadcast a message to all members", "messenger"),
    ("probe_interval", "::probe_interval"),
    ("leave", "cluster::leave"),
]

if not shutil.which("chromium"):
    print("SKIPPED: Chromium isn't installed")
    sys.exit()

with Browser() as browser:
    browser.open((pathlib.Path(sys.argv[1]).resolve() / "index.html").as_uri())
    eventually(lambda: browser.evaluate("document.querySelector('#site-search') !== null"))
    eventually(lambda: browser.evaluate("document.querySelectorAll('#nav-tree a').length > 10"), lambda: "the side bar is empty")
    missed = []
    for question, expected in QUESTIONS:
        titles = browser.evaluate(f"""
            field.value = {question!r};
            field.dispatchEvent(new Event("input"));
            [...document.querySelectorAll("#site-results a")].slice(0, 3).map((link) => link.firstChild.textContent)""")
        if not any(expected in title for title in titles):
            missed.append(f"{question!r} finds {titles}, but not {expected!r}")
    sys.exit("\n".join(missed) or None)
