"""Derives from a client's responses alone what the table `effects` must contain.

A transaction that was reported as committed has stored exactly the rows that its statements returned. After any error but 08007, it has
stored none. Only 08007, or a connection that closes without an error, leaves both possible, and then only for the whole transaction.
"""
from . import schema
from .client import CLOSED, TIMEOUT
from .generator import FAILING, SIMPLE

IN_DOUBT = ("08007", CLOSED)
AFTER_A_LOSS = {"40001", "08006", *IN_DOUBT}


class Violation(Exception):
    def __init__(self, kind, detail=""):
        """`kind` is short and independent of values."""
        super().__init__(f"{kind}: {detail}" if detail else kind)
        self.kind = kind


def reported_rows(command, result):
    return [row for row in result.rows if row.startswith(schema.STORED)] if command.path.returns_result else [schema.STORED]


class Oracle:
    def __init__(self, case, effects, was_cut):
        """`effects` has the results that are stored for each slot."""
        self.case, self.effects = case, effects
        self.possible_errors = (AFTER_A_LOSS if was_cut else set()) | (schema.UNDEFINED_OBJECT_ERRORS if was_cut and schema.DROPPED in case.states else set())
        self.unchecked = {command.slot for command in case.writes}
        self.written = {}   # slot -> the rows that the current transaction has reported
        self.saved = {}     # the same at its savepoint
        self.status = "I"

    def expect(self, slot, rows, kind):
        self.unchecked.discard(slot)
        if (stored := self.effects.get(slot, [])) != rows:
            raise Violation(kind, f"write {slot} should have stored {rows or 'nothing'}, and has stored {stored or 'nothing'}")

    def end_transaction(self, committed):
        for slot, rows in self.written.items() if committed else ():
            self.expect(slot, rows, "an acknowledged write is missing or different" if rows else "a stored write was reported as not done")
        self.written, self.status = {}, "I"

    def completed(self, command, result):
        if self.status == "E" and result.tag != "ROLLBACK":
            raise Violation("a command succeeded in a failed transaction", command.sql)
        if command.path:
            self.written[command.slot] = reported_rows(command, result)
            if "failed" in result.rows or "present" in result.rows:
                self.expect(command.slot, [], "a stored write was reported as not done")
        elif result.rows != schema.PLAIN_READS.get(command.sql, []):
            raise Violation("a read returned wrong rows", f"{command.sql}: {result.rows}")
        elif result.tag == "BEGIN":
            self.status = "T"
        elif result.tag == "SAVEPOINT":
            self.saved = dict(self.written)
        elif command.sql.startswith("rollback to"):
            self.written, self.status = dict(self.saved), "T"
        elif result.tag in ("COMMIT", "ROLLBACK"):
            self.end_transaction(result.tag == "COMMIT")

    def failed(self, exchange):
        command, *skipped = exchange.request.commands[min(len(exchange.results), len(exchange.request.commands) - 1) :]
        ordinary = {"25P02", "3B001"} if self.status == "E" else {"22012"} if command.sql == FAILING else set()
        if exchange.error not in self.possible_errors | ordinary:
            raise Violation(f"unexpected error {exchange.error}", exchange.text)
        # A block survives an error in the Parse or Bind of its COMMIT, but not one in the execution.
        # The pooler's 40001 also ends a block whose COMMIT is in the same request.
        ends_block = any(each.sql in ("commit", "rollback") for each in [command] + skipped * (exchange.error == "40001"))
        # It fails a block whose BEGIN was lost, so that the following statements do not commit by themselves.
        begins_block = exchange.error == "40001" and command.sql.startswith("begin") and not ends_block
        if self.status == "I" and not begins_block or ends_block and exchange.status == "I":
            self.end_transaction(False)
        else:
            self.status = "E"

    def answered(self, exchange):
        commands = exchange.request.commands
        complete = len(exchange.results) == len(commands)
        if len(exchange.results) > len(commands) or exchange.status and not exchange.error and not complete:
            raise Violation("wrong number of results")
        for command, result in zip(commands, exchange.results):
            self.completed(command, result)
        if exchange.error:
            self.failed(exchange)
        elif self.status == "I" and (exchange.status or complete and exchange.request.protocol == SIMPLE):
            self.end_transaction(True)  # PostgreSQL commits a simple query before it sends the last command tag
        if exchange.status not in ("", self.status):
            raise Violation("wrong transaction status", f"{exchange.status} instead of {self.status}")

    def in_doubt(self, unanswered):
        """`unanswered` begins with the exchange during which the connection closed."""
        commands = [command for each in unanswered for command in each.request.commands[len(each.results) :]]
        if self.status != "I" and not any(command.sql in ("commit", "rollback") for command in commands):
            return  # the client has not sent the end of its block
        undone = any(command.sql.startswith("rollback to") for command in commands)
        if not undone and any(self.effects.get(slot) for slot in self.written):
            self.end_transaction(True)
        for slot in (*self.written, *(command.slot for command in commands if command.path)):
            self.unchecked.discard(slot)

    def check(self, exchanges):
        for slot, rows in self.effects.items():
            if len(rows) > 1:
                raise Violation("a write was applied twice", f"write {slot} has stored {rows}")
        for index, exchange in enumerate(exchanges):
            self.answered(exchange)
            if exchange.ending:
                if exchange.ending not in self.possible_errors:
                    raise Violation(TIMEOUT if exchange.ending == TIMEOUT else f"unexpected disconnection ({exchange.ending})", exchange.text)
                if exchange.ending in IN_DOUBT:
                    self.in_doubt(exchanges[index:])
                break
        for slot in sorted(self.unchecked):
            self.expect(slot, [], "a write is stored although its transaction failed")


def check_reads_are_retried(exchanges):
    """For one announced crash, where recovery applies. Writes that call functions may leave session state, which can prevent a recovery."""
    has_results = False  # in the current transaction, or earlier in the pipeline
    for exchange in exchanges:
        commands = [command for each in exchanges if each.round == exchange.round for command in each.request.commands]
        if not all(command.plain for command in commands):
            return
        only_reads = all(command.sql in schema.PLAIN_READS or command.sql.startswith("begin") for command in commands)
        if exchange.error or exchange.ending:
            if only_reads and not has_results and not exchange.begun:
                raise Violation("a plain read was not retried", f"{exchange.error or exchange.ending} {exchange.text}")
            return
        has_results = has_results or any(result.tag != "BEGIN" for result in exchange.results)
        if exchange.status == "I" and exchange is [each for each in exchanges if each.round == exchange.round][-1]:
            has_results = False
