"""One client in several processes: a `multiprocessing.Pool`, and gunicorn with gevent workers and `--preload`.

The suite in e2e/ starts a single peer for them, whose application may use only the register `events`. With gunicorn
and gevent installed, and the variables that name the peer's port for applications, in this folder:

    PYTHONPATH=../src python3 -m unittest processes
"""

import concurrent.futures
import contextlib
import http.client
import multiprocessing
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import unittest

import sorcha
from sorcha import Gap, Peer
from sorcha.errors import WrongPort

#: Seconds after which a pool or a request counts as hanging.
TIMEOUT = 60
#: gunicorn imports it before the workers exist, and so before gevent has replaced `ssl`, `socket` and `threading`.
APPLICATION = """
from sorcha import Peer

peer = Peer.from_env()
peer.submit("started", "events")


def application(request, start_response):
    if request["PATH_INFO"] == "/billed":
        bodies = set()

        def bill(order):
            bodies.add(order.body)
            if order.body == b"/last":
                peer.close()

        peer.consume("gunicorn", "events", handler=bill, concurrency=4)
        answer = b" ".join(bodies)
    else:
        answer = peer.submit(request["PATH_INFO"], "events", patience=10).encode()
    start_response("200 OK", [])
    return [answer]
"""

#: A forked process inherits it with its connections, and a spawned one creates it anew.
PEER = Peer.from_env()


def submit(body):
    return PEER.submit(body, "events")


def submit_without_permission():
    PEER.submit("order", "payroll")


def submit_without_holders():
    PEER.submit("order", "events", key="order-7", ack=1, wait=0.01)


def submit_without_roots():
    Peer(os.environ["SORCHA_API"]).submit("order", "events")


def submit_without_peer():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        Peer(f"127.0.0.1:{unused.getsockname()[1]}").submit("order", key="order-8", patience=0)


def consume_with_a_coroutine():
    async def bill(order):
        pass

    PEER.consume("billing", "events", handler=bill)


def raise_new(error_class, *arguments):
    """The error is created here, because a pool also hangs if it cannot unpickle an argument."""
    raise error_class(*arguments)


#: For each error of the library, a task that raises it.
FAILURES = {
    sorcha.Refused: (submit_without_permission,),
    sorcha.Pending: (submit_without_holders,),
    sorcha.CertificateError: (submit_without_roots,),
    sorcha.Unavailable: (submit_without_peer,),
    sorcha.UsageError: (consume_with_a_coroutine,),
    sorcha.Closed: (raise_new, sorcha.Closed),
    sorcha.Incomplete: (raise_new, sorcha.Incomplete, 3, 8),
    sorcha.Missed: (raise_new, sorcha.Missed, Gap(1, 20, None, True)),
    WrongPort: (raise_new, WrongPort, 404, "this is the port for metrics"),
}


def describe(error):
    """Leaves out what differs between two calls."""
    fields = {name: value for name, value in vars(error).items() if name not in ("receipt", "retry_after")}
    return type(error), fields, "" if type(error) is sorcha.Unavailable else str(error)


class PoolTest(unittest.TestCase):
    def check_pool(self, method):
        submit("before the pool")
        with multiprocessing.get_context(method).Pool(2) as pool:
            ids = pool.map_async(submit, [f"{method}-{number}" for number in range(8)], chunksize=1).get(TIMEOUT)
            ids.append(pool.apply_async(PEER.submit, ("with a copy of the client", "events")).get(TIMEOUT))
            self.assertEqual(len({*ids, submit("beside the pool")}), 10)
            for error_class, (task, *arguments) in FAILURES.items():
                with self.assertRaises(error_class) as local:
                    task(*arguments)
                with self.assertRaises(error_class) as remote:
                    pool.apply_async(task, arguments).get(TIMEOUT)
                self.assertEqual(describe(remote.exception), describe(local.exception))

    def test_forked_processes_submit_and_return_each_error(self):
        self.check_pool("fork")

    def test_spawned_processes_submit_and_return_each_error(self):
        self.check_pool("spawn")

    def test_each_public_error_has_a_task(self):
        classes = [getattr(sorcha, name) for name in sorcha.__all__]
        self.assertEqual([each for each in classes if issubclass(each, Exception) and each not in FAILURES], [])


class GunicornTest(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        pathlib.Path(directory, "shop.py").write_text(APPLICATION)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port = listener.getsockname()[1]
            command = [sys.executable, "-S", "-m", "gunicorn", "--preload", "--worker-class=gevent", "--workers=2"]
            command += [f"--bind=fd://{listener.fileno()}", "--no-control-socket", "--log-level=warning", "shop"]
            server = stack.enter_context(subprocess.Popen(command, cwd=directory, pass_fds=[listener.fileno()]))
        stack.callback(server.terminate)

    def request(self, path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)) as connection:
            connection.request("POST", path)
            response = connection.getresponse()
            self.assertEqual(response.status, 200)
            return response.read().decode()

    def test_gevent_workers_submit_and_consume_with_a_preloaded_client(self):
        paths = [f"/order-{number}" for number in range(16)]
        with concurrent.futures.ThreadPoolExecutor(8) as browsers:
            self.assertEqual(len(set(browsers.map(self.request, paths))), 16)
        self.request("/last")
        self.assertLessEqual(set(paths), set(self.request("/billed").split()))
