"""Compares the Python library with nats.py and JetStream: one process publishes 1 KiB durably, and consumes.

Starts one server of each system on loopback. Prints each round on standard error, and a JSON report on standard
output. Needs the packages of requirements.txt, and uses the Sorcha library of this checkout.
"""

import argparse
import asyncio
import contextlib
import importlib.metadata
import json
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import nats
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig, StorageType

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "clients/python/src"))
from sorcha import AsyncPeer, Transaction

BODY = os.urandom(1024)
# Publications that a client has in flight. JetStream syncs each message by itself, so more only lengthen its runs.
IN_FLIGHT = 1000
# Messages that a consumer fetches at once: the default of `consume`.
BATCH = 1000
# Only a server that hangs needs this long for one step.
STEP_TIMEOUT_SECONDS = 300
# The register and subject that publishers fill, and the one that consumers read.
LOAD, BACKLOG = "load", "backlog"


class SorchaClient:
    """Sorcha, with the defaults of its library."""

    name = "sorcha"

    def __init__(self, peer: AsyncPeer) -> None:
        self._peer = peer

    async def publish_one(self) -> None:
        await self._peer.submit(BODY, LOAD)

    async def publish_many(self, topic: str, count: int) -> None:
        for result in await self._peer.submit_many([BODY] * count, topic):
            if isinstance(result, Exception):
                raise result

    async def consume(self, consumer: str, count: int) -> None:
        remaining_bytes = count * len(BODY)

        async def handle(transaction: Transaction) -> None:
            nonlocal remaining_bytes
            remaining_bytes -= len(transaction.body)
            if remaining_bytes == 0:
                consuming.cancel()

        # The cancelled task ends once the peer has the last acknowledgement.
        consuming = asyncio.create_task(self._peer.consume(consumer, BACKLOG, handler=handle, size=BATCH))
        await asyncio.wait([consuming])
        if not consuming.cancelled():
            consuming.result()

    async def count_unacknowledged(self, consumer: str) -> int:
        return (await self._peer.cursor(consumer)).behind


