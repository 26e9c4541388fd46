"""The interfaces of a three-node cluster of `pgdba up`. Each method named in SECTIONS yields one section of a record."""
import base64
import json
import os
import pathlib
import re
import socket
import subprocess
import tarfile
import tempfile

from probe import TIMEOUT, Probe, fetch, fields, json_fields, metrics, open_url, wait_for

# Words of a command, without --name: its exit code and, where it answers in JSON, the fields. They run in this order.
COMMANDS = [
    "status -o json", "status --check", "env -o json", "up -o json", "cluster status -o json", "cluster history -o json",
    "cluster config show -o json", "logs -n 1", "psql -- -c 'select 1'", "psql -- -c 'select nothing'",
    "cluster config set work_mem=5MB --dry-run -o json", "cluster switchover --dry-run -o json", "cluster switchover",
    "cluster switchover --candidate nobody --yes",
    "cluster reinit nobody --yes", "cluster failover --yes", "cluster restart --yes --dry-run", "cluster reload --yes -o json",
    "cluster pause --yes -o json",
    "cluster status --check", "cluster resume --yes -o json", "down --purge", "down --purge --dry-run", "kill nobody", "kill", "stop pg-replica-2 -o json",
    "start pg-replica-2 -o json", "up --nodes 0", "up --nodes 5", "cluster forget", "no-such-command", "status --no-such-flag", "status -o nothing",
]
ELSEWHERE = ["cluster list -o json", "status --name nowhere",
             "cluster status --patroni-url http://127.0.0.1:1", "cluster connect --patroni-url http://127.0.0.1:1 --name x --yes",
             "cluster forget --name nowhere --yes", "agent", "agent /nowhere.yml", "agent --validate-config", "pooler /nowhere.ini", "--version"]
HEALTH = ["", "primary", "read-write", "leader", "standby-leader", "replica", "read-only", "synchronous", "sync", "quorum", "read-only-sync",
          "read-only-quorum", "asynchronous", "async", "health", "liveness", "readiness"]  # all with the body of /patroni, or none
READ = [*HEALTH, "patroni", "cluster", "history", "config", "failsafe", "metrics"]
# Requests that change nothing; the body is sent as JSON.
WRITE = [("PATCH", "config", "{}"), ("PUT", "config", ""), ("POST", "switchover", "{}"), ("POST", "failover", "{}"), ("DELETE", "switchover", ""),
         ("DELETE", "restart", ""), ("POST", "restart", '{"role": "nothing"}'), ("POST", "reload", ""), ("POST", "nothing", ""), ("GET", "nothing", "")]
TOPICS = ["databases", "pools", "clients", "servers", "sockets", "active_sockets", "stats", "stats_totals", "stats_averages", "totals", "users",
          "lists", "config", "peers", "peer_pools", "dns_hosts", "dns_zones", "mem", "state", "version", "cluster"]
# Metrics that an agent publishes only after a periodic background task; the section `metrics` waits for them.
DELAYED_METRICS = ("pgdba_backup_", "pgdba_disk_", "pgdba_slot_")
# The lists above are part of the record of 7046e0a. Those below need 769dd78 or later, and a cluster with backups.
BACKUP_COMMANDS = [
    "backup list -o json", "backup enable --dry-run", "backup enable --keep 0", "backup enable --repo /var/lib/pgdba/other --yes",
    "backup disable", "backup disable --dry-run", "backup --full -o json", "backup drill",
    "restore", "restore --to latest --dry-run", "restore --to '2001-01-01 00:00 UTC'", "restore --to latest --as {name}",
    "restore --to latest --in-place", "restore --to latest --in-place --dry-run", "restore --to latest --in-place --as other",
    "restore --discard-old --dry-run",
]
UNREACHABLE = [f"{command} --patroni-url http://127.0.0.1:1" for command in ("doctor", "ui", "backup", "cluster recover --yes")]
# The cluster is healthy again before each of these.
OPERATIONS = [
    "ui -o json", "ui --print", "cluster recover --yes -o json", "cluster recover --leader {replica} --yes",
    "cluster config set postgresql.parameters.work_mem=6MB --yes -o json", "cluster restart {replica} --yes -o json",
    "cluster reinit {replica} --dry-run -o json", "cluster failover --candidate {replica} --dry-run -o json", "kill {replica} --dry-run -o json",
    "freeze {replica} --dry-run -o json", "thaw {replica} -o json", "cluster switchover --candidate {replica} --yes -o json",
]
ROUTES = [("GET", "recovery", ""), ("POST", "recovery", ""), ("POST", "reinitialize", "{}"), ("POST", "failsafe", "{}"),
          ("POST", "pgdba/backup/jobs", "not JSON"), ("GET", "pgdba/backup/jobs/nothing", ""),
          ("GET", "ui", ""), ("GET", "ui/", ""), ("GET", "ui/nothing", ""), ("PUT", "ui", ""), ("GET", "ui/film", ""), ("GET", "ui/transactions", ""),
          ("POST", "ui/login", ""), ("POST", "ui/members/{leader}/restart", '{"role": "nothing"}'), ("POST", "ui/members/{leader}/reinitialize", "{}"),
          ("POST", "ui/members/nobody/restart", "{}")]
