"""Tests lifering-cache as processes, also with clients that others wrote: program_test.py PROGRAM CASE"""
import contextlib
import fcntl
import http.client
import json
import itertools
import os
import pathlib
import random
import re
import shutil
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import termios
import threading
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import namespaces
from servers import HOST, PATIENCE, eventually

MIB = 1 << 20


def expect(actual, expected):
    assert actual == expected, f"got {actual!r:.400}, expected {expected!r:.400}"


def skip(package):
    print(f"SKIPPED: this test needs the package {package}")
    sys.exit()


def client_address(n):
    return HOST, 11300 + n


def talk(n, commands):
    """Everything that member n answers."""
    with socket.create_connection(client_address(n), PATIENCE) as connection:
        connection.sendall(commands.encode() + b"quit\r\n")
        return connection.makefile(newline="").read()


def stat(n, name):
    words = talk(n, "stats\r\n").split()
    return int(words[words.index(name) + 1])


class Members(dict):
    """Processes by number. Each must exit with 0 in the end."""

    def __init__(self, *options, count=3):
        self.count = count
        self.options = ["--peer-timeout", "60000", "--threads", "2", *options]

    def start(self, n, *more, files=None, wait=True, clients=None, host=HOST):
        clients = clients or f"{HOST}:1130{n}"
        command = f"--name {n} --cluster test --clients {clients} --peers {host}:1131{n} --bind {host}:1132{n}"
        command += "".join(f" --join {HOST}:1132{other}" for other in self if other != n)
        limit = ["prlimit", f"--nofile={files}"] if files else []
        self[n] = subprocess.Popen([*limit, sys.argv[1], *command.split(), *self.options, *more], stdout=subprocess.PIPE)
        if wait:
            expect(self[n].stdout.readline(), b"ready\n")

    def __enter__(self):
        try:
            for n in range(self.count):
                self.start(n)
        except BaseException as error:
            self.__exit__(error)
            raise
        return self

    def __exit__(self, error, *_):
        for process in self.values():
            process.send_signal(signal.SIGKILL if error else signal.SIGTERM)
        codes = {process.wait() for process in self.values()}
        assert error or codes == {0}, f"the exit codes are {codes}"


def protocol():
    big = "x" * (1 << 20)
    many = {f"m{n}": str(n) * (3000 if n % 70 == 9 else 1) for n in range(300) if n % 10}
    wanted = [f"m{n % 290}" for n in (1, *range(300))]
    dialogues = [
        ("set a 7 0 1|1|incr a 9|gat 100 a b|touch a -1|get a|", "STORED|10|VALUE a 7 2|10|END|TOUCHED|END|"),
        (f"set a 0 0 20|{2**64 - 1}|incr a 2|decr a 5|", "STORED|1|0|"),
        ("set a 0 0 0||append a 5 0 2|||get a a|", "STORED|STORED|VALUE a 0 2|||VALUE a 0 2|||END|"),
        ("set a 0 1000000000 1|x|get a|", "STORED|END|"),
        ("|get|nonsense|set a 0 0|", "ERROR|" * 4),
        (f"get {'k' * 251}|set a 0 0 -1|", "CLIENT_ERROR bad command line format|" * 2),
        ("set a 0 0 1|xyz", "CLIENT_ERROR bad data chunk|"),
        (f"set a 0 0 {len(big)}|{big}|" + "get a|" * 8, "STORED|" + f"VALUE a 0 {len(big)}|{big}|END|" * 8),
        (f"set a 0 0 {len(big) + 1}|{big}x|get a|", "SERVER_ERROR object too large for cache|END|"),
        # A multi-get of more keys than run at once: with misses, a repeated key, and values that need more room.
        ("".join(f"set {key} 0 0 {len(value)} noreply|{value}|" for key, value in many.items()) + f"get {' '.join(wanted)}|",
         "".join(f"VALUE {key} 0 {len(many[key])}|{many[key]}|" for key in wanted if key in many) + "END|"),
        ("set a 0 0 1 noreply|x|flush_all noreply|get a|", "END|"),
    ]
    with Members() as members:
        with socket.create_connection((HOST, 11310), PATIENCE) as unknown_sender:
            unknown_sender.sendall(b"GET / HTTP/1.0\r\n\r\n")
            expect(unknown_sender.recv(1), b"")
        for n in members:
            for commands, replies in dialogues:
                expect(talk(n, commands.replace("|", "\r\n")), replies.replace("|", "\r\n"))
        expect(talk(0, "set a 0 0 1\r\nx\r\nflush_all 1\r\n"), "STORED\r\nOK\r\n")
        eventually(lambda: talk(1, "get a\r\n") == "END\r\n")
    wrong = subprocess.run([sys.argv[1], "--replicas", "0"], capture_output=True, text=True)
    expect((wrong.returncode, wrong.stderr), (2, 'lifering-cache: --replicas takes a whole number from 1 to 8, not "0"\n'))


