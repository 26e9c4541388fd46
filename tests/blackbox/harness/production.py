"""The prerequisites of docs/production.md: three empty servers and the machine `app`, which also runs the S3 store.

The machines have no route out of their bridge, so apt installs from its cache."""
import contextlib
import os
import pathlib

from .booted import Booted, packaging_lock, typed
from .lan import Switch, network_of
from .packages import run
from .tree import TOOL
from .waiting import wait_until

SERVERS = ("db1", "db2", "db3")


@packaging_lock()
def download_packages(tree, package, installs):
    script = "\n".join(f"apt-get install --download-only {words}" for words in [*installs, "-y --no-install-recommends openssh-server"])
    tree = pathlib.Path(tree)
    run(TOOL, "run", tree.name.removeprefix("debian-"), "--bind", package.parent, "--chdir", package.parent, "--", "sh", "-ec", script, seconds=900,
        env={**os.environ, "PGDBA_TREES": str(tree.parent)})


def upload(host, source, target):
    with open(source, "rb") as content:
        host.command("install", "-Dm644", "/dev/stdin", target, stdin=content)


def prepare_account(host):
    typed(host, """useradd -m -s /bin/bash dba; echo 'dba ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/dba
        echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/fast
        echo 'Acquire::http::Proxy "http://127.0.0.1:9"; Acquire::Retries "0";' > /etc/apt/apt.conf.d/99offline""")


def prepare_ssh(client, servers):
    typed(client, "apt-get install -y --no-install-recommends openssh-client; runuser -u dba -- ssh-keygen -N '' -t ed25519 -f ~dba/.ssh/id_ed25519")
    user_key = typed(client, "cat ~dba/.ssh/id_ed25519.pub")
    for server in servers:
        typed(server, f"apt-get install -y --no-install-recommends openssh-server; mkdir ~dba/.ssh; echo '{user_key}' > ~dba/.ssh/authorized_keys")
        host_key = typed(server, "cat /etc/ssh/ssh_host_ed25519_key.pub").strip()
        typed(client, f"echo '{server.address} {server.name}' >> /etc/hosts; echo '{server.name} {host_key}' >> /etc/ssh/ssh_known_hosts")


def trust_local_certificates(host):
    """Otherwise, the page's installation of ca-certificates does this."""
    typed(host, "! command -v update-ca-certificates || update-ca-certificates")


@contextlib.contextmanager
def production_hosts(package, tree, store, installs):
    """`installs` has the arguments of each `apt install` that the test runs."""
    download_packages(tree, package, installs)
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(contextlib.closing(Switch()))
        hosts = {name: stack.enter_context(contextlib.closing(Booted(switch, number, tree))) for number, name in enumerate([*SERVERS, "app"], 1)}
        app = hosts["app"]
        for host in hosts.values():
            prepare_account(host)
        for option, value in (("-a", app.address), ("-p", "443")):
            store.arguments[store.arguments.index(option) + 1] = value
        with network_of(app):
            stack.callback(store.start().kill)
        wait_until("the S3 store", 60, lambda: ":443 " in app.command("ss", "-Hltn").out, every=1)
        for name in SERVERS:
            upload(hosts[name], store.options[-1], "/usr/local/share/ca-certificates/s3.crt")
            trust_local_certificates(hosts[name])
            typed(hosts[name], f"echo '{app.address} s3.example.com' >> /etc/hosts")
        yield hosts
        for host in hosts.values():
            print(host.command("journalctl", "-u", "pgdba-*", "-u", "prometheus*", "-u", "mail", "-n", 40, code=None).out)
