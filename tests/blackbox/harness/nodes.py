"""What the tests of `pgdba node` do again and again, on servers of harness/lan.py."""
import contextlib
import textwrap
import time

from .cluster import PROGRAM
from .journal import CheckedThread
from .lan import Server, Switch
from .waiting import wait_until

CONFIG_DIR = "/etc/pgdba/prod"
STATE = "/var/lib/pgdba/prod"
# How each program of a server is asked for the certificate that it shows.
TLS_PORTS = {"etcd": (2379, ""), "etcd's peers": (2380, ""), "REST": (8008, ""), "keeper": (7432, ""),
             "PostgreSQL": (5432, "-starttls postgres"), "pooler": (6432, "-starttls postgres")}


def create(server, *options):
    done = server.pgdba("node", "create", "--cluster", "prod", "--timeout", 120, *options, seconds=150)
    token = done.out.split()[-1]
    assert token.startswith("pgdba1."), done
    return token


def join(server, token):
    """By standard input, so that nobody sees the token in the list of processes."""
    server.command("sh", "-ec", f"cat > /run/token <<'END'\n{token}\nEND\nchmod 600 /run/token")
    began = time.monotonic()
    server.command("sh", "-c", f"{PROGRAM} node join - --timeout 120 < /run/token", seconds=150)
    print(f"join: {time.monotonic() - began:.1f} s")


def assert_repeatable(server, *words):
    """This `pgdba node` command, and its dry run, succeed without a change to the server's settings."""
    def settings():
        return server.command("cat", *(f"{CONFIG_DIR}/{name}" for name in ("server.crt", "server.key", "patroni.yml", "secrets/rest"))).out

    before = settings()
    assert server.pgdba("node", *words, "--dry-run").out == "would change nothing\n"
    assert server.pgdba("node", *words, "-o", "json").json() == {"schema_version": 1, "done": True, "changed": False, "join_command": None}
    assert settings() == before


def listed(server):
    return {entry["name"]: entry for entry in server.pgdba("node", "list", "-o", "json").json()["servers"]}


def votes(server):
    return [entry["etcd"] for entry in listed(server).values()]


def three(servers):
    db1, db2, db3 = servers(3)
    token = create(db1)
    for server, expected in ((db2, ["voter", "learner"]), (db3, ["voter", "voter", "voter"])):
        join(server, token)
        assert votes(db1) == expected, "an even number of voters fails more easily than the odd one below it"
    db1.psql("create table t (id int)")
    return token, db1, db2, db3


@contextlib.contextmanager
def running_three():
    """The servers of three(), for a fixture that several tests share."""
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        yield three(lambda count: [stack.enter_context(contextlib.closing(Server(switch, number + 1))) for number in range(count)])[1:]


def write(server, seconds=40):
    """One row, within so many seconds, whoever leads."""
    return wait_until("a write", seconds, lambda: server.psql("insert into t values (1)", code=None).code == 0)


@contextlib.contextmanager
def silent(*servers):
    """Packets are dropped on arrival and departure, so that ARP keeps working and no connection fails early."""
    for server in servers:
        server.command("nft", "add table ip silent; add chain ip silent in { type filter hook input priority 0; }; add rule ip silent in iif eth0 drop; "
                       "add chain ip silent out { type filter hook output priority 0; }; add rule ip silent out oif eth0 drop")
    try:
        yield
    finally:
        for server in servers:
            server.command("nft", "delete table ip silent")


@contextlib.contextmanager
def small_mtu(source, *receivers, limit=1400):
    """The receivers drop larger packets from `source` without an ICMP error, like a path with a wrong MTU. Connections stay open."""
    for server in receivers:
        server.command("nft", "add table ip mtu; add chain ip mtu in { type filter hook input priority 0; }; "
                       f"add rule ip mtu in ip saddr {source.address} meta length > {limit} drop")
    try:
        yield
    finally:
        for server in receivers:
            server.command("nft", "delete table ip mtu")


