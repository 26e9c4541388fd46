"""Runs every block of docs/production.md in order, as an ordinary user at a terminal, on four fresh Debian systems with systemd.

The test provides only the page's prerequisites: the account, SSH, the package, an S3 store and a mail server. The machines have no route out of their bridge,
so apt installs from its cache."""
import concurrent.futures
import email
import email.policy
import json
import pathlib
import re
import shlex
import subprocess
import time
import urllib.request

import pytest

from harness.backups import Store
from harness.booted import ENVIRONMENT, LESSER, SPACES, typed
from harness.lan import network_of
from harness.manual import manual, production_steps
from harness.production import SERVERS, prepare_ssh, production_hosts, trust_local_certificates, upload
from harness.waiting import wait_until

pytestmark = pytest.mark.timeout(2400)

MAIL_PASSWORD = "mail-secret"
MAIL_SERVER = f"""
import signal, ssl
from aiosmtpd import controller, handlers
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("/usr/local/share/ca-certificates/mail.crt", "/root/mail.key")
controller.Controller(handlers.Mailbox("/root/mail"), hostname="127.0.0.1", port=587, ready_timeout=60, tls_context=tls, require_starttls=True,
                      auth_required=True, auth_exclude_mechanism=["LOGIN"],  # Alertmanager rejects the nonstandard challenge of aiosmtpd
                      auth_callback=lambda method, user, password: password == b"{MAIL_PASSWORD}").start()
signal.pause()
"""


def start_mail_server(host):
    typed(host, """apt-get install -y --no-install-recommends python3-aiosmtpd openssl
        echo '127.0.0.1 smtp.example.com' >> /etc/hosts; mkdir -p /usr/local/share/ca-certificates
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=mail -addext subjectAltName=DNS:smtp.example.com -keyout /root/mail.key \
            -out /usr/local/share/ca-certificates/mail.crt""")
    trust_local_certificates(host)
    host.command("systemd-run", "--unit=mail", "python3", "-c", MAIL_SERVER)


@pytest.fixture
def store(disk_directory):
    return Store(disk_directory, host="s3.example.com")


@pytest.fixture
def hosts(packed, store):
    installs = re.findall(r"^sudo apt install (.*)", "".join(script for _, script in production_steps()), re.M)
    with production_hosts(*packed, store, [*installs, "-y --no-install-recommends python3-aiosmtpd"]) as hosts:
        app = hosts["app"]
        prepare_ssh(app, [hosts["db1"]])
        start_mail_server(app)
        wait_until("the mail server", 60, lambda: ":587 " in app.command("ss", "-Hltn").out, every=1)
        for name in SERVERS:
            upload(hosts[name], packed[0], f"/home/dba/{packed[0].name}")
        yield hosts


class Reader:
    """Follows the page block by block. `values` replaces its placeholders, and `answers` has the replies to prompts."""

    def __init__(self, hosts):
        self.hosts = hosts
        self.steps = production_steps()
        self.values = {"BUCKET": "bucket", "MAIL_PASSWORD": MAIL_PASSWORD}
        self.answers = {"S3 access key: ": Store.KEYS["PGDBA_S3_KEY"], "S3 secret key: ": Store.KEYS["PGDBA_S3_SECRET"]}

    def next_block(self, subject, workers=1):
        names, script = self.steps.pop(0)
        assert subject in script, "the order of the page has changed"
        for placeholder, value in self.values.items():
            script = script.replace(placeholder, value)
        with concurrent.futures.ThreadPoolExecutor(workers) as pool:
            return "".join(pool.map(lambda name: self.run(name, script), names))

    def run(self, name, script, code=0):
        login = shlex.join(["runuser", "--login", "dba", "--session-command", f"set -eo pipefail; stty rows 50 cols 160; export TERM=dumb\n{script}"])
        words = ["nsenter", f"--target={self.hosts[name].first}", *SPACES, "--", *LESSER, "timeout", "-sKILL", "600", "script", "-qec", login, "/dev/null"]
        output = ""
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0, env=ENVIRONMENT) as terminal:
            while chunk := terminal.stdout.read(65536):
                output += chunk.decode(errors="replace")
                for prompt, answer in self.answers.items():
                    if output.endswith(prompt):
                        terminal.stdin.write(f"{answer}\n".encode())
        output = output.replace("\r", "")
        print(f"{name}$ {script}\n{output[-2500:]}")
        assert terminal.returncode == code
        return output


