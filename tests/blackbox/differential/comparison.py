"""Compares the answers to one step."""
import dataclasses
import itertools
import re

from harness.postgres import MAJOR

from .program import Connect, Send, abbreviated
from .session import CLOSED, TIMEOUT

NO_ANSWER, NOT_RELEASED = "no answer", "different resources after a disconnection"
TEMP_BUFFERS = '^invalid value for parameter "(?i:temp_buffers)": [0-9]'
PERMITTED_ERRORS = {
    "login-revoked": "permission denied for database|is not permitted to log in|too many connections for (role|database)",
    "sequence-values": "is not yet defined in this session",
    "ambiguous-reset": "cannot tell where its quoted text ends",
    "extra-errors": f"unnamed prepared statement does not exist|{TEMP_BUFFERS}",
}


@dataclasses.dataclass(frozen=True)
class Difference:
    kind: str  # short and independent of values; the shrinker preserves it
    direct: tuple
    pooled: tuple

    def __str__(self):
        def lines(title, items):
            return [f"  {title if number == 0 else '':8}{abbreviated(str(item))[:400]}" for number, item in enumerate(items or ["nothing"])]
        return "\n".join(lines("direct:", self.direct) + lines("pooled:", self.pooled))


def ends_comparison(steps, direct, pooled):
    """Whether the answers to the last of these steps show a permitted difference, after which the two runs are no longer comparable."""
    def errors(answer, pattern):
        return sum(event[0] == "error" and bool(re.search(pattern, event[3])) for event in answer.events)
    step = steps[-1]
    named_by_sql = any(re.search("execute|prepare|deallocate", str(each)) for each in steps if each.client == step.client)
    if named_by_sql and errors(direct, "cached plan must not change") != errors(pooled, "cached plan must not change"):
        return True  # reparse
    if re.search("execute|prepare|deallocate", str(step)) and errors(pooled, "^relation .* not exist") and direct.events[-2:] == pooled.events[-2:]:
        return True  # reparse
    if ("row", "temporary") in pooled.events and ("row", "temporary") not in direct.events and any(
            "temp table origin" in str(each) for each in steps if each.client == step.client):
        return True  # reparse
    if isinstance(step, Connect) and errors(pooled, "^tablespace .* does not exist|^could not access file"):
        return bool(re.search("(?i)tablespace|libraries", str(step)) or errors(direct, "parameter"))  # login-warnings
    if direct.events[-2:] == [("NoData",), ("ReadyForQuery", "E")] and errors(pooled, "current transaction is aborted"):
        return True  # extra-errors
    if errors(direct, "bind message supplies") and [event[0] for event in direct.events] == [event[0] for event in pooled.events]:
        return True  # extra-errors
    return isinstance(step, Send) and (any(errors(pooled, pattern) > errors(direct, pattern) for pattern in PERMITTED_ERRORS.values())
                                       or errors(direct, TEMP_BUFFERS) > errors(pooled, TEMP_BUFFERS))


def label(event):
    if event is None:
        return "nothing"
    return f"{event[0]} {event[1]}" if event[0] in ("error", "notice") else event[0]


def compare_events(direct, pooled):
    index, (first, second) = next((index, pair) for index, pair in enumerate(itertools.zip_longest(direct, pooled)) if pair[0] != pair[1])
    if TIMEOUT in pooled:
        kind = NO_ANSWER
    elif label(first) == label(second):
        kind = f"different {label(first)}"
    else:
        kind = " instead of ".join(label(event) if event in (None, CLOSED) or event[0] in ("error", "notice", "row") else "success"
                                   for event in (second, first))
    shown = [[" ".join(map(str, event)) if event[0] != "row" else f"row {list(event[1:])}" for event in events[index : index + 4]]
             for events in (direct, pooled)]
    return Difference(kind, *map(tuple, shown))


def difference_of_reports(direct, pooled):
    if sorted(each[1:] for each in direct) == sorted(each[1:] for each in pooled):
        return "different position of a ParameterStatus message"
    return "additional ParameterStatus messages" if len(pooled) > len(direct) else "different ParameterStatus messages"


def compare(direct, pooled):
    """The first difference, or None."""
    if direct.events != pooled.events:
        return compare_events(direct.events, pooled.events)
    if direct.parameters != pooled.parameters:
        names = sorted(name for name in direct.parameters | pooled.parameters if direct.parameters.get(name) != pooled.parameters.get(name))
        shown = (tuple(f"ParameterStatus {name} = {answer.parameters.get(name)!r}" for name in names) for answer in (direct, pooled))
        return Difference(f"different ParameterStatus {names[0]}", *shown)
    # Adjacent reports have no defined order. For PostgreSQL 13, see parameter-reports.
    if MAJOR >= 14 and sorted(direct.reports) != sorted(pooled.reports):
        shown = (tuple(f"ParameterStatus {name} = {value!r} after {count} messages" for count, name, value in answer.reports) for answer in (direct, pooled))
        return Difference(difference_of_reports(direct.reports, pooled.reports), *shown)
    if direct.notifications != pooled.notifications:
        return Difference("different notifications", tuple(direct.notifications), tuple(pooled.notifications))
    if direct.held != pooled.held:
        return Difference(NOT_RELEASED, tuple(direct.held), tuple(pooled.held))
    return None
