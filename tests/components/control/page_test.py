"""The status page in Chromium, with real agents: page_test.py AGENT"""
import json
import os
import shutil
import sys
import tempfile
import time
import urllib.request

from browser import Browser, Cluster, eventually

HOSTILE = "<img src=x onerror=\"window.hacked=1\">"

if not shutil.which("chromium"):
    print("SKIPPED: chromium is not installed")
    sys.exit()

with Browser() as browser, Cluster(sys.argv[1]) as cluster:
    first = cluster.start("first")
    browser.open(cluster.url)
    browser.await_text("h1", "This member is alone")

    # Names are text, whatever they mean to HTML or to JavaScript.
    cluster.start(HOSTILE, "--zone", HOSTILE, "--service", HOSTILE)
    cluster.start("__proto__")
    browser.await_text("h1", "All 3 members agree")
    for selector in ("#members", "#events", "#ring"):
        browser.await_text(selector, HOSTILE)
    browser.await_text("#ring", "__proto__: 33")
    assert browser.evaluate("!window.hacked && !document.querySelector('img')")

    # A key's owner can be looked up with only the keyboard.
    browser.call("Input.dispatchKeyEvent", type="keyDown", key="Tab", windowsVirtualKeyCode=9)
    browser.call("Input.insertText", text="a&b c")
    fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
    browser.await_text("#answer", json.load(fetch(cluster.url + "owner?key=a%26b%20c"))["owner"] + " owns this key")

    # A crash shows without a reload. The time is only printed, since a busy machine may stall any process.
    victim = cluster.start("victim")
    browser.await_text("h1", "All 4 members agree")
    killed = time.monotonic()
    victim.kill()
    browser.await_text("h1", '"victim" has failed')
    print(f"the page showed a crash after {time.monotonic() - killed:.2f} s")
    browser.await_text("#detail", json.load(fetch(cluster.url + "status"))["summary"])
    assert browser.evaluate("document.title.startsWith('\u2715')")
    eventually(lambda: browser.evaluate("document.querySelectorAll('.ribbon.alarm').length") == 3)

    # A web page can't drain the member, although its request arrives.
    browser.open(cluster.url + "ready")
    browser.await_text("body", '"ready"')
    assert browser.evaluate("fetch('drain', {method: 'POST', mode: 'no-cors'}).then(response => response.status)") == 403

    # A page that is opened later shows the same events, and fits a phone.
    browser.open(cluster.url, width=360)
    browser.await_text("#events", "victim failed")
    assert browser.evaluate("document.documentElement.scrollWidth") == 360

    first.kill()
    browser.await_text("h1", "first is not responding")
    assert not browser.exceptions, browser.exceptions

# A failed member raises no alarm once it is no longer missing.
with Browser() as browser, Cluster(sys.argv[1]) as cluster:
    cluster.start("first", "--missing-time", "1000")
    cluster.start("second")
    victim = cluster.start("victim")
    browser.open(cluster.url)
    browser.await_text("h1", "All 3 members agree")
    os.write(victim.stdin.fileno(), b"set-weight 2\n")
    browser.await_text("#events", "victim changed weight to 2")
    victim.kill()
    browser.await_text("h1", "Both members agree")
    browser.await_text("#events", "victim failed")
    eventually(lambda: browser.evaluate("!document.querySelector('#ring .alarm, #members .alarm')"))

    # The metrics of services become tables. The agent has no such service, so the page's request is stubbed here.
    metrics = [{"name": f"cache_{name}", "help": "", "labels": labels, "value": value} for name, labels, value in [
        ("fill", {}, 0.256), ("hits", {"cache": "users"}, 1234567), ("hits", {"cache": HOSTILE}, 1),
        ("misses", {"cache": "users"}, 2)]]
    browser.evaluate("const real = fetch; fetch = (url, how) => url.pathname === '/services'"
                     f" ? Promise.resolve(Response.json({json.dumps({'metrics': metrics})})) : real(url, how)")
    browser.await_text("#services", "1,234,567")
    assert browser.evaluate("""[...document.querySelectorAll('#services tr')].map(
        row => [...row.cells].map(cell => cell.textContent))""")[:5] == [
        ["Fill"], ["0.26"], ["Cache", "Hits", "Misses"], ["users", "1,234,567", "2"], [HOSTILE, "1", ""]]
    assert not browser.exceptions, browser.exceptions

# A service ring has its own picture, members, pins and owners.
with Browser() as browser, Cluster(sys.argv[1]) as cluster:
    cluster.start("web")
    cluster.start("old", "--named-service", "history=10.0.0.1:1")
    cluster.start("new", "--named-service", "history=10.0.0.2:2", "--pin", "acme")
    browser.open(cluster.url + "?key=acme")
    browser.await_text("h1", "All 3 members agree")
    browser.await_text("#ring", "old: 33")
    browser.evaluate("""const menu = document.getElementById('service');
        menu.value = 'history'; menu.dispatchEvent(new Event('change'))""")
    for selector, text in [("#members-title", "Members that offer history"), ("#ring", "old: 50"), ("#members", "10.0.0.2:2"),
                           ("#answer", "new owns this key. Fallback members: old."), ("#services", "acmenew"),
                           ("h1", "All 3 members agree")]:
        browser.await_text(selector, text)
    assert browser.evaluate("[...document.querySelectorAll('#members tbody th')].map(cell => cell.textContent)") == ["new", "old"]
    assert not browser.exceptions, browser.exceptions

# The read-only token, as the browser's password, opens the page and its stream of events.
with Browser() as browser, Cluster(sys.argv[1]) as cluster, tempfile.NamedTemporaryFile("w") as token:
    print("token-for-reading", file=token, flush=True)
    cluster.start("first", "--control-read-token-file", token.name)
    browser.open(cluster.url.replace("//", "//reader:token-for-reading@"))
    browser.await_text("h1", "This member is alone")
    cluster.start("second")
    browser.await_text("#events", "second joined")
