"""Cases that need no running peer."""

import http.server
import json
import threading
import unittest

from sorcha import Peer, Refused
from sorcha.callbacks import check_callback


class UncertainThenRefusing(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(404)
        self.end_headers()

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        status = next(self.server.statuses, 422)
        body = json.dumps({"status": status, "detail": "refused by the test"}).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/problem+json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


class SubmitTest(unittest.TestCase):
    def test_a_reused_key_is_refused_also_after_an_uncertain_attempt(self):
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), UncertainThenRefusing))
        server.statuses = iter([503])
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        with Peer(f"127.0.0.1:{server.server_port}") as peer, self.assertRaises(Refused) as raised:
            peer.submit("x", "orders", key="1001")
        self.assertEqual(raised.exception.status, 422)


class CallbackTest(unittest.TestCase):
    def test_a_handler_may_name_a_type_that_only_the_type_checker_imports(self):
        def handler(order: Transaction):  # noqa: F821
            pass

        check_callback("handler", handler, ("transaction",), is_async=False)