def values_are_never_commands():
    """Whatever is wrong with the line of a storage command, nothing in its value is executed."""
    value = "x\r\nflush_all\r\nset planted 0 0 1\r\nx\r\n"
    size, long_key = len(value), "k" * 251
    lines = [f"ms comment {size} c F0 T60 MS", f"ms comment {size} E7", f"ms comment {size} T1 T1", f"ms comment {size} Tx",
             f"ms comment {size} MX", f"ms !! {size} b", f"ms comment {size} O{'o' * 40}", f"ms {long_key} {size}",
             f"set {long_key} 0 0 {size}", f"set comment x 0 {size}", f"cas comment 0 0 {size}", f"add comment 0 0 {size} nonsense"]
    with Members(count=1):
        expect(talk(0, "set kept 0 0 1\r\nx\r\n"), "STORED\r\n")
        for line in lines:
            expect((line, talk(0, f"{line}\r\n{value}\r\nmn\r\n").split("\r\n")[1:]), (line, ["MN", ""]))
        # Without a size the end of the value can't be found, so the connection is closed.
        expect(talk(0, f"ms two words {size}\r\n{value}\r\nmn\r\n"), "CLIENT_ERROR bad command line format\r\n")
        expect(talk(0, "get kept planted\r\n"), "VALUE kept 0 1\r\nx\r\nEND\r\n")