def end_of(server, certificate=None):
    """As openssl prints it; of the file that the server has now if none is given."""
    text = certificate or server.command("cat", f"{CONFIG_DIR}/server.crt").out
    return server.command("env", f"TEXT={text}", "sh", "-c", 'printf "%s" "$TEXT" | openssl x509 -noout -enddate').out.strip()


def shown_end(server, program):
    """When the certificate ends that this program shows now."""
    port, more = TLS_PORTS[program]
    return server.command("sh", "-c", f"openssl s_client -connect {server.address}:{port} {more} -cert {CONFIG_DIR}/server.crt -key {CONFIG_DIR}/server.key "
                          "</dev/null 2>/dev/null | openssl x509 -noout -enddate", code=None).out.strip()


def sign(signer, certificate, seconds, authority=False, owner=None):
    """The same certificate again, by the authority of `signer`: begun an hour ago, good for so many seconds more.
    `owner` has its key, if that is another server."""
    own_key = (owner or signer).command("cat", f"{CONFIG_DIR}/{'ca' if authority else 'server'}.key").out
    validity = [time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + shift)) for shift in (-3600, seconds)]
    own = "" if authority else "\n".join(["extendedKeyUsage=serverAuth,clientAuth", "subjectAltName=${ENV::NAMES}"])
    usage = "critical,keyCertSign,cRLSign" if authority else "critical,digitalSignature"
    config = textwrap.dedent("""\
        [ca]
        default_ca=x
        [x]
        database=index
        new_certs_dir=.
        rand_serial=yes
        default_md=sha256
        policy=p
        unique_subject=no
        x509_extensions=e
        preserve=yes
        [p]
        commonName=supplied
        [e]
        """) + f"basicConstraints=critical,CA:{'TRUE' if authority else 'FALSE'}\nkeyUsage={usage}\n{own}\n"
    key = "-selfsign" if authority else ""
    script = f"""
        directory=$(mktemp -d); cd $directory; touch index
        printf '%s' "$CONFIG" > config; printf '%s' "$CERTIFICATE" > old; printf '%s' "$KEY" > key
        NAMES=$(openssl x509 -in old -noout -ext subjectAltName 2>/dev/null | sed -n '2s/IP Address/IP/g;2s/ //gp'); export NAMES
        openssl x509 -x509toreq -in old -signkey key -out request 2>/dev/null
        openssl ca -batch -notext -config config -cert {CONFIG_DIR}/ca.crt -keyfile {CONFIG_DIR}/ca.key {key} -in request -out new \\
            -startdate {validity[0]} -enddate {validity[1]}
        cat new; rm -r $directory"""
    return signer.command("env", f"CONFIG={config}", f"CERTIFICATE={certificate}", f"KEY={own_key}", "sh", "-ec", script).out


def install(server, name, text):
    """A file of the cluster's directory, whole or not at all."""
    server.command("env", f"TEXT={text}", "sh", "-ec", f'printf "%s" "$TEXT" > {CONFIG_DIR}/{name}.new; chown postgres: {CONFIG_DIR}/{name}.new; '
                   f"chmod 644 {CONFIG_DIR}/{name}.new; mv {CONFIG_DIR}/{name}.new {CONFIG_DIR}/{name}")


class Writer:
    """Writes row after row through one server's pooler, on a new connection each time; `errors` has what went wrong."""

    def __init__(self, server):
        self.server, self.errors, self.written, self._on = server, [], 0, True
        self._thread = CheckedThread(self._run)

    def _run(self):
        while self._on:
            done = self.server.psql("insert into t values (2)", code=None, seconds=60)
            if done.code == 0:
                self.written += 1
            else:
                self.errors.append(done.err)
            time.sleep(0.2)

    def wait_for(self, rows):
        """Waits until this many rows are written, or until a write has failed."""
        wait_until(f"{rows} rows are written", 120, lambda: self.written >= rows or self.errors)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._on = False
        self._thread.join()


def shell(server, script):
    return server.command("sh", "-ec", script).out


def run(server, line, **options):
    """Runs a line of the manual that begins with `sudo pgdba`."""
    return server.pgdba(*line.split()[2:], seconds=150, **options)