def prometheus(host, path):
    with network_of(host), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:9090/api/v1/{path}", timeout=10) as reply:
        return json.load(reply)["data"]


def wait_for_mail(host, state):
    def arrived():
        for file in pathlib.Path(f"/proc/{host.first}/root/root/mail/new").iterdir():
            mail = email.message_from_bytes(file.read_bytes(), policy=email.policy.default)
            if all(word in mail["Subject"] for word in (state, "PgdbaMemberDown", "db1")):
                return mail
        return None

    mail = wait_until(f"the {state} email", 240, arrived, every=2)
    assert mail["X-RcptTo"] == "dba@example.com" and "db1 of prod is down" in mail.get_body().get_content()


def leader(server):
    return next(member["name"] for member in server.pgdba("status", "-o", "json", code=None).json()["members"] if member["role"] == "leader")


def create_cluster(reader):
    reader.next_block("apt install", workers=3)
    join_command = re.compile(r"sudo pgdba node join (pgdba1\.\S+)")
    assert join_command.search(reader.next_block("node create"))
    reader.values["TOKEN"] = join_command.search(reader.run("db1", manual("sudo pgdba node token --servers 2")))[1]
    reader.next_block("node join")
    status = reader.next_block("pgdba status")
    assert re.search(r"prod +healthy", status) and status.count("quorum_standby") == 2


def connect_application(reader):
    reader.answers["Password for user shop: "] = re.search(r"^password +(\S+)", reader.next_block("app create"), re.M)[1]
    assert "SSL connection" in reader.next_block("create table")
    url = reader.run("app", "cat shop.url").strip()
    assert "sslmode=verify-ca" in url and all(f"{reader.hosts[name].address}:6432" in url for name in SERVERS)
    assert "certificate verify failed" in reader.run("app", f"psql '{url}&sslrootcert=/usr/local/share/ca-certificates/mail.crt' -c select", code=2)
    assert "SSL required" in reader.run("app", f"psql '{url}&sslmode=disable' -c select", code=2)


def back_up_and_restore(reader, store):
    db1 = reader.hosts["db1"]
    assert "PGDBA_BACKUP_KEY=" in reader.next_block("backup enable")
    manifests = list(pathlib.Path(store.files).rglob("backup.manifest._S3rver_object"))
    assert manifests and all(file.read_bytes().startswith(b"Salted__") for file in manifests), "the bucket has no encrypted backup"
    time.sleep(2)  # the recovery target has whole seconds and must follow the backup
    assert re.search(r"DELETE 1\n.*\n book\n\(1 row\)", reader.next_block("pgdba restore"), re.S)
    assert db1.psql("table orders", "shop").out == "" and "scratch" not in db1.pgdba("cluster", "list").out
    reader.next_block("backup drill")


def set_up_alerts(reader):
    app = reader.hosts["app"]
    reader.next_block("monitoring enable")
    reader.next_block("alertmanager.yml")
    wait_until("all 12 targets", 90, lambda: [target["health"] for target in prometheus(app, "targets")["activeTargets"]] == ["up"] * 12, every=2)
    wait_until("the successful drill", 120, lambda: prometheus(app, "query?query=pgdba_backup_drill_ok==1")["result"], every=2)


def survive_outage(reader):
    app, db2 = reader.hosts["app"], reader.hosts["db2"]
    reader.next_block("node stop")
    reader.next_block("insert into")
    assert leader(db2) != "db1" and db2.psql("table orders", "shop").out == "lamp\n"
    wait_for_mail(app, "FIRING")
    reader.next_block("node start")
    wait_for_mail(app, "RESOLVED")
    reader.next_block("doctor")
    db2.pgdba("status", "--check")
    wait_until("no alert", 60, lambda: not prometheus(app, "alerts")["alerts"], every=2)


def test_from_empty_servers_to_a_delivered_alert(hosts, store):
    reader = Reader(hosts)
    create_cluster(reader)
    connect_application(reader)
    back_up_and_restore(reader, store)
    set_up_alerts(reader)
    survive_outage(reader)
    assert not reader.steps, "these blocks were not run"
