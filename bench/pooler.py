#!/usr/bin/python3
"""The pooler beside PgBouncer 1.24.1 on the same PostgreSQL, in one run. See bench/README.md.

    bench/pooler.py [--only syscalls,instructions,cpu,kinds,queues,workers,latency,memory,connect,functions,workloads] [--repeat 3] [--seconds 5] [--json FILE]
                    [--kinds WORD,…] [--released PROGRAM]
    bench/pooler.py --only workloads [--repeat 3] [--seconds 5] [--workloads WORD,…] [--released PROGRAM]

`workloads` measures the throughput of typical transactions on a cluster of `pgdba up`. It needs neither strace nor valgrind.
Needs root, strace, valgrind, and a tree for the rival: tools/debian-tree 13 --packages "peers valgrind". Counts are exact; times are medians with their spread.
"""
import argparse
import contextlib
import json
import os
import pathlib
import pwd
import re
import resource
import shutil
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time

import psycopg

ROOT = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "tests" / "blackbox"))
import pooler_workloads  # noqa: E402
from harness import tree  # noqa: E402

PG = "/usr/lib/postgresql/15/bin"
POOL = 16
TURN = 0.25  # seconds
GOALS = {
    "syscalls": "≤ 4.2", "instructions simple": "≤ 1,800", "instructions prepared": "≤ 3,000", "cpu simple": "≤ 0.8 × PgBouncer",
    "cpu prepared": "≤ 0.65 × PgBouncer", "workers": "within 10 % of one worker", "latency": "≤ PgBouncer",
    "memory idle": "≤ 1.1 kB", "memory later": "within 20 %", "connect": "≤ PgBouncer",
}


def say(text):
    print(f"bench: {text}", file=sys.stderr, flush=True)


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Postgres:
    """PostgreSQL 15 of its own, trust on loopback, without fsync: it must not be what is measured."""

    def __init__(self, folder):
        self.port = free_port()
        self.data = folder / "data"
        self.data.mkdir()
        shutil.chown(self.data, "postgres", "postgres")
        self.run(f"{PG}/initdb", "-D", str(self.data), "-A", "trust", "-U", "postgres", "--no-sync")
        with open(self.data / "postgresql.conf", "a") as conf:
            conf.write(f"listen_addresses='127.0.0.1'\nport={self.port}\nunix_socket_directories='{self.data}'\nfsync=off\nmax_connections=200\n")
        self.run(f"{PG}/pg_ctl", "-D", str(self.data), "-l", str(self.data / "log"), "-w", "start")
        self.run(f"{PG}/pgbench", "-i", "-q", "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", "postgres")

    def run(self, *command):
        subprocess.run(["runuser", "-u", "postgres", "--", *command], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd="/")

    def stop(self):
        self.run(f"{PG}/pg_ctl", "-D", str(self.data), "-m", "immediate", "-w", "stop")