# The statements of one item share a console session.
CONSOLE_COMMANDS = [("PAUSE", "RESUME"), ("PAUSE postgres", "RESUME postgres"), ("DISABLE postgres", "ENABLE postgres"), ("RECONNECT", "WAIT_CLOSE"),
                    ("KILL postgres", "RESUME postgres"), ("SET default_pool_size = 20", "RELOAD")]
# The lists below need 54a0882 or later.
APP_COMMANDS = [
    "app create probed --dry-run -o json", "app create probed --read-only -o json", "app create probed -o json", "app create postgres -o json",
    "app list -o json", "app url probed -o json", "app url probed --read-only --replica", "app url probed --jdbc", "app url nothing",
    "app rotate probed", "app rotate probed --yes -o json", "app rotate nothing --yes",
]
MAINTENANCE_COMMANDS = [
    "cluster config tune -o json", "cluster config tune --apply --dry-run -o json", "cluster config set work_mem=nothing --yes",
    "cluster config set work_mem=7MB --force --dry-run -o json", "cluster restart --pending --dry-run -o json", "cluster restart --pending --yes -o json",
    "cluster reinit {replica} --from-leader --dry-run -o json", "cluster switchover --terminate-clients --dry-run -o json",
    "cluster upgrade", "cluster upgrade --to 99 --dry-run -o json", "cluster upgrade --to {major} --dry-run", "cluster upgrade --finish --dry-run",
    "cluster upgrade --rollback --dry-run", "cluster demote --dry-run", "cluster demote --host 127.0.0.1 --port 1 --dry-run -o json",
    "cluster promote --dry-run -o json", "cluster unlink --dry-run", "cluster set-password nobody --yes", "cluster set-password replicator --dry-run",
    "cluster rotate-passwords", "cluster rotate-passwords --superuser keep --dry-run -o json", "up --secure-etcd --dry-run",
]
MAINTENANCE_ROUTES = [("GET", "pgdba/programs", ""), ("POST", "pgdba/programs", "{}"), ("POST", "pgdba/config/check", "{}"),
                      ("POST", "pgdba/config/access", "{}"), ("POST", "pgdba/passwords", "{}"), ("POST", "pgdba/upgrade", '{"job": "state"}'),
                      ("GET", "pgdba/site", "")]


def complete_event(event):
    """The event of the web UI, unless it was sent before the agent had collected all of its parts."""
    counted = any(member.get("transactions") for member in event["members"])
    return counted and event["backup"] and event["etcd"] and any("clients" in pooler for pooler in event["poolers"]) and event


