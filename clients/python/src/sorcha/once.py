"""Keeps the records of one call of `once` in step with what the program has really processed."""

import contextlib
import logging
from collections.abc import Iterator, Sequence

from sorcha.processed import Identity, Tables
from sorcha.runtime import run_blocking
from sorcha.statements import Database, Statements

_log = logging.getLogger("sorcha")


class Once:
    """clients/README.md says what counts as processed after a failure. The sets have ids of transactions."""

    def __init__(self, database: Database, placeholder: str) -> None:
        cursor = database.cursor()
        # The driver's own connection, also if the program has passed a wrapper.
        self._statements = Statements(getattr(cursor, "connection", database), cursor, placeholder)
        self._tables = Tables(self._statements)
        #: Those that the program has got, in order.
        self._given: dict[str, Identity] = {}
        self._read: set[str] = set()
        self._failed: set[str] = set()
        self._recorded: set[str] = set()
        #: Their records must not stay.
        self._withdrawn: set[str] = set()
        #: The one that the program's loop is at.
        self._current: str | None = None
        self._is_autocommit = False

    def select(self, identities: Sequence[Identity]) -> Iterator[Identity]:
        """Yields those that their cursor has not processed."""
        tables = self._tables
        run_blocking(tables.create(identities))
        self._is_autocommit = not run_blocking(tables.join_transaction())
        if self._is_autocommit:
            new = iter(run_blocking(tables.find_new(identities)))
        else:
            run_blocking(tables.lock_ids(identities))
            new = (each for each in identities if run_blocking(tables.record_if_new(each)))
        for identity in new:
            self._given[identity.id], self._current = identity, identity.id
            if not self._is_autocommit:
                self._recorded.add(identity.id)
            yield identity
            self._current = None
            # No rollback would take such a record back, so it is written after the work.
            if self._is_autocommit and identity.id in self._read:
                self._record(identity.id)
        tables.warn_of_skipped()

    def is_interrupted(self) -> bool:
        """Whether the program has left its loop before the end, or a transaction has failed."""
        return self._current is not None or bool(self._failed)

    def note_read(self, transaction: str) -> None:
        if transaction not in self._given:
            return
        self._read.add(transaction)
        if transaction in self._recorded or transaction in self._failed:
            return
        if self._is_autocommit:
            self._withdrawn.discard(transaction)
        elif self._statements.is_in_transaction():
            # Without its record, the transaction is only repeated.
            with contextlib.suppress(Exception):
                self._record(transaction)

    def fail(self, transaction: str) -> None:
        if transaction not in self._given:
            return
        self._failed.add(transaction)
        # A program that has made a list may stop here, and commit.
        given = list(self._given)
        self._withdraw({transaction} | (set(given[given.index(transaction) :]) - self._read))

    def fail_all(self) -> None:
        if not self._is_autocommit and self._statements.is_in_transaction() is False:
            # The records were committed or rolled back together with the work.
            return
        if run_blocking(self._tables.roll_back()):
            self._failed |= self._read | {self._current or ""}
            self._recorded.clear()
        elif self._current is not None:
            self.fail(self._current)
        elif self._is_autocommit:
            self._failed |= set(self._given)
            self._withdraw(set(self._given))

    def finish(self, has_left: bool) -> None:
        """Is called before the peer learns the result. `has_left`: the program has left its loop over the batches."""
        if self._is_autocommit and not has_left:
            for transaction in self._given:
                if transaction != self._current and transaction not in self._withdrawn:
                    self._record(transaction)
        try:
            # Again, because the program may have rolled back to a savepoint of its own.
            self._forget(self._withdrawn)
        except Exception as error:
            _log.warning("once cannot check that failed transactions have no record: %r", error)

    def _record(self, transaction: str) -> None:
        if transaction not in self._recorded and transaction not in self._failed:
            run_blocking(self._tables.record(self._given[transaction]))
            self._recorded.add(transaction)
            self._withdrawn.discard(transaction)

    def _withdraw(self, transactions: set[str]) -> None:
        self._withdrawn |= transactions
        # PostgreSQL refuses every statement after an error. `finish` tries again.
        with contextlib.suppress(Exception):
            self._forget(transactions & self._recorded)
        self._recorded -= transactions

    def _forget(self, transactions: set[str]) -> None:
        """Deletes records within the program's transaction, or in one of its own if that has ended."""
        if not transactions:
            return
        is_own = self._statements.is_in_transaction() is False
        try:
            run_blocking(self._tables.forget([self._given[each] for each in transactions]))
        finally:
            if is_own:
                self._statements.connection.commit()