class Pooler:
    """One of the systems, all with the same file."""

    def __init__(self, name, folder, postgres, workers=1, valgrind=False, tls=False, unix=False, size=POOL, settings=""):
        self.name, self.port = name, free_port()
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=f"{name}-", dir=folder))
        users = self.folder / "users"
        users.write_text('"postgres" ""\n')
        ini = self.folder / "pooler.ini"
        ini.write_text(f"""[databases]
postgres = host=127.0.0.1 port={postgres.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {self.port}
unix_socket_dir =
auth_type = trust
auth_file = {users}
pool_mode = transaction
default_pool_size = {size}
{settings}
max_client_conn = 20000
log_connections = 0
log_disconnections = 0
log_stats = 0
stats_users = postgres
{f"workers = {workers}" if workers > 1 and name != "pgbouncer" else ""}
{f"server_socket_dirs = {postgres.data}" if unix and name == "pgdba" else ""}
""")
        certificate, key = self.folder / "certificate", self.folder / "key"
        if tls:
            subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-subj", "/CN=bench", "-keyout", str(key),
                            "-out", str(certificate)], check=True, capture_output=True)
            with ini.open("a") as more:
                more.write(f"client_tls_sslmode = require\nclient_tls_key_file = {key}\nclient_tls_cert_file = {certificate}\n")
        for path in (self.folder, users, ini, *([certificate, key] if tls else [])):
            shutil.chown(path, "postgres", "postgres")
        self.callgrind = self.folder / "callgrind.out"
        wrap = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={self.callgrind}"] if valgrind else []
        who = {}
        if name != "pgbouncer":
            command = [*wrap, str(folder / name), "pooler", str(ini)]
            account = pwd.getpwnam("postgres")
            who = {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
        else:
            command = tree.command("13", [*wrap, "/usr/sbin/pgbouncer", str(ini)], user="postgres", bind=[folder])
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=open(self.folder / "log", "w"), preexec_fn=self.limits, **who)
        deadline = time.monotonic() + 60
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port), 1).close()
                break
            except OSError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"{name} did not start: {(self.folder / 'log').read_text()[-2000:]}") from None
                time.sleep(0.05)
        time.sleep(0.3)

    @staticmethod
    def limits():
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))

    @property
    def pid(self):
        return self.process.pid

    def cpu(self):
        """By the process's own clock (clock_getcpuclockid): /proc counts in steps of 10 ms."""
        return time.clock_gettime(~self.pid << 3 | 2)

    def counts(self):
        """Transactions, seconds of CPU and wake-ups so far."""
        with psycopg.connect(host="127.0.0.1", port=self.port, user="postgres", dbname="pgbouncer", autocommit=True,
                             row_factory=psycopg.rows.dict_row) as console:
            done = sum(int(row["total_xact_count"]) for row in console.execute("show stats") if row["database"] != "pgbouncer")
        threads = [path.read_text() for path in pathlib.Path(f"/proc/{self.pid}/task").glob("*/status")]
        return done, self.cpu(), sum(int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", text, re.M).group(1)) for text in threads)

    def rss(self):
        return int(re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{self.pid}/status").read_text()).group(1)) * 1024

    def stop(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGQUIT)
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


def pgbench(port, mode, clients, *more, script=("-S",)):
    return subprocess.Popen([f"{PG}/pgbench", "-h", "127.0.0.1", "-p", str(port), "-U", "postgres", *script, "-n", "-M", mode, "-c", str(clients),
                             "-j", "1", *more, "postgres"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def transactions(process):
    out, _ = process.communicate()
    found = re.search(r"number of transactions actually processed: (\d+)", out)
    failed = re.search(r"number of failed transactions: (\d+)", out)
    if not found or (failed and int(failed.group(1))):
        raise SystemExit(f"pgbench failed: {out}")
    return int(found.group(1))


def exact_syscalls(name, folder, postgres, mode, clients, workers=1):
    """The slope between two numbers of transactions, so that start and logins cancel out."""
    points = []
    for per_client in (20, 120) if clients > 100 else (200, 1200):
        with Pooler(name, folder, postgres, workers) as pooler:
            warm = pgbench(pooler.port, mode, POOL, "-t", "5")
            transactions(warm)
            out = pooler.folder / "strace"
            trace = subprocess.Popen(["strace", "-c", "-f", "-p", str(pooler.pid), "-o", str(out)], stderr=subprocess.DEVNULL)
            time.sleep(0.5)
            done = transactions(pgbench(pooler.port, mode, clients, "-t", str(per_client)))
            trace.send_signal(signal.SIGINT)
            trace.wait()
            total = 0
            for line in out.read_text().splitlines():
                fields = line.split()
                if len(fields) >= 5 and fields[-1] not in ("total", "syscall") and fields[3].isdigit():
                    total += int(fields[3])
            points.append((done, total))
    return (points[1][1] - points[0][1]) / (points[1][0] - points[0][0])


def instructions(name, folder, postgres, mode, workers=1):
    points = []
    for per_client in (50, 350):
        with Pooler(name, folder, postgres, workers, valgrind=True) as pooler:
            done = transactions(pgbench(pooler.port, mode, POOL, "-t", str(per_client)))
            pooler.stop()
            found = re.search(r"^(?:summary|totals): (\d+)", pooler.callgrind.read_text(), re.M)
            points.append((done, int(found.group(1))))
    return (points[1][1] - points[0][1]) / (points[1][0] - points[0][0])


# pgbench's select, behind one SET for each client with a value of its own. Such a statement takes no parameter.
def script_with_set(path, clients, statement):
    own = "".join(f"\\if :client_id = {number}\n{statement.format(1000 + number)};\n\\endif\n" for number in range(clients))
    path.write_text(f"\\if :fresh\n{own}\\set fresh 0\n\\endif\n\\set aid random(1, 100000)\nSELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n")
    return ("-D", "fresh=1", "-f", str(path))


@contextlib.contextmanager
def stopped_load(pooler, mode, clients, script):
    """A pgbench whose clients are all in and at work, stopped."""
    idle = pooler.counts()[0]
    with pgbench(pooler.port, mode, clients, "-T", "3600", script=script) as load:
        try:
            while pooler.counts()[0] < idle + max(3000, clients) and load.poll() is None:
                time.sleep(0.1)
            load.send_signal(signal.SIGSTOP)
            yield load
            load.send_signal(signal.SIGALRM)  # its time is up
            load.send_signal(signal.SIGCONT)
            transactions(load)
        finally:
            load.kill()


def one_round(poolers, loads, seconds):
    """Microseconds of CPU and wake-ups per transaction, by system. They take short turns, so that the machine's moods hit all alike."""
    before = {system: pooler.counts() for system, pooler in poolers.items()}
    for load in loads * round(seconds / TURN):
        load.send_signal(signal.SIGCONT)
        time.sleep(TURN)
        load.send_signal(signal.SIGSTOP)
    spent = {system: [now - then for now, then in zip(pooler.counts(), before[system])] for system, pooler in poolers.items()}
    return {system: (cpu / done * 1e6, wakeups / done) for system, (done, cpu, wakeups) in spent.items()}


# What differs from one row of "kinds" to the next. All systems keep a client's application_name; only today's pgdba keeps its work_mem.
KINDS = {
    "16 clients, plain": {}, "1,000 clients": {"clients": 1000}, "16 clients, two workers": {"workers": 2}, "16 clients, TLS": {"tls": True},
    "16 clients, pgdba by the Unix socket": {"unix": True},
    "16 clients, each has SET application_name": {"set": "SET application_name = 'client {}'"},
    "16 clients, each has SET work_mem": {"set": "SET work_mem = {}"},
}


def kinds(chosen, systems, folder, postgres, options, row):
    for kind, differs in chosen.items():
        made = {key: differs[key] for key in ("workers", "tls", "unix") if key in differs}
        clients = differs.get("clients", 16)
        script = script_with_set(folder / "script", clients, differs["set"]) if "set" in differs else ("-S",)
        with contextlib.ExitStack() as all_of_them:
            poolers = {system: all_of_them.enter_context(Pooler(system, folder, postgres, **made)) for system in systems}
            for mode in ("simple", "prepared"):
                with contextlib.ExitStack() as running:
                    loads = [running.enter_context(stopped_load(pooler, mode, clients, script)) for pooler in poolers.values()]
                    rounds = [one_round(poolers, loads, options.seconds) for _ in range(options.repeat)]
                for system in systems:
                    row(f"CPU per transaction in µs, {mode}, {kind}", system, spread([each[system][0] for each in rounds]))
                    if "pgbouncer" in systems:
                        row(f"CPU, PgBouncer = 1, {mode}, {kind}", system, spread([each[system][0] / each["pgbouncer"][0] for each in rounds], 2))
                    row(f"wake-ups per transaction, {mode}, {kind}", system, spread([each[system][1] for each in rounds], 2))


JOIN = ("\\set aid random(1, 99990)\n"
        "SELECT aid, abalance, bbalance FROM pgbench_accounts JOIN pgbench_branches USING (bid) WHERE aid BETWEEN :aid AND :aid + 9;\n")


def rate_and_cost(pooler, load, seconds):
    """Transactions per second and CPU microseconds for each. The queue fills before the measurement, and empties after it."""
    load.send_signal(signal.SIGCONT)
    time.sleep(0.3)
    before, began = pooler.counts(), time.monotonic()
    time.sleep(seconds)
    after, ended = pooler.counts(), time.monotonic()
    load.send_signal(signal.SIGSTOP)
    last = after[0]
    while last != (last := pooler.counts()[0]):
        if time.monotonic() > ended + 30:
            raise SystemExit("the queue did not empty within 30 s")
        time.sleep(0.05)
    return (after[0] - before[0]) / (ended - began), (after[1] - before[1]) / (after[0] - before[0]) * 1e6


def queues(systems, folder, postgres, options, row):
    """Many clients share 20 server connections, so each transaction follows another client's."""
    (folder / "join").write_text(JOIN)
    scripts = {"read by key": ("-S",), "join of ten rows": ("-f", str(folder / "join"))}
    for name, mode, clients in [(name, mode, 1000) for name in scripts for mode in ("simple", "prepared")] + [("read by key", "simple", 10_000)]:
        with contextlib.ExitStack() as stack:
            poolers = {(system, ""): stack.enter_context(Pooler(system, folder, postgres, size=20)) for system in systems}
            if "pgbouncer" in systems and clients == 1000:
                resetting = Pooler("pgbouncer", folder, postgres, size=20, settings="server_reset_query_always = 1")
                poolers["pgbouncer", ", server_reset_query_always"] = stack.enter_context(resetting)
            loads = {key: stack.enter_context(stopped_load(pooler, mode, clients, scripts[name])) for key, pooler in poolers.items()}
            rounds = [{key: rate_and_cost(poolers[key], loads[key], options.seconds) for key in poolers} for _ in range(options.repeat)]
        for key in poolers:
            title = f"{name}, {mode}, {clients} clients{key[1]}"
            row(f"CPU per transaction in µs, {title}", key[0], spread([each[key][1] for each in rounds]))
            if "pgbouncer" in systems:
                row(f"throughput, PgBouncer = 1, {title}", key[0], spread([each[key][0] / each["pgbouncer", ""][0] for each in rounds], 2))


def function_rates(poolers, folder, postgres, options):
    """Transactions per second that only call a function, by system. Most of the cost of the session query is PostgreSQL's."""
    postgres.run(f"{PG}/psql", "-h", "127.0.0.1", "-p", str(postgres.port), "-c", "create function balance(id int) returns int language plpgsql as "
                 "'begin return (select abalance from pgbench_accounts where aid = id); end'")
    script = folder / "function"
    script.write_text("\\set aid random(1, 100000)\nSELECT balance(:aid);\n")
    found = {system: [] for system in poolers}
    for _ in range(options.repeat):
        for system, pooler in poolers.items():
            load = pgbench(pooler.port, "simple", POOL, "-T", str(options.seconds), script=("-f", str(script)))
            found[system].append(transactions(load) / options.seconds)
    return found


def latency(pooler, folder, seconds, mode):
    """p50 and p99 in microseconds at 2,000 transactions a second."""
    logs = pathlib.Path(tempfile.mkdtemp(prefix="log-", dir=folder))
    load = subprocess.Popen([f"{PG}/pgbench", "-h", "127.0.0.1", "-p", str(pooler.port), "-U", "postgres", "-S", "-n", "-M", mode, "-c", "32",
                             "-j", "1", "-R", "2000", "-T", str(seconds), "-l", f"--log-prefix={logs}/l", "postgres"],
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    transactions(load)
    # transaction log: client, number, latency with the schedule's lag, script, seconds, microseconds, lag: the lag is pgbench's own.
    times = sorted(int(fields[2]) - int(fields[6]) for path in logs.iterdir() for fields in map(str.split, path.read_text().splitlines()))
    return times[len(times) // 2], times[len(times) * 99 // 100]


def startup_packet():
    body = struct.pack("!I", 196608) + b"user\0postgres\0database\0postgres\0\0"
    return struct.pack("!I", len(body) + 4) + body


def read_ready(connection):
    data = b""
    while data[-6:-1] != b"Z\0\0\0\5":
        more = connection.recv(65536)
        if not more:
            raise SystemExit("a client was turned away")
        data += more


def memory(pooler, clients=5000):
    """RSS per idle client, and the growth that a burst of all of them leaves a minute later, as a ratio to before."""
    warm = pgbench(pooler.port, "simple", POOL, "-t", "100")
    transactions(warm)
    before = pooler.rss()
    held = []
    for _ in range(clients):
        connection = socket.create_connection(("127.0.0.1", pooler.port), 30)
        connection.sendall(startup_packet())
        read_ready(connection)
        held.append(connection)
    idle = pooler.rss()
    query = b"Q" + struct.pack("!I", 4 + 9) + b"SELECT 1\0"
    for connection in held:
        connection.sendall(query)
    for connection in held:
        read_ready(connection)
    burst = pooler.rss()
    time.sleep(60)
    later = pooler.rss()
    for connection in held:
        connection.close()
    return {"per idle client": (idle - before) / clients, "after the burst": (burst - before) / clients, "60 s later": (later - before) / clients}


def connect_cost(pooler, seconds):
    """CPU microseconds per new connection, and connections per second."""
    before = pooler.cpu()
    done = transactions(pgbench(pooler.port, "simple", 4, "-C", "-T", str(seconds)))
    return (pooler.cpu() - before) / done * 1e6, done / seconds


def spread(values, digits=1):
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default="syscalls,instructions,cpu,kinds,queues,workers,latency,memory,connect,functions,workloads")
    parser.add_argument("--repeat", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--systems", default="pgdba,pgbouncer")
    parser.add_argument("--kinds", default="", help="only the rows of `kinds` with one of these words in their name")
    parser.add_argument("--workloads", default="", help="only the rows of `workloads` with one of these words in their name")
    parser.add_argument("--released", metavar="PROGRAM", help="an earlier pgdba, for a column of its own")
    parser.add_argument("--json")
    return parser.parse_args()


def main():
    options = arguments()
    only, systems = options.only.split(","), options.systems.split(",")
    if os.geteuid() != 0:
        raise SystemExit("this needs root: PostgreSQL runs as postgres, PgBouncer in the Debian 13 tree")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="pgdba-pooler-bench-"))
    folder.chmod(0o755)
    # Where postgres may read them.
    shutil.copy(os.environ.get("PGDBA_PROGRAM", ROOT / "bin" / "pgdba"), folder / "pgdba")
    if options.released:
        shutil.copy(options.released, folder / "released")
        systems.append("released")
    postgres = Postgres(folder)
    results = {}

    def row(title, system, value):
        results.setdefault(title, {})[system] = value
        say(f"{title}: {system} {value}")

    try:
        if "workloads" in only:
            for title, rounds in pooler_workloads.measure(systems, folder, options):
                for system in systems:
                    row(f"transactions per second, {title}", system, spread([each[system] for each in rounds], 0))
                    if "pgbouncer" in systems:
                        row(f"throughput, PgBouncer = 1, {title}", system, spread([each[system] / each["pgbouncer"] for each in rounds], 2))
        if "syscalls" in only:
            for mode in ("simple", "prepared"):
                for clients in (16, 200):
                    for system in systems:
                        row(f"system calls per transaction, {mode}, {clients} clients", system, f"{exact_syscalls(system, folder, postgres, mode, clients):.2f}")
        if "instructions" in only:
            for mode in ("simple", "prepared"):
                for system in systems:
                    row(f"user instructions per transaction, {mode}", system, f"{instructions(system, folder, postgres, mode):.0f}")
        if "workers" in only and "pgdba" in systems:
            for mode in ("simple", "prepared"):
                calls = exact_syscalls("pgdba", folder, postgres, mode, 200, workers=2)
                row(f"two workers: system calls, {mode}, 200 clients", "pgdba", f"{calls:.2f}")
                row(f"two workers: user instructions, {mode}", "pgdba", f"{instructions('pgdba', folder, postgres, mode, workers=2):.0f}")
        if "kinds" in only:
            chosen = {kind: differs for kind, differs in KINDS.items() if any(word in kind for word in options.kinds.split(","))}
            kinds(chosen, systems, folder, postgres, options, row)
        if "queues" in only:
            queues(systems, folder, postgres, options, row)
        if "cpu" in only:
            kinds({"200 clients": {"clients": 200}}, systems, folder, postgres, options, row)
        poolers = {system: Pooler(system, folder, postgres) for system in systems}
        try:
            for mode in ("simple", "prepared") if "latency" in only else ():
                found = {system: ([], []) for system in systems}
                for _ in range(options.repeat):
                    for system in systems:
                        p50, p99 = latency(poolers[system], folder, options.seconds, mode)
                        found[system][0].append(p50)
                        found[system][1].append(p99)
                for system in systems:
                    row(f"latency at 2,000/s, {mode}, p50 in µs", system, spread(found[system][0]))
                    row(f"latency at 2,000/s, {mode}, p99 in µs", system, spread(found[system][1]))
            if "functions" in only:
                for system, rates in function_rates(poolers, folder, postgres, options).items():
                    row("transactions per second that call a function", system, spread(rates))
            if "connect" in only:
                found = {system: [] for system in systems}
                for _ in range(options.repeat):
                    for system in systems:
                        found[system].append(connect_cost(poolers[system], options.seconds))
                for system in systems:
                    row("CPU per new connection with one query in µs", system, spread([cpu for cpu, _ in found[system]]))
                    if "pgbouncer" in systems:
                        row("new connections, PgBouncer = 1", system, spread([own[1] / rival[1] for own, rival in zip(found[system], found["pgbouncer"])], 2))
        finally:
            for pooler in poolers.values():
                pooler.stop()
        if "memory" in only:
            for system in systems:
                with Pooler(system, folder, postgres) as pooler:
                    for what, value in memory(pooler).items():
                        row(f"memory per client, {what}, bytes", system, f"{value:.0f}")
    finally:
        postgres.stop()
        shutil.rmtree(folder, ignore_errors=True)
    width = max(map(len, results), default=10)
    print(f"| {'what':{width}} | " + " | ".join(systems) + " |")
    print("|" + "---|" * (len(systems) + 1))
    for title, values in results.items():
        print(f"| {title:{width}} | " + " | ".join(values.get(system, "") for system in systems) + " |")
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(results, indent=1))


if __name__ == "__main__":
    main()
