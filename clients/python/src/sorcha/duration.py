"""The lengths of time that a program gives as arguments."""

import datetime
import string

#: A number counts seconds. A text, which may come from an environment variable, can have a unit: "30s".
type Duration = float | datetime.timedelta | str

_UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}


def to_seconds(duration: Duration) -> float:
    if not isinstance(duration, str):
        return duration.total_seconds() if isinstance(duration, datetime.timedelta) else duration
    plain = duration.strip().lower()
    number = plain.rstrip(string.ascii_lowercase) or plain
    unit = plain[len(number) :] or "s"
    try:
        return float(number) * _UNIT_SECONDS[unit]
    except KeyError, ValueError:
        advice = "give seconds, a timedelta, or a number with one of the units ms, s, m, h and d"
        raise ValueError(f"{duration!r} is no duration: {advice}") from None


def format_duration(seconds: float) -> str:
    """As the parameter of a request."""
    return f"{round(seconds * 1000)}ms"