class JetStreamClient:
    """JetStream, with pipelined publications and a pull consumer."""

    name = "jetstream"

    def __init__(self, stream: JetStreamContext, ack_policy: AckPolicy) -> None:
        self._stream = stream
        self._ack_policy = ack_policy

    async def publish_one(self) -> None:
        await self._stream.publish(LOAD, BODY)

    async def publish_many(self, topic: str, count: int) -> None:
        for receipt in [await self._stream.publish_async(topic, BODY) for _ in range(count)]:
            await receipt

    async def consume(self, consumer: str, count: int) -> None:
        config = ConsumerConfig(ack_policy=self._ack_policy, max_ack_pending=-1)
        subscription = await self._stream.pull_subscribe(BACKLOG, consumer, BACKLOG, config)
        remaining_bytes = count * len(BODY)
        while remaining_bytes > 0:
            messages = await subscription.fetch(min(BATCH, remaining_bytes // len(BODY)), STEP_TIMEOUT_SECONDS)
            remaining_bytes -= sum(len(message.data) for message in messages)
            last = messages.pop()
            if self._ack_policy == AckPolicy.EXPLICIT:
                for message in messages:
                    await message.ack()
            if remaining_bytes > 0:
                await last.ack()
            else:
                await last.ack_sync(STEP_TIMEOUT_SECONDS)
        await subscription.unsubscribe()

    async def count_unacknowledged(self, consumer: str) -> int:
        info = await self._stream.consumer_info(BACKLOG, consumer)
        return (info.num_pending or 0) + (info.num_ack_pending or 0)


Client = SorchaClient | JetStreamClient


@contextlib.contextmanager
def run_server(command: list[str], directory: Path) -> Iterator[subprocess.Popen[str]]:
    environment = {**os.environ, "TMPDIR": str(directory)}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as server:
        try:
            yield server
        finally:
            server.terminate()


@contextlib.asynccontextmanager
async def start_sorcha(program: str, directory: Path) -> AsyncIterator[SorchaClient]:
    with run_server([program, "dev"], directory) as server:
        address = server.stdout.readline().strip() if server.stdout else ""
        if not address:
            raise RuntimeError(f"`{program} dev` did not start: see its messages")
        async with AsyncPeer(address) as peer:
            yield SorchaClient(peer)


@contextlib.asynccontextmanager
async def start_jetstream(program: str, directory: Path) -> AsyncIterator[JetStreamContext]:
    config, log = directory / "nats.conf", directory / "nats.log"
    settings = {
        "host": "127.0.0.1",
        "port": -1,
        "ports_file_dir": str(directory),
        "log_file": str(log),
        "jetstream": {"store_dir": str(directory), "sync_interval": "always"},
    }
    config.write_text(json.dumps(settings, indent=1, ensure_ascii=False), encoding="utf-8")
    with run_server([program, "--config", str(config)], directory) as server:
        deadline = time.monotonic() + STEP_TIMEOUT_SECONDS
        while not (ports := "".join(file.read_text() for file in directory.glob("*.ports"))):
            if server.poll() is not None or time.monotonic() > deadline:
                details = log.read_text() if log.exists() else "use version 2.10 or later"
                raise RuntimeError(f"{program} did not start: {details}")
            await asyncio.sleep(0.05)
        async with await nats.connect(json.loads(ports)["nats"][0]) as connection:
            stream = connection.jetstream(timeout=STEP_TIMEOUT_SECONDS)
            for topic in (LOAD, BACKLOG):
                await stream.add_stream(name=topic, subjects=[topic], storage=StorageType.FILE)
            yield stream


async def measure_rate(step: Callable[[], Awaitable[None]], messages_per_step: int, seconds: float) -> float:
    """Runs the step once, and again until the time has passed. Returns messages a second."""
    began, steps = time.perf_counter(), 0
    while steps == 0 or time.perf_counter() - began < seconds:
        await step()
        steps += 1
    return steps * messages_per_step / (time.perf_counter() - began)


async def compare(
    name: str, clients: list[Client], rounds: int, measure: Callable[[Client], Awaitable[float]]
) -> dict[str, object]:
    """The medians of both systems, and their ratio. The systems take turns to go first."""
    rates: dict[str, list[int]] = {client.name: [] for client in clients}
    for number in range(rounds):
        for client in reversed(clients) if number % 2 else clients:
            rate = round(await asyncio.wait_for(measure(client), STEP_TIMEOUT_SECONDS))
            rates[client.name].append(rate)
            print(f"{name}, round {number + 1}: {client.name} {rate} a second", file=sys.stderr)
    medians = {system: statistics.median(values) for system, values in rates.items()}
    return {**medians, "ratio": medians[SorchaClient.name] / medians[JetStreamClient.name], "rounds": rates}


async def run_benchmark(args: argparse.Namespace, directory: Path) -> dict[str, object]:
    in_flight = min(IN_FLIGHT, args.backlog)

    async def publish_one(client: Client) -> float:
        return await measure_rate(client.publish_one, 1, args.seconds)

    async def publish_many(client: Client) -> float:
        return await measure_rate(lambda: client.publish_many(LOAD, in_flight), in_flight, args.seconds)

    async def consume(client: Client) -> float:
        consumer = f"consumer-{time.monotonic_ns()}"
        rate = await measure_rate(lambda: client.consume(consumer, args.backlog), args.backlog, 0)
        if left := await client.count_unacknowledged(consumer):
            raise RuntimeError(f"the consumer of {client.name} has left {left} messages unacknowledged")
        return rate

    report: dict[str, object] = {
        "processors": os.cpu_count(),
        "python": platform.python_version(),
        "natsPy": importlib.metadata.version("nats-py"),
        "natsServer": subprocess.check_output([args.nats_server, "--version"], text=True).split()[-1],
    }
    async with (
        start_sorcha(args.sorcha_peer, directory) as sorcha,
        start_jetstream(args.nats_server, directory) as stream,
    ):
        fastest, explicit = JetStreamClient(stream, AckPolicy.ALL), JetStreamClient(stream, AckPolicy.EXPLICIT)
        # This also warms up both servers.
        for client in (sorcha, fastest):
            await asyncio.wait_for(client.publish_many(BACKLOG, args.backlog), STEP_TIMEOUT_SECONDS)
        # The consumers come first, while both stores hold the same messages.
        for name, rival, measure in (
            ("consume", fastest, consume),
            ("consumeAckEach", explicit, consume),
            ("publishOne", fastest, publish_one),
            ("publishMany", fastest, publish_many),
        ):
            report[name] = await compare(name, [sorcha, rival], args.rounds, measure)
    return report


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sorcha-peer", required=True, metavar="FILE")
    parser.add_argument("--nats-server", required=True, metavar="FILE")
    parser.add_argument("--directory", default=".", help="where the servers store their data; not a tmpfs (default: .)")
    parser.add_argument("--rounds", type=int, default=5, help="runs of which the median counts (default: 5)")
    parser.add_argument("--seconds", type=float, default=1.5, help="length of a publisher's run (default: 1.5)")
    parser.add_argument("--backlog", type=int, default=10_000, help="messages of a consumer's run (default: 10000)")
    args = parser.parse_args()
    if min(args.rounds, args.seconds, args.backlog) <= 0:
        parser.error("--rounds, --seconds and --backlog must be above zero")
    with tempfile.TemporaryDirectory(prefix="bench-python-", dir=args.directory) as directory:
        print(json.dumps(asyncio.run(run_benchmark(args, Path(directory).resolve())), indent=2))


if __name__ == "__main__":
    main()