class UpCluster(Probe):
    SECTIONS_SINCE_54A0882 = ("applications", "top", "maintenance", "rotation")
    # In this order: `backups` creates the backup and the restore test that later sections report, `rotation` changes the password of the
    # REST API, and `shutdown` stops the cluster.
    SECTIONS = ("rest", "console", "commands", "backups", "operations", "routes", "metrics", "pooler", "diagnostics", *SECTIONS_SINCE_54A0882, "shutdown")

    def __init__(self, program, name):
        super().__init__(program, name)
        registry = json.loads((pathlib.Path.home() / ".pgdba" / "clusters.json").read_text())
        self.directory = next(item["data_dir"] for item in registry["clusters"] if item["name"] == name)
        self.file = json.loads(pathlib.Path(self.directory, "cluster.json").read_text())
        account = re.search(r'user = "(.*)"', pathlib.Path(self.directory, "curlrc").read_text())[1]
        self.login = {"Authorization": "Basic " + base64.b64encode(account.encode()).decode(), "Content-Type": "application/json"}

    def url(self, member, path):
        port = next(node["rest_port"] for node in self.file["nodes"] if node["name"] == member["name"])
        return f"http://127.0.0.1:{port}/{path}"

    def psql(self, *statements, database="pgbouncer"):
        where = ["-h", "127.0.0.1", "-p", str(self.file["pooler_port"]), "-U", "postgres", database]
        return subprocess.run(["psql", "-XA", "-F|", *where, *(f"--command={statement}" for statement in statements)], capture_output=True, text=True,
                              timeout=TIMEOUT, env={"PATH": os.environ["PATH"], "PGPASSFILE": f"{self.directory}/pgpass"})

    def commands(self):
        if "pgdba_backup" in json.loads(fetch(self.url(self.settle()[0], "config"), headers=self.login)[1]):
            wait_for("the leader has surveyed the repository", lambda: self.status()["backup"]["newest_wal"])
        for line in COMMANDS + ELSEWHERE:
            yield from self.command(line, named=line in COMMANDS and line != "no-such-command")
            if line.startswith("start"):
                self.settle()

    def rest(self):
        leader, replicas = self.settle()
        for role, member in (("leader", leader), ("replica", replicas[0])):
            # Each agent has its own view of etcd, which may lag behind that of `status`.
            wait_for(f"the {role} knows the quorum", lambda: [item["role"] for item in json.loads(fetch(self.url(member, "cluster"))[1])["members"]
                                                              if item["state"] == "streaming"] == ["quorum_standby"] * 2)
            requests = [("GET", path, "") for path in READ] + [("HEAD", "primary", ""), ("OPTIONS", "replica", "")] + (WRITE if role == "leader" else [])
            for method, path, body in requests:
                code, text = fetch(self.url(member, path), method, body, self.login)
                yield f"{method} /{path} on the {role}: {code}"
                if path not in HEALTH:
                    # The backup status appears some time after the start; the section `routes` waits for it.
                    yield from (f"{method} /{path} on the {role}: {field}" for field in json_fields(text) if not field.startswith("pgdba.backup"))
                if path == "metrics":
                    names = {line.split("{")[0].split()[0] for line in text.splitlines() if line and not line.startswith("#")}
                    yield from (f"GET /metrics on the {role}: {name}" for name in sorted(names) if not name.startswith(DELAYED_METRICS))

    def console(self, topics=TOPICS):
        for topic in topics:
            done = self.psql(f"show {topic}")
            rows = done.stdout.splitlines() or [f"no answer ({done.stderr.strip()})"]
            yield from (f"SHOW {topic.upper()}: {column}" for column in rows[0].split("|"))
            if topic in ("config", "lists"):
                yield from (f"SHOW {topic.upper()} has {row.split('|')[0]}" for row in rows[1:] if "|" in row)

    def backups(self):
        self.settle()
        for line in BACKUP_COMMANDS:
            yield from self.command(line)
        yield from self.command("restore --to latest --as copy --timeout 200 -o json")
        yield from self.command("down --name copy --purge --yes -o json", named=False)

    def operations(self):
        for line in OPERATIONS:
            yield from self.command(line, replica=self.settle()[1][0]["name"])
        url = self.url(self.settle()[0], "").rstrip("/")
        for line in ("cluster connect --patroni-url {url} --name remote --yes -o json", "cluster forget --name remote --yes -o json", *UNREACHABLE):
            yield from self.command(line, named=False, url=url)

    def settle_backups(self):
        """Like `settle`, and also waits for the leader's periodic survey of the repository."""
        leader, replicas = self.settle()
        wait_for("the leader reports the restore test", lambda: json.loads(fetch(self.url(leader, "patroni"))[1])["pgdba"]["backup"]["drill"])
        return leader, replicas

    def routes(self):
        leader, _ = self.settle_backups()
        wait_for("the leader has counted its transactions", lambda: json.loads(fetch(self.url(leader, "ui/transactions"))[1]))
        for method, path, body in [("GET", "patroni", ""), *ROUTES]:
            url = self.url(leader, path.format(leader=leader["name"]))
            code, text = fetch(url, method, body, self.login)
            yield from (f"{method} /{path}: {item}" for item in (code, *json_fields(text)))
            if method == "POST":
                yield f"{method} /{path} without a password: {fetch(url, method)[0]}"
        with open_url(self.url(leader, "ui/events")) as stream:
            yield f"GET /ui/events: {stream.status} {stream.headers['Content-Type']}"
            events = (json.loads(line.removeprefix(b"data: ")) for line in stream if line.startswith(b"data: "))
            event = wait_for("/ui/events has the status of every component", lambda: complete_event(next(events)))
        yield from (f"GET /ui/events: {field}" for field in sorted(set(fields(event))))

    def metrics(self):
        leader, replicas = self.settle_backups()
        for role, member in (("leader", leader), ("replica", replicas[0])):
            wait_for(f"the {role} has measured its disk", lambda: "pgdba_disk_" in fetch(self.url(member, "metrics"))[1])
            # Slots and the time of the last backup reach a replica later; the leader has the same metrics.
            delayed = DELAYED_METRICS if role == "replica" else ()
            yield from (f"{role}: {item}" for item in metrics(fetch(self.url(member, "metrics"))[1]) if not item.startswith(delayed))

    def pooler(self):
        """Enables the pooler's HTTP listener, which takes a restart."""
        with socket.create_server(("127.0.0.1", 0)) as unused:
            address = f"127.0.0.1:{unused.getsockname()[1]}"
        settings = pathlib.Path(self.directory, "pooler", "local.ini")
        settings.write_text(f"http_listen = {address}\n{settings.read_text()}")
        yield from self.command("stop pooler -o json")
        yield from self.command("start pooler -o json")
        wait_for("a query passes through the pooler", lambda: self.psql("select 1", database="postgres").returncode == 0)
        wait_for("the pooler knows the replication lag", lambda: "_member_lag_bytes{" in fetch(f"http://{address}/metrics")[1])
        for path in ("metrics", "health", "nothing"):
            code, text = fetch(f"http://{address}/{path}")
            yield from (f"GET /{path}: {item}" for item in (code, *(metrics(text) if path == "metrics" else json_fields(text))))
        yield from self.console(["pins"])
        words = set(re.findall(r"\b[A-Z][A-Z_]+\b", self.psql("show help").stderr)) - {"NOTICE", "DETAIL"}
        yield from (f"SHOW HELP lists {word}" for word in sorted(words))
        for statements in CONSOLE_COMMANDS:
            done = self.psql(*statements)
            yield f"{'; '.join(statements)} returns {'; '.join(done.stdout.splitlines())}"

    def diagnostics(self):
        self.settle()
        yield from self.doctor("-o", "json")
        yield from self.doctor("--json")
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "report.tar.gz")
            yield from self.command("report --output {path}", path=path)
            if os.path.exists(path) and tarfile.is_tarfile(path):
                yield "`report` writes a tar archive"

    def applications(self):
        self.settle()
        for line in APP_COMMANDS:
            yield from self.command(line)

    def top(self):
        """An open transaction provides the fields of a session. The other lists depend on timing, so their items are omitted."""
        session = [self.program, "psql", "--name", self.name, "--", "-XAtq"]
        with subprocess.Popen(session, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
            print("begin; select 1;", file=psql.stdin, flush=True)
            psql.stdout.readline()
            yield from (item for item in self.command("top -o json") if "[]" not in item or ": sessions[]" in item)
        for line in ("top --once --limit 1", "top --interval nothing"):
            yield from self.command(line)

    def maintenance(self):
        leader, replicas = self.settle()
        for line in MAINTENANCE_COMMANDS:
            yield from self.command(line, replica=replicas[0]["name"], major=self.file["pg_major"])
        yield from self.command("agent --generate-sample-config", named=False)
        for method, path, body in MAINTENANCE_ROUTES:
            code, text = fetch(self.url(leader, path), method, body, self.login)
            # The keys of `poolers` contain the host name.
            yield from (f"{method} /{path}: {item}" for item in (code, *json_fields(text)) if not str(item).startswith("poolers."))
            if method == "POST":
                yield f"{method} /{path} without a password: {fetch(self.url(leader, path), method)[0]}"
        yield from self.console(["recovery"])

    def rotation(self):
        self.settle()
        yield from self.command("cluster rotate-passwords --superuser keep --yes -o json")

    def shutdown(self):
        replica = self.settle()[1][0]["name"]
        yield from self.command("backup disable --yes")
        yield from (f"without backups: {item}" for line in ("backup", "backup drill") for item in self.command(line))
        yield from self.command("kill {replica} --yes -o json", replica=replica)
        # A replica that is down is a finding on every machine.
        yield from (f"with a replica down: {item}" for line in ("doctor -o json", "status --check") for item in self.command(line))
        yield from self.command("down -o json")
        yield from (f"on a stopped cluster: {item}" for line in ("status", "status --check", "doctor") for item in self.command(line))
