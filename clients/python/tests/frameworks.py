"""`consume` and `prune` with the real SQLAlchemy, asyncpg and Django. The suite in e2e/ starts PostgreSQL for them.

With these packages, psycopg, and `sorcha-peer` on the PATH, in this folder:

    DATABASE_URL=postgres://USER@HOST:PORT/DATABASE PYTHONPATH=../src python3 -m unittest frameworks
"""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import subprocess
import tempfile
import unittest
import urllib.parse
import urllib.request
import uuid

import asyncpg
import django
import psycopg
import sqlalchemy
from django.conf import settings
from django.db import connection, connections, models, transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from sorcha import AsyncPeer, Peer, UsageError

# SQLAlchemy cannot use a database in the encoding SQL_ASCII without this.
os.environ["PGCLIENTENCODING"] = "UTF8"
URL = urllib.parse.urlsplit(os.environ["DATABASE_URL"])
LOCATION = URL.netloc + URL.path
DIRECTORY = tempfile.TemporaryDirectory()
POSTGRES = {"NAME": URL.path[1:], "USER": URL.username, "HOST": URL.hostname, "PORT": URL.port}
settings.configure(
    DATABASES={
        "default": {"ENGINE": "django.db.backends.postgresql", **POSTGRES},
        "sqlite": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{DIRECTORY.name}/django.db"},
    }
)
django.setup()

INSERT = sqlalchemy.text("INSERT INTO invoices (item) VALUES (:item)")
CREATE = "CREATE TABLE invoices (id {} PRIMARY KEY, item TEXT)"
DISCONNECT = "SELECT pg_terminate_backend(pg_backend_pid())"
#: Seconds. This is more than the day for which a peer remembers idempotency keys.
PRUNE_AGE = 2 * 86_400


class DjangoInvoice(models.Model):
    item = models.TextField()

    class Meta:
        app_label = "shop"
        db_table = "invoices"


class AlchemyInvoice(orm.declarative_base()):
    __tablename__ = "invoices"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    item = sqlalchemy.Column(sqlalchemy.Text)


def setUpModule():
    global address, empty_address
    logging.getLogger("sorcha").addHandler(logging.NullHandler())
    unittest.addModuleCleanup(DIRECTORY.cleanup)
    address, empty_address = start_peer(), start_peer()


def start_peer():
    process = subprocess.Popen(["sorcha-peer", "dev"], stdout=subprocess.PIPE, text=True)
    unittest.addModuleCleanup(process.communicate)
    unittest.addModuleCleanup(process.terminate)
    return process.stdout.readline().strip()


def query(statement):
    with psycopg.connect(URL.geturl()) as database:
        cursor = database.execute(statement)
        return [row[0] for row in cursor] if cursor.description else None