def meta_commands():
    """The same commands go to memcached and to our members in turn, and must get the same replies."""
    program = shutil.which("memcached") or skip("memcached")
    chance = random.Random(1)

    def some(flags):
        return " ".join(each for each in flags.split() if chance.random() < 0.3)

    def store(key, flags, value=None):
        value = value or chance.choice(["7", "41", "", "text", "a\r\nflush_all\r\n", "v" * 5000])
        return f"ms {key.replace(' b', '')} {len(value)} {'b' if ' b' in key else ''} {flags}\r\n{value}"

    def any_command(key):
        # CURRENT stands for the entry's unique. Lifetimes are far apart, so that no reply depends on the second.
        unique = chance.choice(["", "", "", "CCURRENT", f"C{2**63}"])
        return chance.choice([
            f"mg {key} {some('v f c k q s Oo1 Ppath Lpath')}",
            f"mg {key} v f {some('T5000 k s')} t",
            f"mg {key} v f c {chance.choice(['N1000', 'R3000', 'N5000 R3000'])} t",
            store(key, f"{some('c F7 T1000 q k Oo2')} {unique} M{chance.choice('SSSRAP')}"),
            store(key, f"{some('c F9 T5000 q')} ME"),
            f"md {key} {unique} {some('q k Oo3')}",
            f"md {key} I {some('T1000 q')}",
            f"ma {key} v {some('D5 Oo4')} {chance.choice(['', 'q', 'J3 N0', 'N1000'])} {chance.choice(['', 'CCURRENT'])} M{chance.choice('ID')}",
        ])

    def reply(stream, key, line):
        def ask(text):
            stream.write(text.encode() + b"\r\nmn\r\n")
            stream.flush()
            return b"".join(iter(stream.readline, b"MN\r\n")).decode()
        if "CURRENT" in line:
            line = line.replace("CURRENT", (re.findall(r" c(\d+)", ask(f"mg {key} c")) or ["1"])[0])
        text = re.sub(r" c[1-9]\d*", " cN", ask(line))
        text = text.replace(" kä b", " kw6QgYg== b")  # memcached forgets to encode the key of an entry that N has created.
        if line.startswith("ma ") and key != "new" and (counted := re.match(r"VA \d+.*\r\n(\d+)", text) or not text):
            # Whether memcached's arithmetic keeps an entry's marks and pads its digits depends on its slabs.
            ask(store(key, "MS", counted[1] if text else "5"))
        return re.sub(r" t(\d+)", lambda found: f" t{round(int(found[1]), -3)}", text)

    address = HOST, 11340
    reference = subprocess.Popen([program, "-u", "root", "-l", HOST, "-p", str(address[1])])
    try:
        with Members("--replicas", "2") as members, contextlib.ExitStack() as stack:
            eventually(lambda: stack.enter_context(socket.socket()).connect_ex(address) == 0)
            theirs, *ours = (stack.enter_context(socket.create_connection(each, PATIENCE)).makefile("rwb")
                             for each in [address, *map(client_address, members)])
            script = [("use", line) for line in ("ms use 1\r\nx", "mg use h u", "mg use h", "mg use h v", "mg use T0 h", "mg use h",
                                                 f"ma use C{2**63}", "ms use 1 T1000\r\n5", "md use C0", "mg use t T5000", "md use I",
                                                 "ma use", "mg use v t", "ms use 1\r\nx")]
            script += [("new", line) for line in ("ma new N1000 T5000 q", "mg new t v")]
            script += [(key, any_command(key)) for key in chance.choices(["a", "b", "c", "w6QgYg== b"], k=3000)]
            for turn, (key, line) in enumerate(script):
                expect((turn, line[:60], reply(ours[turn % 3], key, line)), (turn, line[:60], reply(theirs, key, line)))
            # Debian's memcached is older than the flag x, and doesn't mark an entry after ms with I as its manual says.
            expect(talk(0, "ms use 1 C1 I\r\ny\r\nmg use v\r\n"), "HD\r\nVA 1 X W\r\ny\r\n")
            expect(talk(0, "ms t 1 F7\r\nx\r\nmd t I x\r\nmg t v f\r\n"), "HD\r\nHD\r\nVA 0 f0 X W\r\n\r\n")
    finally:
        reference.kill()
        reference.wait()


def memccapable():
    program = shutil.which("memccapable") or skip("libmemcached-tools")
    with Members() as members:
        for n in members:
            output = subprocess.getoutput(f"{program} -t {PATIENCE} -h {HOST} -p {client_address(n)[1]}")
            assert output.count("[pass]") == 54, output


def memcaslap():
    program = shutil.which("memcaslap") or skip("libmemcached-tools")
    with Members("--replicas", "2"):
        output = subprocess.getoutput(f"{program} -s {HOST}:{client_address(0)[1]} -c 8 -x 4000 -w 1k -v 1")
        for line in ("get_misses: 0", "verify_misses: 0", "verify_failed: 0"):
            assert line in output, output
        assert stat(0, "get_hits") > 3000


def pymemcache():
    try:
        from pymemcache import Client
    except ImportError:
        skip("python3-pymemcache")

    def count_by_cas(client):
        for _ in range(50):
            while not client.cas("count", int((seen := client.gets("count"))[0]) + 1, seen[1]):
                pass

    with Members("--replicas", "2") as members, ThreadPoolExecutor(3) as pool:
        clients = [Client(client_address(n), default_noreply=False, timeout=PATIENCE) for n in members]
        values = {f"key{i}": os.urandom(i) for i in range(500)}
        expect(clients[0].set_many(values), [])
        expect(clients[1].get_many(values), values)
        expect(sum(client.stats()[b"curr_items"] for client in clients), 1000)
        clients[2].set("count", 0)
        list(pool.map(count_by_cas, clients))
        expect(clients[0].get("count"), b"150")


