"""Sends submissions until a peer has them, alone or in shared requests, and waits for their holders."""

import contextlib
import logging
import math
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from sorcha.connection import FAILOVER_WAIT, UNCERTAIN, Connection
from sorcha.errors import REQUEST_ERRORS, CertificateError, Closed, Refused, Unavailable
from sorcha.holders import ask_holders, encode_ack
from sorcha.pool import Pool
from sorcha.receipt import Pending, Receipt
from sorcha.route import is_unfit
from sorcha.submission import CancelledUpload, Content, Submission, Upload

_log = logging.getLogger("sorcha")

# The peer accepts 1,000 submissions and 4 MiB in one request.
GROUP_MAX, GROUP_BYTES_MAX = 1000, 3 * 1024 * 1024
# Seconds for which each further group waits for holders once the wait of one group has run out. Guess.
BRIEF_WAIT = 0.25
# The longest wait for holders that begins after a close. Guess: a round trip between two continents.
CLOSING_WAIT = 0.5


class SubmitOptions(NamedTuple):
    """What the submissions of one request have in common."""

    ack: int | str | None
    patience: float
    wait: float


def take_group(uploads: Iterable[Upload]) -> list[Upload]:
    """The first uploads, as many as can share a request."""
    group: list[Upload] = []
    room = GROUP_BYTES_MAX
    for upload in uploads:
        size = upload.measure_item()
        if size is None or (room := room - size) < 0 or len(group) == GROUP_MAX:
            return group or [upload]
        group.append(upload)
    return group


def fail_upload(upload: Upload, error: Exception) -> None:
    """Gives an upload the error of its request. `Unavailable` is copied, because it carries the key."""
    if isinstance(error, Unavailable):
        copy = type(error)(str(error), error.retry_after)
        copy.key, copy.__cause__ = upload.key, error.__cause__
        error = copy
    upload.fail(error)


