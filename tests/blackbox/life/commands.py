"""The commands that have no step. life_model_test.py compares these tables and the steps with the program's --help."""
from .generator import KINDS

READ_ONLY = {"app list", "app url", "backup list", "cluster config show", "cluster diff", "cluster export", "cluster history", "cluster list",
             "cluster status", "doctor", "env", "logs", "import status", "node list", "node monitoring config", "node service-name list", "node status",
             "psql", "report", "status", "top", "ui"}

EXCLUDED = {
    "agent": "a service, which `up` and `node start` run",
    "pooler": "a service, which `up` and `node start` run",
    **dict.fromkeys(("import", "import start", "import cutover", "import abort"), "needs a source; import_faults_test.py interrupts it and adds faults"),
    **dict.fromkeys(("node service-name add", "node service-name remove"), "changes only certificates; nodes_names_test.py adds faults"),
    "cluster connect": "changes only the client's list of clusters",
    "cluster forget": "changes only the client's list of clusters",
}

WITH_STEP = {command for kind in KINDS.values() for command in kind.commands}
ALL = WITH_STEP | READ_ONLY | set(EXCLUDED)


def command_of(words):
    """The command with which these arguments of pgdba start, or None."""
    return next((name for name in (" ".join(words[:length]) for length in (3, 2, 1)) if name in ALL), None)