def binary(opcode, key=b"", extras=b"", value=b"", unique=0):
    body = extras + key + value
    return struct.pack(">BBHBxxxIIQ", 0x80, opcode, len(key), len(extras), len(body), opcode, unique) + body


def talk_binary(n, *packets):
    """The opcode, status, extras, key and value of each reply."""
    with socket.create_connection(client_address(n), PATIENCE) as connection:
        connection.sendall(b"".join(packets) + binary(0x17))
        stream, replies = connection.makefile("rb"), []
        while header := stream.read(24):
            magic, opcode, key_size, extras_size, status, size, opaque = struct.unpack(">BBHBxHII8x", header)
            expect((magic, opaque), (0x81, opcode))
            replies.append((opcode, status, *map(stream.read, (extras_size, key_size, size - extras_size - key_size))))
        return replies


def binary_protocol():
    """What memccapable doesn't try: both protocols on one entry, large values, gat, and wrong packets."""
    get, put, incr, noop, getkq, putq, touch, gat, sasl = 0x00, 0x01, 0x05, 0x0A, 0x0D, 0x11, 0x1C, 0x1D, 0x21
    flags, forever, long_ago, big = struct.pack(">I", 7), bytes(4), struct.pack(">I", 10**9), b"x" * MIB
    with Members() as members:
        for n in members:
            statuses = lambda *packets: [reply[1] for reply in talk_binary(n, *packets)]
            expect(talk_binary(n, binary(putq, b"a", flags + forever, b"41"), binary(incr, b"a", struct.pack(">QQI", 1, 0, 0))),
                   [(incr, 0, b"", b"", struct.pack(">Q", 42))])
            expect(talk(n, "get a\r\n"), "VALUE a 7 2\r\n42\r\nEND\r\n")
            expect(talk_binary(n, binary(putq, b"a", flags + forever, big), binary(getkq, b"b"), binary(getkq, b"a"),
                               binary(gat, b"a", long_ago), binary(getkq, b"a"), binary(noop)),
                   [(getkq, 0, flags, b"a", big), (gat, 0, flags, b"", big), (noop, 0, b"", b"", b"")])
            expect(statuses(binary(put, b"a", flags + forever), binary(touch, b"a", forever), binary(0x04, b"a", unique=1),
                            binary(put, b"a", flags + forever, big + b"x"), binary(get, b"a"),
                            binary(incr, b"a", struct.pack(">QQi", 1, 0, -1)), binary(sasl, b"PLAIN", value=b"x"), binary(noop)),
                   [0, 0, 2, 3, 1, 1, 0x81, 0])
            for wrong in (binary(get), binary(get, b"k" * 251), binary(get, b"a", value=b"x"), binary(put, b"a")):
                expect(statuses(wrong, binary(noop)), [4])
            expect(statuses(binary(noop), b"flush_all\r\n" * 3), [0])


def statistics():
    """What the Prometheus exporter can't do without, and a version that every client can parse."""
    with Members():
        expect(talk(0, "version\r\nstats slabs\r\nstats items\r\nstats nonsense\r\n"), "VERSION 1.6.18\r\nEND\r\nEND\r\nERROR\r\n")
        settings = talk(0, "stats settings\r\n")
        assert f"STAT maxconns {stat(0, 'max_connections')}\r\n" in settings and f"STAT maxbytes {256 * MIB}\r\n" in settings
        talk(0, "set a 0 0 1|1|get a b c|cas a 0 0 1 0|1|cas b 0 0 1 0|1|incr a 1|delete b|".replace("|", "\r\n"))
        counts = dict(cmd_get=3, get_hits=1, get_misses=2, cmd_set=3, cas_hits=0, cas_badval=1, cas_misses=1, incr_hits=1,
                      delete_misses=1)
        expect({name: stat(0, name) for name in counts}, counts)


