"""Client of a Sorcha network: of the peer beside your application, or of several peers with TLS and failover."""

from sorcha.body import Incomplete
from sorcha.connection import CertificateError, Refused, Unavailable
from sorcha.peer import Peer
from sorcha.receipt import Pending, Receipt
from sorcha.transaction import Batch, Erasure, Gap, Missed, Transaction

__all__ = [
    "Batch",
    "CertificateError",
    "Erasure",
    "Gap",
    "Incomplete",
    "Missed",
    "Peer",
    "Pending",
    "Receipt",
    "Refused",
    "Transaction",
    "Unavailable",
]
