"""The lengths of time that a program gives as arguments."""

from __future__ import annotations

import datetime

#: A number counts seconds.
Duration = float | datetime.timedelta


def to_seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, datetime.timedelta) else duration