def web_requests():
    """A request that a browser or a URL fetcher sends to the clients' port executes nothing."""
    with Members():
        talk(0, "set a 0 0 1\r\nx\r\n")
        for start in ("POST / HTTP/1.1", "PUT /a b HTTP/1.0", f"POST /{'x' * 3000} HTTP/1.1", "get / HTTP/1.1\r\nHost: h",
                      "delete / HTTP/1.1\r\nhost: h", "\x16\x03\x01\x02"):
            with contextlib.suppress(ConnectionResetError):
                talk(0, f"{start}\r\n\r\nflush_all\r\ndelete a\r\n")
            expect(talk(1, "get a\r\n"), "VALUE a 0 1\r\nx\r\nEND\r\n")


def memory():
    """Whatever clients do, each process stays within twice --memory, and other clients are served."""
    value = "x" * 1_000_000
    get_all = "get" + "".join(f" k{i}" for i in range(48)) + "\r\n"

    def hold(text, count):
        """Connections that send as much as the member takes, and never read."""
        connections = [socket.create_connection(client_address(0)) for _ in range(count)]
        for connection in connections:
            connection.setblocking(False)
            connection.send(text.encode())
        return connections

    with Members("--memory", "64") as members, ThreadPoolExecutor(12) as pool:
        for i in range(0, 240, 8):  # Fills all three.
            talk(0, "".join(f"set k{239 - j} 0 0 {len(value)}\r\n{value}\r\n" for j in range(i, i + 8)))
        talk(0, "set small 0 0 1\r\nx\r\n")
        # These need more memory than there is at once, but as they do read, none is disconnected.
        # If this machine stalls them for a second, some rightly are, so we try again.
        expect(eventually(lambda: None not in (counts := list(pool.map(count_values, [get_all] * 12))) and counts), [48] * 12)
        for text, count in ((get_all, 30), (get_all.replace("get", "gat 0"), 30), (f"set a 0 0 {MIB}\r\n{value}", 150),
                            ("get " + "small " * 150_000, 150)):
            connections = hold(text, count)
            expect(talk(0, "get small\r\n"), "VALUE small 0 1\r\nx\r\nEND\r\n")
            if count == 30:
                expect(count_values("get k0 k1 k2\r\n"), 3)
            for connection in connections:
                connection.close()
            eventually(lambda: stat(0, "curr_connections") == 1)
        expect_memory_within(128, members)


