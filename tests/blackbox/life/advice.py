"""Runs the commands that `status` and `doctor` print."""
import re
import shlex

from harness.cluster import PROGRAM

from .commands import WITH_STEP, command_of
from .plan import require

# No fault destroys a disk, so none of the manual's exceptions applies.
DISCARDS_DATA = re.compile(r"(cluster|node) recover|node reset|--allow-data-loss|--rollback|--finish|--in-place|--purge|promote .*--force"
                           r"|pg_drop_replication_slot|\brm -r")
WITHOUT_CONFIRMATION = ("backup", "backup drill", "node start", "node token")


def commands_in(text, names):
    """The commands in a sentence of `status`. A command continues with options, their values, and the given member names."""
    for match in re.finditer(r"pgdba ([^;,()]+)", text):
        words = match[1].split()
        if command := command_of(words):
            length = len(command.split())
            while length < len(words) and (words[length].startswith("--") or words[length] in names or words[length - 1] in ("--name", "--cluster")):
                length += 1
            yield " ".join(["pgdba", *words[:length]])


def printed_on(life, machine):
    """Pairs of a machine and a command. An unfinished upgrade is the operator's decision, unless `doctor` calls it urgent."""
    machines = {member.name: member.machine for member in life.environment.members}
    status = life.status(machine)
    sentences = status.get("problems", [])
    if len(life.replicas) == 1:  # the only replica does not restart by itself, and health requires its copy of the slot
        sentences += [each["text"] for each in status.get("conditions", ()) if each["code"] == "slot_copy_needs_restart"]
    for problem in sentences:
        yield from ((machine, command) for command in commands_in(problem.replace(PROGRAM, "pgdba"), machines) if "--finish" not in command)
    for finding in machine.pgdba("doctor", "--json", code=None).json().get("findings", ()):
        command, _, remark = (finding["command"] or "").replace(PROGRAM, "pgdba").partition("   (")
        if finding["urgency"] == "now" or finding["check"] == "pause":
            place = re.match(r"on (\S+)\)", remark)
            yield machines.get(place and place[1], machine), command.removeprefix("sudo ")


def follow(life, after_full_wait):
    """Returns whether there was a command to run. Advice that discards data is a failure once the cluster has had time to heal."""
    printed = dict.fromkeys(pair for machine in life.environment.machines for pair in printed_on(life, machine))
    followed = False
    for machine, line in printed:
        words = shlex.split(line)
        if "--dry-run" in words:
            continue
        if DISCARDS_DATA.search(line):
            require(not after_full_wait, "advice", f"the advice on {machine.name} discards data: {line}")
        elif words[:1] == ["pgdba"] and (command := command_of(words[1:])) in WITH_STEP:
            life.transcript.note("following the advice")
            life.transcript.count("advice", command)
            life.operator.run(machine, *words[1:], *([] if command in WITHOUT_CONFIRMATION else ["--yes"]), code=None)
            followed = True
    return followed