class FrameworkTest(unittest.TestCase):
    def setUp(self):
        query(f"DROP TABLE IF EXISTS invoices; {CREATE.format('SERIAL')}")
        self.peer, self.name = Peer(address), uuid.uuid4().hex
        self.addCleanup(self.peer.close)
        self.peer.submit_many(["a", "b", "c"], self.name)
        self.handled = []

    def finish(self, order):
        """Ends a handler after its write. The order `b` fails once, so its first write must be rolled back."""
        if (order.body, order.attempt) == (b"b", 1):
            raise TimeoutError
        self.handled.append(order.body)
        return len(self.handled) >= 3

    def consume(self, database, write, **options):
        """Consumes twice from the beginning. The second time, only a new order reaches the handler."""

        def handle(order, lent):
            write(order, lent)
            if self.finish(order):
                peer.close()

        for _ in range(2):
            with Peer(address) as peer:
                peer.consume(self.name, self.name, handler=handle, database=database, backoff=0.01, **options)
            self.start_over()
        self.assertEqual(self.peer.prune(database, self.name, PRUNE_AGE), 0)

    async def consume_async(self, database, write, **options):
        async def handle(order, lent):
            await write(order, lent)
            if self.finish(order):
                await peer.close()

        for _ in range(2):
            async with AsyncPeer(address) as peer:
                await peer.consume(self.name, self.name, handler=handle, database=database, backoff=0.01, **options)
            self.start_over()
        async with AsyncPeer(address) as peer:
            self.assertEqual(await peer.prune(database, self.name, PRUNE_AGE), 0)
            query("UPDATE sorcha_processed_at SET processed_ms = 1")
            self.assertEqual(await peer.prune(database, self.name, PRUNE_AGE), 0)
            query("UPDATE sorcha_processed_at SET processed_ms = 1")
        # This peer has none of the transactions.
        async with AsyncPeer(empty_address) as peer:
            self.assertEqual(await peer.prune(database, self.name, PRUNE_AGE), 4)

    def start_over(self):
        self.peer.move_cursor(self.name, "earliest")
        self.peer.submit("d", self.name, key=self.name)

    def assert_billed_once(self, items=None):
        self.assertEqual(sorted(query("SELECT item FROM invoices") if items is None else items), ["a", "b", "c", "d"])

    def create_engine(self, url=f"postgresql+psycopg://{LOCATION}", **options):
        engine = sqlalchemy.create_engine(url, **options)
        self.addCleanup(engine.dispose)
        return engine

    def test_a_sqlalchemy_connection_is_replaced_when_it_breaks(self):
        def write(order, database):
            database.execute(INSERT, {"item": order.body.decode()})
            if (order.body, order.attempt) == (b"a", 1):
                database.execute(sqlalchemy.text(DISCONNECT))

        self.consume(self.create_engine().begin, write)
        self.assert_billed_once()

    def test_sqlalchemy_sessions_run_concurrently(self):
        sessions = orm.sessionmaker(self.create_engine())
        self.consume(sessions.begin, self.add_invoice, concurrency=3)
        self.assert_billed_once()

    def test_sqlalchemy_sessions_take_turns_at_sqlite(self):
        engine = self.create_engine(f"sqlite:///{DIRECTORY.name}/{self.name}", connect_args={"timeout": 0})
        AlchemyInvoice.metadata.create_all(engine)
        self.consume(orm.sessionmaker(engine).begin, self.add_invoice, concurrency=3)
        with orm.Session(engine) as session:
            self.assert_billed_once(session.scalars(sqlalchemy.select(AlchemyInvoice.item)))

    def test_a_handler_that_commits_its_sqlalchemy_session_loses_nothing(self):
        def write(order, session):
            if (order.body, order.attempt) != (b"b", 1):
                self.add_invoice(order, session)
            session.commit()

        self.consume(orm.sessionmaker(self.create_engine()).begin, write)
        self.assert_billed_once()

    def test_a_handler_that_rolls_its_sqlalchemy_session_back_in_an_outage_is_retried(self):
        engine, outage = self.create_engine(), []

        def begin():
            if outage:
                raise outage.pop()
            return orm.sessionmaker(engine).begin()

        def write(order, session):
            if (order.body, order.attempt) == (b"a", 1):
                session.rollback()
                outage.append(ConnectionError())
                raise ConnectionError
            self.add_invoice(order, session)

        self.consume(begin, write)
        self.assert_billed_once()

    def add_invoice(self, order, session):
        session.add(AlchemyInvoice(item=order.body.decode()))
        session.flush()

    def test_asynchronous_sqlalchemy_sessions_run_concurrently(self):
        async def write(order, session):
            session.add(AlchemyInvoice(item=order.body.decode()))

        async def run():
            engine = create_async_engine(f"postgresql+asyncpg://{LOCATION}")
            await self.consume_async(async_sessionmaker(engine).begin, write, concurrency=3)
            await engine.dispose()

        asyncio.run(run())
        self.assert_billed_once()

    def test_asyncpg_is_given_as_a_pool_a_function_or_a_transaction(self):
        async def write(order, database):
            await database.execute("INSERT INTO invoices (item) VALUES ($1)", order.body.decode())
            if (order.body, order.attempt) == (b"a", 1):
                await database.execute(DISCONNECT)

        async def run():
            async with asyncpg.create_pool(URL.geturl(), min_size=1) as pool:

                @contextlib.asynccontextmanager
                async def begin():
                    async with pool.acquire() as lent, lent.transaction(isolation="serializable"):
                        yield lent

                for database in (pool, lambda: asyncpg.connect(URL.geturl()), begin):
                    await self.consume_async(database, write)
                    self.assert_billed_once()
                    self.setUp()

        asyncio.run(run())

    def test_django_nests_its_own_transactions_and_reconnects(self):
        def write(order, database):
            DjangoInvoice.objects.get_or_create(item="new")
            with transaction.atomic():
                DjangoInvoice.objects.filter(item="new").update(item=order.body.decode())
            if (order.body, order.attempt) == (b"a", 1):
                database.cursor().execute(DISCONNECT)

        for database in (transaction.atomic, connection):
            self.consume(database, write)
            self.assert_billed_once()
            self.setUp()

    def test_django_runs_concurrently_at_another_database(self):
        invoices = DjangoInvoice.objects.using("sqlite")
        connections["sqlite"].cursor().execute(CREATE.format("INTEGER"))
        self.consume(
            lambda: transaction.atomic("sqlite"),
            lambda order, _: invoices.create(item=order.body.decode()),
            concurrency=3,
        )
        self.assert_billed_once(invoices.values_list("item", flat=True))

    def test_the_peer_gets_no_password_from_a_url_that_psycopg_quotes(self):
        problems, attempts = [], itertools.count(1)

        def connect():
            if next(attempts) == 3:
                self.peer.close()
            with urllib.request.urlopen(f"{address}/v1/cursors/{self.name}") as answer:
                problems.append(json.load(answer)["workers"][0]["problem"])
            # Only SQLAlchemy knows this scheme.
            return psycopg.connect(f"postgresql+psycopg://shop:secret@{URL.hostname}/shop")

        self.peer.consume(self.name, self.name, handler=print, database=connect, backoff=0.01)
        self.assertIn(f"postgresql+psycopg://shop:***@{URL.hostname}/shop", problems[-1])

    def test_what_would_not_commit_the_work_with_its_record_is_refused(self):
        def consume(database):
            self.peer.consume(self.name, self.name, handler=print, database=database)

        engine = self.create_engine()
        for database, advice in [
            (engine, "engine.begin"),
            (engine.connect, "engine.begin"),
            (orm.sessionmaker(engine), "engine.begin"),
            (orm.sessionmaker(engine).begin(), r"without \(\)"),
            (engine.begin(), r"without \(\)"),
            (self.create_engine(isolation_level="AUTOCOMMIT").begin, "AUTOCOMMIT"),
            (self.create_engine("sqlite://", isolation_level="AUTOCOMMIT").begin, "AUTOCOMMIT"),
        ]:
            with self.assertRaisesRegex(UsageError, advice):
                consume(database)
        with transaction.atomic(), self.assertRaisesRegex(UsageError, "within a transaction"):
            consume(transaction.atomic)
        for database in (engine.begin, transaction.atomic):
            with self.assertRaisesRegex(UsageError, "event loop"):
                asyncio.run(AsyncPeer(address).consume(self.name, self.name, handler=print, database=database))
        self.assertEqual(self.peer.cursor(self.name).behind, 3)
