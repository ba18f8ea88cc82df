"""The HTTP router beside the faster of HAProxy and nginx. Each has one thread, and another nginx is their server."""
import urllib.request

from measuring import BUFFER, HOST, KEY_FILE, Server, compare, eventually, exchange, listen


def run_nginx(cleanup, directory, port, settings):
    temporary = " ".join(f"{kind}_temp_path {directory};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / f"{port}.conf").write_text(f"""
        daemon off; master_process off; pid {directory}/{port}.pid; error_log stderr; events {{}}
        http {{ access_log off; keepalive_requests 1000000; client_max_body_size 0; {temporary} {settings} }}""")
    return listen(cleanup, port, "nginx", "-e", "stderr", "-c", directory / f"{port}.conf")


def start_nginx(cleanup, directory):
    """It reads each request's body, and sends the file that the path names."""
    run_nginx(cleanup, directory, 8000, f"""
        sendfile on; root {directory};
        server {{
          listen {HOST}:8000; listen unix:{directory}/socket;
          location = / {{ return 200 ok; }}
          location = /upload {{
            client_body_buffer_size 16m; proxy_pass http://unix:{directory}/socket:/;
            proxy_pass_request_body off; proxy_set_header Content-Length "";
          }}
        }}""")


def start_nginx_proxy(cleanup, directory):
    """It keeps its connections, streams bodies, and has large buffers."""
    return run_nginx(cleanup, directory, 8007, f"""
        upstream app {{ server {HOST}:8000; keepalive 32; keepalive_requests 1000000; }}
        proxy_buffering off; proxy_request_buffering off; proxy_buffer_size 128k; proxy_buffers 4 128k; client_body_buffer_size 128k;
        proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header X-Forwarded-For $remote_addr;
        server {{ listen {HOST}:8007; location / {{ proxy_pass http://app; }} }}""")


def start_haproxy(cleanup, directory):
    (directory / "haproxy.cfg").write_text(f"""
        global
          maxconn 400
          nbthread 1
        listen proxy
          mode http
          option forwardfor
          bind {HOST}:8001
          server nginx {HOST}:8000\n""")
    return listen(cleanup, 8001, "haproxy", "-q", "-db", "-f", directory / "haproxy.cfg")


def load(directory, turns, download=0, upload=0, headers=0):
    def is_complete(size):
        end = BUFFER.find(b"\r\n\r\n", 0, size)
        assert end < 0 or BUFFER.startswith(b"HTTP/1.1 200"), BUFFER[:end]
        return end >= 0 and size == end + 4 + (download or 2)

    (directory / str(download)).write_bytes(bytes(download))
    path = f"/{download}" if download else "/upload" if upload > 16384 else "/"
    lines = [f"{'POST' if upload else 'GET'} {path} HTTP/1.1", "Host: shop", "X-Tenant: acme"]
    lines += [f"X-Attribute-{i}: {'v' * 50}" for i in range(headers)] + [f"Content-Length: {upload}"] * (upload > 0)
    request = "\r\n".join([*lines, "", ""]).encode() + bytes(upload)
    return lambda port: exchange(port, [request] * 8, is_complete, turns)


def routers(programs, directory, cleanup):
    def router(port, *words, seed=None, weight=1):
        return listen(cleanup, port, programs / "bench_survey", "router", *words, env={
            "LIFERING_NAME": str(port), "LIFERING_CLUSTER": "survey", "LIFERING_SERVICE": f"{HOST}:{port}", "LIFERING_LOG": "error",
            "LIFERING_BIND": f"{HOST}:{port + 100}", "LIFERING_SEEDS": f"{HOST}:{(seed or port) + 100}", "LIFERING_WEIGHT": str(weight),
            "LIFERING_CONTROL": f"{HOST}:{port + 200}", "LIFERING_KEY_FILE": KEY_FILE.name})

    start_nginx(cleanup, directory)
    tcp = f"{HOST}:8000"
    peers = {"HAProxy": Server(8001, [start_haproxy(cleanup, directory)]), "nginx": Server(8007, [start_nginx_proxy(cleanup, directory)])}
    servers = {"Router": Server(8002, [router(8002, tcp)]),
               "Router by a Unix socket": Server(8003, [router(8003, directory / "socket")]),
               "Router with shared connections": Server(8004, [router(8004, tcp, "share")]),
               "Two routers, forwarded": Server(8006, [router(8005, tcp), router(8006, tcp, seed=8005, weight=0)])}
    eventually(lambda: b"\nlifering_ring_nodes 0" not in urllib.request.urlopen(f"http://{HOST}:8206/metrics").read())
    yield from compare("write of 100 B", peers | servers, load(directory, 100, upload=100), len(peers))
    del servers["Router with shared connections"]
    yield from compare("read", peers | servers, load(directory, 150), len(peers))
    yield from compare("read with 40 headers", peers | servers, load(directory, 100, headers=40), len(peers))
    for size, name, turns in (30_000, "30 KB", 60), (10**6, "1 MB", 5), (10**7, "10 MB", 1):
        yield from compare(f"download of {name}", peers | servers, load(directory, turns, download=size), len(peers))
        yield from compare(f"upload of {name}", peers | servers, load(directory, turns, upload=size), len(peers))