def slow_clients():
    """While memory is short, clients that send no value are disconnected together, and slow but steady ones are served."""
    value = "x" * 1_000_000
    store = f"set big 0 0 {len(value)}\r\n"

    def send_slowly():
        with socket.create_connection(client_address(0), PATIENCE) as connection:
            connection.sendall(store.encode())
            for _ in range(20):
                connection.sendall(b"x" * 50_000)
                time.sleep(0.1)
            connection.sendall(b"\r\n")
            expect(connection.recv(100), b"STORED\r\n")

    def read_slowly():
        with socket.create_connection(client_address(0), PATIENCE) as connection:
            connection.sendall(b"get" + b" big" * 8 + b"\r\nquit\r\n")
            stream, size = connection.makefile("rb"), 0
            for _ in range(30):
                size += len(stream.read(50_000))
                time.sleep(0.1)
            expect((size + len(stream.read())) // len(value), 8)

    with Members("--memory", "64", count=1), ThreadPoolExecutor(16) as pool, contextlib.ExitStack() as stack:
        for sent in ("", "x" * 5000) * 400:  # One after the other, they would take longer than PATIENCE.
            stack.enter_context(socket.create_connection(client_address(0))).sendall((store + sent).encode())
        expect(talk(0, f"{store}{value}\r\n"), "STORED\r\n")
        expect(count_values("get big\r\n"), 1)
        eventually(lambda: stat(0, "curr_connections") < 10)

        def all_are_served():
            errors = [client.exception() for client in [pool.submit(kind) for kind in [read_slowly] * 2 + [send_slowly] * 12]]
            print(errors)
            return not any(errors)

        # A client that this machine stalls for a second is rightly disconnected, so we try again.
        eventually(all_are_served)


def fragmentation():
    """Entries that stay in use leave gaps between them, into which later and larger values don't fit."""
    def store(count, size):
        talk(0, "".join(f"set {size}-{next(numbers)} 0 0 {size} noreply\r\n{'x' * size}\r\n" for _ in range(count)))

    numbers = itertools.count()
    with Members("--memory", "64", count=1) as members:
        store(32000, 2000)
        for size in (100_000,) * 4 + (1_000_000,) * 4:
            expect(count_values("get" + "".join(f" 2000-{i}" for i in range(2000, 32000, 20)) + "\r\n"), 1500)
            store(20_000_000 // size, size)
        expect_memory_within(128, members)


def pinned_pages():
    """A client keeps one tiny entry alive in each page that it has filled, and then fills more pages with larger ones."""
    def store_large_values(batch):
        talk(0, "".join(f"set {batch}-{i} 0 0 100000 noreply\r\n{'x' * 100_000}\r\n" for i in range(100)))

    with Members("--memory", "64", count=1) as members:
        talk(0, "".join(f"set {i} 0 0 250 noreply\r\n{'x' * 250}\r\n" for i in range(185_000)))
        for i in range(12):
            talk(0, "get" + "".join(f" {j}" for j in range(0, 185_000, 10)) + "\r\n")
            store_large_values(i)
        expect_memory_within(128, members)
        # Once those entries are no longer in use, the cache gets all its room back.
        for i in range(12, 40):
            store_large_values(i)
        assert stat(0, "bytes") > 63 * MIB


def waiting_for_memory():
    """Behind any number of slow but steady clients, a command waits only for a limited time, and its connection stays usable."""
    value = "x" * 1_000_000
    store = f"set big 0 0 {len(value)}\r\n"

    def upload_slowly():
        while not done.wait(0.1):
            for each in connections:
                with contextlib.suppress(OSError):
                    each.send(b"x" * 16_000)

    with Members("--memory", "64", count=1), ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        done = threading.Event()
        expect(talk(0, f"{store}{value}\r\n"), "STORED\r\n")
        connections = [stack.enter_context(socket.create_connection(client_address(0))) for _ in range(200)]
        for each in connections:  # One after the other, they would take longer than PATIENCE.
            each.sendall(f"set other 0 0 {len(value)} noreply\r\n{value[:40_000]}".encode())
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_000)
            each.setblocking(False)
        pool.submit(upload_slowly)
        stack.callback(done.set)
        # If this machine stalls the uploads, they are disconnected, and the command gets its memory after all.
        answer = talk(0, f"{store}{value}\r\nadd big 0 0 1\r\ny\r\n")
        assert answer in ("SERVER_ERROR out of memory storing object\r\nSTORED\r\n", "STORED\r\nNOT_STORED\r\n"), answer


def greedy_client():
    """A client whose commands take long can't keep the thread from another client's command."""
    with Members("--threads", "1", count=1) as members:
        greedy, modest = (socket.create_connection(client_address(0), PATIENCE) for _ in range(2))
        eventually(lambda: stat(0, "curr_connections") == 3)
        members[0].send_signal(signal.SIGSTOP)  # So that the member finds both at once, in this order.
        os.waitpid(members[0].pid, os.WUNTRACED)
        greedy.sendall(b"stats\r\n" * 20 + b"quit\r\n")
        modest.sendall(b"get missing\r\n")
        eventually(lambda: fcntl.ioctl(modest, termios.TIOCOUTQ, bytes(4)) == bytes(4))  # It has arrived.
        members[0].send_signal(signal.SIGCONT)
        with greedy, modest:
            assert b"STAT get_misses 1\r\n" in greedy.makefile("rb").read()


def expect_memory_within(mib, members):
    for process in members.values():
        with open(f"/proc/{process.pid}/status") as status:
            peak = int(status.read().partition("VmHWM:")[2].split()[0]) // 1024
        assert peak <= mib, f"a member took {peak} MiB"


def count_values(request):
    """Returns None if the member closes the connection before the end."""
    with socket.create_connection(client_address(0), PATIENCE) as connection:
        connection.sendall(request.encode())
        stream, count = connection.makefile("rb"), 0
        while (words := stream.readline().split()) not in ([b"END"], []):
            stream.read(int(words[3]) + 2)
            count += 1
        return count if words else None


def descriptors():
    """Clients that take all that they can get leave enough for a member that joins."""
    with Members() as members:
        members.start(3, files=256)
        first = socket.create_connection(client_address(3), PATIENCE)
        idle = [socket.create_connection(client_address(3), PATIENCE) for _ in range(300)]
        expect(idle[-1].recv(100), b"ERROR Too many open connections\r\n")
        members.start(4)
        fill("a")
        expect(hits(4, "a"), 500)
        first.sendall(b"get k0\r\n")
        expect(first.makefile("rb").readline(), b"VALUE k0 0 1\r\n")
        for connection in idle:
            connection.close()


def translated_addresses():
    """A member is reached at the addresses that it advertises, as behind NAT. Here a relay translates the port."""
    def pump(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def relay():
        while True:
            outside = listener.accept()[0]
            inside = socket.create_connection((HOST, 11313))
            relayed.append(outside)
            for ends in ((outside, inside), (inside, outside)):
                threading.Thread(target=pump, args=ends, daemon=True).start()

    listener, relayed = socket.create_server((HOST, 11343)), []
    threading.Thread(target=relay, daemon=True).start()
    with Members() as members:
        members.start(3, "--advertise", f"{HOST}:11323", "--advertise-peers", f"{HOST}:11343")
        fill("a")
        expect(hits(3, "a"), 500)
        assert relayed and stat(3, "curr_items") > 0


def changed_address():
    """A member that listens on all addresses tells its peers the one that its host has now."""
    def advertised():
        control = http.client.HTTPConnection(HOST, 11330, timeout=PATIENCE)
        control.request("GET", "/members")
        return json.load(control.getresponse())["members"][0]["services"]["memcache"]

    namespaces.isolate(needs_root=False)
    namespaces.make_bridge()
    with Members(count=0) as members:
        members.start(0, "--control", f"{HOST}:11330", host="0.0.0.0")
        expect(advertised(), f"{namespaces.NODE}:11310")
        namespaces.run("ip -batch -", "address flush dev hub\naddress add 10.9.0.7/24 dev hub\n")
        eventually(lambda: advertised() == "10.9.0.7:11310")


def fill(value):
    expect(talk(0, "".join(f"set k{i} 0 0 1\r\n{value}\r\n" for i in range(500))), "STORED\r\n" * 500)


def hits(n, value):
    return talk(n, "get" + "".join(f" k{i}" for i in range(500)) + "\r\n").count(f"\n{value}\r")


def rolling_restart():
    """Encrypted, without pauses, and while counters are incremented: no miss, no old value, no lost write."""
    finished = threading.Event()

    def count():
        counts = [0] * 500
        while not finished.is_set():
            i = random.randrange(500)
            try:
                reply = talk(random.randrange(3), f"add c{i} 0 0 1 noreply\r\n0\r\nincr c{i} 1\r\n")
            except ConnectionError:
                continue
            if reply:  # A member that leaves answers each command that it has begun.
                counts[i] += 1
                expect(reply, f"{counts[i]}\r\n")
        return sum(counts)

    with tempfile.NamedTemporaryFile("w") as key, ThreadPoolExecutor(1) as pool:
        print(os.urandom(32).hex(), file=key, flush=True)
        with Members("--key-file", key.name) as members:
            fill("a")
            counting = pool.submit(count)
            try:
                for n in members:
                    members[n].terminate()
                    expect(members[n].wait(PATIENCE), 0)
                    members.start(n)
                    expect(hits(n, "a"), 500)
            finally:
                finished.set()
            assert counting.result() > 0


def failures():
    """With two replicas, neither a crash nor a freeze loses an entry or brings an old one back."""
    with Members("--replicas", "2") as members:
        fill("a")
        members[1].kill()
        members[1].wait()
        expect(hits(0, "a"), 500)
        members.start(1)
        members[2].send_signal(signal.SIGSTOP)
        eventually(lambda: all(stat(n, "shards_held") == 1024 for n in (0, 1)))
        expect(hits(1, "a"), 500)
        fill("b")
        members[2].send_signal(signal.SIGCONT)
        expect(hits(2, "a"), 0)
        eventually(lambda: hits(2, "b") == 500)
        expect(stat(2, "resets"), 1)


def bootstrap_expect():
    """A member says that it is ready only when the expected members have met."""
    with Members("--bootstrap-expect", "2", count=0) as members:
        members.start(0, wait=False)
        expect(select.select([members[0].stdout], [], [], 1)[0], [])
        members.start(1)
        expect(members[0].stdout.readline(), b"ready\n")
        expect(talk(0, "set k 0 0 1\r\nv\r\n"), "STORED\r\n")


def metrics():
    """The control address counts hits, misses and moves, and names an address that clients can use."""
    def fetch(path):
        control = http.client.HTTPConnection(HOST, 11333, timeout=PATIENCE)
        control.request("GET", path)
        return control.getresponse().read().decode()

    with Members(count=0) as members, socket.socket() as reserved:
        # A wildcard would collide with the fixed ports of other tests, so this holds a free port without listening.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("0.0.0.0", 0))
        port = reserved.getsockname()[1]
        members.start(3, "--control", f"{HOST}:11333", clients=f"0.0.0.0:{port}")
        assert f'"{HOST}:{port}"' in fetch("/members")
        with socket.create_connection((HOST, port), PATIENCE) as client:
            client.sendall(b"set a 0 0 1\r\nx\r\nget a b c\r\nquit\r\n")
            client.makefile().read()
        figures = {line.split()[0].split("{")[0]: float(line.split()[-1]) for line in fetch("/metrics").splitlines()
                   if line.startswith("lifering_")}
        wanted = dict(cache_hits_total=1, cache_misses_total=2, shards_entries=1, shards_evictions_total=0,
                      shards_moved_entries_total=0)
        expect({name: figures[f"lifering_{name}"] for name in wanted}, wanted)


def drain():
    """When a drain has been waited for, a kill loses nothing."""
    with Members() as members:
        members.start(3, "--control", f"{HOST}:11333")
        fill("a")
        control = http.client.HTTPConnection(HOST, 11333, timeout=PATIENCE)
        control.request("POST", "/drain?wait&timeout_ms=50000")
        expect(control.getresponse().status, 200)
        expect(stat(3, "shards_held"), 0)
        members[3].kill()
        members.pop(3).wait()
        expect(hits(0, "a"), 500)


def pins():
    """Operators and outside clients get one answer, whether or not they name the ring, and it leads to the clients' port."""
    def ask(method, path):
        control = http.client.HTTPConnection(HOST, 11333, timeout=PATIENCE)
        control.request(method, path)
        answer = control.getresponse()
        expect(answer.status, 200)
        return answer.read()

    with Members(count=1) as members:
        members.start(3, "--control", f"{HOST}:11333", "--pin", "a")
        expect(talk(0, "set a 0 0 1\r\nx\r\n"), "STORED\r\n")
        eventually(lambda: (stat(3, "curr_items"), stat(0, "curr_items")) == (1, 0))
        for holder, other in (0, 3), (3, 0):
            ask("POST", f"/pin?key=a&member={holder}&timeout_ms=50000")
            eventually(lambda: (stat(holder, "curr_items"), stat(other, "curr_items")) == (1, 0))
            for ring in "", "memcache":
                owner = json.loads(ask("GET", f"/owner?key=a&ring={ring}"))
                expect((owner["owner"], owner["service"]), (str(holder), f"{HOST}:1130{holder}"))
        eventually(lambda: ask("GET", "/ring/table") == ask("GET", "/ring/table?ring=memcache"))
        assert f"memcache{chr(len(HOST) + 6)}{HOST}:11300".encode() in ask("GET", "/ring/table")


globals()[sys.argv[2]]()