class Publisher:
    """Gives each upload of one group its result."""

    def __init__(self, connection: Connection, uploads: list[Upload], options: SubmitOptions) -> None:
        self.connection, self._options = connection, options
        #: The uploads without a result.
        self.unfinished = uploads
        #: The error with which the patience has ended.
        self.outage: Unavailable | None = None
        self._wait_left, self._wait = options.wait, 0.0
        #: Those that lack an answer in this round, and the refusals among them that another peer might not make.
        self._unanswered: list[Upload] = []
        self._refusals: dict[Upload, Refused] = {}
        self._may_share = True

    async def finish(self, wait_max: float = math.inf) -> None:
        self._wait_left = min(self._wait_left, wait_max)
        while self.unfinished:
            # A long wait would hide a peer that is silent or alone. Each MiB adds a second for the peer to store it.
            await self.send_round(
                FAILOVER_WAIT + (self.unfinished[0].size >> 20) if self.connection.endpoint.tls else math.inf
            )

    async def send_round(self, longest_wait: float) -> None:
        """Submits the unfinished uploads. Those that are still unfinished afterwards are stored, and lack holders."""
        self._wait = min(self._wait_left, longest_wait)
        self._wait_left -= self._wait
        self._unanswered = self.unfinished
        while count := len(self._unanswered):
            try:
                await self.connection.retry(self._options.patience, self._attempt)
            except ValueError as error:
                # A closed file must not cost the caller the results of the other uploads.
                self._give_up(error)
            except REQUEST_ERRORS as error:
                # The patience begins anew while the peer accepts some, as it does under a rate limit.
                if type(error) is not Unavailable or len(self._unanswered) == count:
                    self._give_up(error)
        self.unfinished = [each for each in self.unfinished if each.result is None]

    async def store_again(self) -> None:
        """Makes one attempt to have the pending uploads at the current peer. A refusal is left to their next round."""
        self._wait, self._unanswered = 0, self.unfinished
        with contextlib.suppress(Refused, ValueError, CancelledUpload):
            while self._unanswered:
                await self._attempt()

    def _give_up(self, error: Exception) -> None:
        if isinstance(error, Unavailable):
            self.outage = error
        is_own = isinstance(error, Refused) and not self._shares_request()
        count = 1 if is_own else len(self._unanswered)
        for upload in self._unanswered[:count]:
            self._fail(upload, error if self.outage else self._refusals.get(upload, error))
        self._unanswered = self._unanswered[count:]

    def _fail(self, upload: Upload, error: Exception) -> None:
        if upload.pending is not None and not isinstance(error, Unavailable):
            # A refusal would say that the transaction is not stored.
            error = Pending(upload.pending, self._options.ack or 1, upload.key)
        elif upload.may_be_stored and _could_hide_earlier_attempt(error):
            error = Unavailable(
                f"a peer may have stored the transaction without answering, and the retry has failed: {error}"
            )
        if upload.result is None:
            fail_upload(upload, error)

    def _shares_request(self) -> bool:
        return len(self.unfinished) > 1 and self._may_share

    async def _attempt(self) -> None:
        # The caller may have cancelled some meanwhile.
        self._unanswered = [each for each in self._unanswered if each.result is None]
        if not self._unanswered:
            return
        connection, ack = self.connection, self._options.ack
        if self._unanswered[0].pending is not None and connection.stop.is_set() and self._wait > CLOSING_WAIT:
            raise Closed
        if await self._ask_holders():
            return
        query = encode_ack(ack, self._wait)
        wait = 0 if ack == "local" else self._wait
        if self._shares_request() and await self._send_together(query, wait):
            return
        if len(self._unanswered) < len(self.unfinished) and connection.stop.is_set():
            raise Closed
        upload = self._unanswered[0]
        self._accept(upload, await self._send_alone(upload, query, wait))
        self._unanswered = self._unanswered[1:]

    async def _ask_holders(self) -> bool:
        """Returns false if the uploads must be sent."""
        receipts = [each.pending for each in self._unanswered if each.pending is not None]
        if len(receipts) < len(self._unanswered):
            return False
        results = await ask_holders(self.connection, [each.id for each in receipts], self._options.ack, self._wait)
        if results is None:
            return False
        for upload, receipt, result in zip(self._unanswered, receipts, results, strict=True):
            self._accept(upload, {**result, "id": receipt.id, "private": receipt.private})
        self._unanswered = []
        return True

    async def _send_together(self, query: str, wait: float) -> bool:
        """Returns false if the uploads must be sent one by one."""
        uploads = self._unanswered
        body = b'{"submissions":[%b]}' % b",".join([each.encode_item() for each in uploads])
        try:
            headers = "Content-Type: application/json\r\n"
            results = (await self._post(uploads, f"/v1/submissions?{query}", "results", headers, body, wait))["results"]
        except Refused as refused:
            # A proxy may limit the size of a request, and one bad submission must not fail the others.
            if refused.status not in (400, 413):
                raise
            self._may_share = False
            return False
        if not isinstance(results, list) or len(results) != len(uploads) or not all(map(_is_result, results)):
            self._note_lost_answer(uploads)
            raise Unavailable("the answer lacks a result for a submission: check that the address is that of a peer")
        self._accept_all(uploads, results)
        return True

    def _accept_all(self, uploads: list[Upload], results: list[dict[str, Any]]) -> None:
        """Raises an error if some must be sent again, later or to another peer."""
        connection, self._unanswered = self.connection, []
        failure: Exception | None = None
        for upload, result in zip(uploads, results, strict=True):
            if result["status"] < 400:
                self._accept(upload, result)
                continue
            error = connection.convert_problem(result["status"], result)
            if isinstance(error, Unavailable):
                failure = error
                upload.may_be_stored |= result["status"] in UNCERTAIN
            elif is_unfit(error) and connection.endpoint.tls:
                self._refusals[upload], failure = error, failure or error
            else:
                self._fail(upload, error)
                continue
            self._unanswered.append(upload)
        if failure is not None:
            if len(self._unanswered) < len(uploads):
                connection.route.end_outage()
            raise failure

    async def _send_alone(self, upload: Upload, query: str, wait: float) -> dict[str, Any]:
        route = "/v1/private-transactions" if upload.private else "/v1/transactions"
        path = f"{route}?{upload.encode_query()}&{query}"
        headers = f"Idempotency-Key: {upload.key}\r\nContent-Type: application/octet-stream\r\n"
        return await self._post([upload], path, "id", headers, upload.open_body(), wait)

    async def _post(
        self, uploads: list[Upload], path: str, field: str, headers: str, body: bytes | Iterator[bytes], wait: float
    ) -> dict[str, Any]:
        if self.connection.endpoint.tls:
            # Lets consumers recognise a retry at another peer even if a peer's clock is wrong.
            headers += f"Sorcha-Time: {round(time.time() * 1000)}\r\n"
        try:
            return await self.connection.json(f"POST {path}", field, headers, body, wait)
        except Unavailable:
            self._note_lost_answer(uploads)
            raise

    def _note_lost_answer(self, uploads: list[Upload]) -> None:
        for upload in uploads:
            upload.may_be_stored |= self.connection.may_have_arrived

    def _accept(self, upload: Upload, answer: dict[str, Any]) -> None:
        if upload.result is not None:
            return
        # A peer of 0.4.0 reports a reused key in an answer that looks like a success.
        if answer.get("otherBody") or answer.get("otherRegister") is not None:
            owner = f"the idempotency key '{upload.key}' belongs to transaction {answer['id']}"
            reason = f"{owner}, which has another body or register: give each transaction its own key"
            upload.fail(Refused(422, reason, "idempotencyKey"))
            return
        is_duplicate = answer.get("duplicate", False)
        if upload.pending is not None and upload.pending.id == answer["id"]:
            is_duplicate = upload.pending.duplicate
        elif answer.get("warning"):
            _log.warning("%s", answer["warning"])
        receipt = Receipt(answer["id"], answer.get("private", False), is_duplicate, answer.get("holders", 0))
        if not answer.get("pending"):
            upload.result = receipt
        elif self._wait_left > 0:
            # Uploads that follow one by one have their wait in the next round, so that the waits do not add up.
            upload.pending, self._wait = receipt, 0
        else:
            if upload.pending is not None:
                self._wait = 0
            upload.fail(Pending(receipt, self._options.ack or 1, upload.key))


