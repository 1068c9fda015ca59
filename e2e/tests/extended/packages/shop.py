"""An application as the manual of 0.4.0 has it: it publishes orders and prices, and consumes those of all machines.

It appends each body to the file `published` or `consumed`, and publishes until the file `closed` exists. It then
creates the file `ended`.
"""

import os
import pathlib
import signal
import sys
import threading

import sorcha

REGISTERS = ["acme/orders", "prices"]
PAUSE_SECONDS = 0.05

peer = sorcha.Peer.from_env()
stop = threading.Event()


def append(file: str, line: str) -> None:
    with open(file, "a") as lines:
        print(line, file=lines)


def publish() -> None:
    published = pathlib.Path("published")
    published.touch()
    number = len(published.read_text().splitlines())
    while not stop.wait(PAUSE_SECONDS) and not os.path.exists("closed"):
        body = f"{sys.argv[1]}-{number}"
        peer.submit(body, REGISTERS[number % 2], key=body)
        append("published", body)
        number += 1
    if not stop.is_set():
        pathlib.Path("ended").touch()


def crash(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    os._exit(1)


threading.excepthook = crash
signal.signal(signal.SIGTERM, lambda *_: stop.set())
threading.Thread(target=publish).start()
peer.consume("billing", REGISTERS, handler=lambda order: append("consumed", order.body.decode()), stop=stop)
