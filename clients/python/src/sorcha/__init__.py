"""Client of a Sorcha network: of the peer beside your application, or of several peers with TLS and failover."""

from sorcha.async_peer import AsyncPeer
from sorcha.body import Incomplete
from sorcha.cursor import CursorInfo
from sorcha.errors import CertificateError, Closed, Refused, Unavailable, UsageError
from sorcha.fetch import AsyncFetchedBatch, FetchedBatch
from sorcha.notices import Erasure, Gap, Missed
from sorcha.peer import Peer
from sorcha.receipt import Pending, Receipt
from sorcha.submission import Submission
from sorcha.tail import AsyncTail, Tail
from sorcha.transaction import Batch, Transaction

__all__ = [
    "AsyncFetchedBatch",
    "AsyncPeer",
    "AsyncTail",
    "Batch",
    "CertificateError",
    "Closed",
    "CursorInfo",
    "Erasure",
    "FetchedBatch",
    "Gap",
    "Incomplete",
    "Missed",
    "Peer",
    "Pending",
    "Receipt",
    "Refused",
    "Submission",
    "Tail",
    "Transaction",
    "Unavailable",
    "UsageError",
]
