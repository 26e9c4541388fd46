"""The table of step kinds, and the state that decides which of them apply. The modules named *_steps fill the table."""
import dataclasses
from typing import Callable

NEWEST_WITH_BACKUPS = 15  # Debian 12's pgBackRest supports no later version


@dataclasses.dataclass(frozen=True)
class State:
    servers: bool
    backups: str  # "unsupported", "new", "on" or "off"
    upgrade: str = "possible"  # then "open", until --finish or --rollback, or "finished"
    backups_before_upgrade: str = ""  # a rollback returns to these settings
    paused: bool = False
    size: int = 3
    site: bool = False
    has_app: bool = False
    old_data: bool = False  # of an in-place restore
    removed_server: bool = False
    monitoring: bool = False
    own_archive: bool = False
    logical: bool = False

    @classmethod
    def initial(cls, setup):
        if setup.own_archive:
            return cls(servers=False, backups="unsupported", upgrade="finished", own_archive=True)
        if setup.logical:
            return cls(servers=setup.environment == "servers", backups="unsupported", upgrade="finished", logical=True)
        return cls(servers=setup.environment == "servers", backups="new" if setup.version < NEWEST_WITH_BACKUPS else "unsupported")

    @property
    def complete(self):
        """No member is kept on an old version."""
        return self.upgrade != "open"


@dataclasses.dataclass(frozen=True)
class Kind:
    name: str
    run: Callable  # (life, choice)
    commands: tuple  # the changing commands that it runs
    weight: int = 2
    seconds: float = 3  # the usual duration of its command, within which disturbances start
    when: Callable = lambda state: True
    refused: Callable = lambda state: False  # the manual says that the command is refused
    then: dict | Callable = dataclasses.field(default_factory=dict)  # the changed fields of the state, or a function that returns them
    while_paused: bool = False
    interruptible: bool = True
    with_faults: bool = True

    def applies(self, state):
        return (self.while_paused or not state.paused) and self.when(state)

    def after(self, state):
        return state if self.refused(state) else dataclasses.replace(state, **(self.then(state) if callable(self.then) else self.then))


KINDS = {}


def step(*commands, **options):
    def register(function):
        KINDS[function.__name__] = Kind(function.__name__, function, commands, **options)
        return function
    return register
