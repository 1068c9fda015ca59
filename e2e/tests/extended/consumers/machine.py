"""Runs a worker on a machine of its own, and prints the address and the token of each request that the worker sends.

Start it in new mount and network namespaces. Arguments: the content of the token file or nothing, the status with which
127.0.0.1:7451 answers, and the worker's command.
"""

import contextlib
import http.server
import json
import pathlib
import socket
import subprocess
import sys
import threading

token, status, *command = sys.argv[1:]
subprocess.run("ip link set lo up && mount -t tmpfs none /var/lib && mkdir /var/lib/sorcha", shell=True, check=True)
if token:
    pathlib.Path("/var/lib/sorcha/admin.token").write_text(f"{token}\n")


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        host, port = self.server.server_address[:2]
        print(f"{host}:{port} {self.headers.get('Authorization', 'none')}", flush=True)
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(int(status) if (host, port) == ("127.0.0.1", 7451) else 201)
        self.send_header("Location", f"http://127.0.0.1:7452{self.path}")
        self.end_headers()
        self.wfile.write(json.dumps({"id": "9f" * 32, "peer": "127.0.0.1:7452"}).encode())

    do_GET = do_POST


class Server6(http.server.HTTPServer):
    address_family = socket.AF_INET6


addresses = [("127.0.0.1", 7451), ("127.0.0.1", 7452), ("127.0.0.2", 7451)]
servers = [http.server.HTTPServer(address, Handler) for address in addresses]
with contextlib.suppress(OSError):
    servers.append(Server6(("::1", 7451), Handler))
for server in servers:
    threading.Thread(target=server.serve_forever, daemon=True).start()
subprocess.run(command, stdout=sys.stderr)