def _could_hide_earlier_attempt(error: Exception) -> bool:
    """Whether the error promises that nothing is stored."""
    # A body that is too large or a reused key would have ended the earlier attempt too.
    return isinstance(error, CertificateError) or (isinstance(error, Refused) and error.status not in (413, 422))


def _is_result(result: object) -> bool:
    if not isinstance(result, dict) or not isinstance(status := result.get("status"), int):
        return False
    return status >= 400 or "id" in result


async def send_uploads(pool: Pool, uploads: list[Upload], options: SubmitOptions) -> None:
    """Gives each upload its result. After an outage the later ones are not sent, so that a retry keeps the order.

    All groups are stored before the first one waits for holders.
    """
    connection, begin = pool.acquire(), 0
    outage: Unavailable | None = None
    stored: list[Publisher] = []

    async def store_again() -> None:
        for earlier in stored:
            await earlier.store_again()

    try:
        while begin < len(uploads) and outage is None:
            group = take_group(uploads[begin : begin + GROUP_MAX]) if len(uploads) > 1 else uploads
            publisher = Publisher(connection, group, options)
            begin += len(group)
            # Another peer must get the earlier groups first.
            connection.after_move = store_again if stored else None
            await (publisher.send_round(0) if stored or begin < len(uploads) else publisher.finish())
            if publisher.unfinished:
                stored.append(publisher)
            outage = Closed() if connection.stop.is_set() else publisher.outage
        connection.after_move, wait_max = None, math.inf
        while stored and outage is None:
            publisher = stored.pop(0)
            group = publisher.unfinished
            await publisher.finish(wait_max)
            outage = Closed() if connection.stop.is_set() else publisher.outage
            if any(isinstance(each.result, Pending) for each in group):
                wait_max = BRIEF_WAIT
    except BaseException:
        connection.close()
        raise
    finally:
        pool.release(connection)
        for upload in uploads:
            if upload.result is None:
                fail_upload(upload, outage or Closed())


async def submit_many(
    pool: Pool, submissions: Iterable[Submission | Content], register: str, options: SubmitOptions
) -> list[Receipt | Exception]:
    """Checks all submissions before it sends the first, so that a `TypeError` publishes nothing."""
    if isinstance(submissions, str | bytes | Mapping) or hasattr(submissions, "read"):
        raise TypeError(f"the submissions are of the type {type(submissions).__name__}: give a list of them")
    prepared: list[Upload | Refused] = []
    for each in submissions:
        try:
            if isinstance(each, Submission):
                own = register if each.register == "" else each.register
                prepared.append(Upload(each.body, own, each.key, each.headers, each.private))
            else:
                prepared.append(Upload(each, register, None, None, False))
        except Refused as refused:
            prepared.append(refused)
    await send_uploads(pool, [each for each in prepared if isinstance(each, Upload)], options)
    return [(each.result or Closed()) if isinstance(each, Upload) else each for each in prepared]
