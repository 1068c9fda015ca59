"""The errors of requests to a peer."""


class Refused(Exception):
    """The peer refuses the request, and would again. `status` is that of HTTP, and `field` names the value at fault."""

    def __init__(self, status: int, reason: str, field: str | None = None) -> None:
        super().__init__(reason)
        self.status = status
        self.field = field

    def __reduce__(self) -> tuple[object, ...]:
        """A `multiprocessing.Pool` hangs if it cannot unpickle the error of a task."""
        return type(self), (self.status, *self.args[:1]), vars(self)


class WrongPort(Refused):
    """The address is that of a peer, but this port does not serve the client."""


class Unavailable(Exception):
    """The peer cannot answer now. `retry_after` is its advice in seconds, or 0."""

    #: The key of the submission that has failed. Submitting it again with this key makes no second transaction.
    key: str | None = None

    def __init__(self, reason: str, retry_after: float = 0) -> None:
        super().__init__(reason)
        self.retry_after = retry_after


class Closed(Unavailable):
    """The client was closed before the call had its answer."""

    def __init__(self, reason: str = "the client was closed", retry_after: float = 0) -> None:
        super().__init__(reason, retry_after)


class CertificateError(Exception):
    """The server at an address has not proved to be the peer. It has got neither token nor request."""


class UsageError(TypeError):
    """A handler or a database cannot work with this client. It ends the consumer, because no retry would help."""


REQUEST_ERRORS = (Refused, Unavailable, CertificateError)
