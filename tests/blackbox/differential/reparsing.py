"""Finds the uses of a prepared statement whose result depends on whether PostgreSQL has parsed it again (reparse).

That needs two events since its Parse: its client has changed a setting that the parser reads, and something has invalidated it.
"""
import re

from .program import Administer, Connect, Parse, Send

# The generator can disguise the first letter of a name.
CHANGES = re.compile(r"atestyle|imezone|set time zone|ntervalstyle|tandard_conforming|ackslash_quote|c_monetary|rray_nulls|ransform_null|xml option|"
                     r"mloption|lient_encoding|set names|varying_effect|\ball\b")
INVALIDATES = re.compile(r"earch_path|set schema|ole\b|authorization|temp\b|scratch|discard|ow_security|\ball\b")
READS = re.compile(r"current_setting\('\w+'\)( as \w+)?|show \w+")
CHANGED, INVALIDATED = 1, 2


def text_of(item):
    return READS.sub("", str(item).lower())


def events_of(item):
    return CHANGED * bool(CHANGES.search(text_of(item))) | INVALIDATED * bool(INVALIDATES.search(text_of(item)))


class Reparsing:
    def __init__(self):
        self.statements = {}  # (client, name) -> the events since its first Parse
        self.prepared = {}    # client -> the events that its prepared statements can cause
        self.undone = {}      # client -> the events that the end of its transaction can cause

    def affects(self, step):
        if not isinstance(step, Send):
            return False
        text = text_of(step)
        return any(client == step.client and events | events_of(step) == CHANGED | INVALIDATED
                   and (f"'{name.lower()}'" in text or re.search(r"execute[^|]*\d", text)) for (client, name), events in self.statements.items())

    def note(self, step, in_transaction):
        client = step.client
        if isinstance(step, Connect):
            self.statements = {key: events for key, events in self.statements.items() if key[0] != client}
            self.prepared[client] = self.undone[client] = 0
        if not isinstance(step, (Send, Administer)):
            return
        events = INVALIDATED if isinstance(step, Administer) or step.exclusive else events_of(step)
        for message in getattr(step, "messages", ()):
            named = isinstance(message, Parse) and message.name
            if named and re.search("'|null", message.sql):
                self.statements.setdefault((client, message.name), 0)
            if named or "prepare" in text_of(message):
                self.prepared[client] |= events_of(message)
        events |= self.prepared.get(client, 0) | self.undone.get(client, 0)
        self.undone[client] = events if in_transaction else 0
        for key in self.statements:
            self.statements[key] |= events if key[0] == client else events & INVALIDATED
