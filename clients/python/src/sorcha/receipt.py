"""What the peer answers to a submission."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Receipt:
    """A transaction that the peer has stored."""

    #: 64 hexadecimal digits, the same at every peer.
    id: str
    #: Whether only the members of its register get it.
    private: bool
    #: The key was used before, and `id` is that of the earlier transaction.
    duplicate: bool
    #: Other peers that are known to hold it; counted only with `ack`.
    holders: int


class Pending(Exception):
    """The peer has stored the transaction, but fewer other peers hold it than `ack` asked for.

    It continues to spread. To wait longer, submit it again with the same `key`.
    """

    def __init__(self, receipt: Receipt, wanted: int | str, key: str) -> None:
        super().__init__(receipt, wanted, key)
        self.id = receipt.id
        self.receipt = receipt
        self.wanted = wanted
        self.key = key

    def __str__(self) -> str:
        holders = f"only {self.receipt.holders} of {self.wanted} other peers hold it"
        if self.wanted in ("site", "zone"):
            holders = f"no peer of another {self.wanted} holds it"
        advice = f"to wait longer, submit it again with the key '{self.key}'"
        return f"transaction {self.id} is stored, but {holders}: {advice}"
