"""Refuses a peer that is too old for this library."""

import contextlib
import json

from sorcha.errors import Refused

# The major and minor number of the oldest peer that this library works with.
VERSION_MIN = (0, 4)
# The status of the refusal (RFC 9110, section 15.5.22).
UPGRADE_REQUIRED = 426


def check_version(address: str, status: bytes) -> None:
    """Accepts an answer to `GET /v1/status` that has no version, because a proxy may hide the peer's status."""
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError):
        version = json.loads(status)["version"]
        major, minor, *_ = version.split(".")
        if (int(major), int(minor)) < VERSION_MIN:
            wanted = f"{VERSION_MIN[0]}.{VERSION_MIN[1]}.0"
            raise Refused(UPGRADE_REQUIRED, f"the peer at {address} runs {version}: upgrade it to {wanted} first")
