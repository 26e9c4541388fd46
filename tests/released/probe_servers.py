"""The interfaces of a cluster of `pgdba node`, as seen on its first server. The cluster is left as it is."""
import json
import pathlib
import ssl

from probe import Probe, fetch, json_fields, metrics, wait_for

COMMANDS = [
    "node list -o json", "node status -o json", "node token -o json", "node token --servers 0", "node start", "node list --cluster nowhere -o json",
    "node create", "node create --cluster {name}", "node join", "node join pgdba1.abc", "node leave", "node leave --dry-run",
    "node leave nobody --yes", "node leave db2 --dry-run", "node replace", "node replace db2 --dry-run", "node recover --dry-run",
    "status -o json", "status --check", "cluster list -o json", "cluster history -o json", "cluster switchover --dry-run -o json",
    "ui -o json", "backup", "backup list",
]
# These need the servers of 54a0882: the witness db3, the pooler host db4 and a second site.
HOST_COMMANDS = [
    "node token --role witness -o json", "node token --role pooler -o json", "node token --role nothing", "node leave db3 --dry-run",
    "node leave db4 --dry-run", "node stop --dry-run -o json", "node reset --dry-run", "node set-address --dry-run",
    "node rebuild-etcd --dry-run", "node monitoring config", "node monitoring disable --dry-run -o json", "app list -o json",
    "cluster config tune -o json", "cluster restart --pending --dry-run -o json",
]
SITE_COMMANDS = [
    "node token --standby", "node create --standby-of pgdba1.abc", "cluster demote", "cluster demote --dry-run -o json", "cluster promote --dry-run -o json",
    "cluster unlink", "cluster unlink --dry-run -o json", "cluster rotate-passwords --dry-run -o json",
]
AGENT_PORT, KEEPER_PORT = 8008, 7432


class Servers(Probe):
    SECTIONS_SINCE_54A0882 = ("hosts", "sites")
    SECTIONS = ("commands", "rest", *SECTIONS_SINCE_54A0882)

    def __init__(self, program, name):
        super().__init__(program, name)
        self.directory = pathlib.Path("/etc/pgdba", name)
        self.replicas = sum(server.get("role", "data") == "data" for server in json.loads((self.directory / "node.json").read_text())["servers"]) - 1

    def commands(self):
        self.settle()
        for line in COMMANDS:
            yield from self.command(line, named=False)
        yield from self.doctor("-o", "json")

    def rest(self):
        host = self.settle()[0]["host"]
        tls = ssl.create_default_context(cafile=f"/etc/pgdba/{self.name}/ca.crt")
        agent = f"https://{host}:{AGENT_PORT}"
        wait_for("the leader has measured its disk", lambda: "pgdba_disk_" in fetch(f"{agent}/metrics", tls=tls)[1])
        for path in ("primary", "cluster", "metrics"):
            code, text = fetch(f"{agent}/{path}", tls=tls)
            yield from (f"agent: GET /{path}: {item}" for item in (code, *(metrics(text) if path == "metrics" else json_fields(text))))
        for method, path in (("GET", "authority"), ("POST", "join"), ("POST", "renew"), ("GET", "nothing")):
            code, text = fetch(f"https://{host}:{KEEPER_PORT}/{path}", method, "{}" if method == "POST" else "", tls=tls)
            yield from (f"keeper: {method} /{path}: {item}" for item in (code, *json_fields(text)))

    def as_member(self, host, port, path):
        """A GET request with this server's certificate."""
        tls = ssl.create_default_context(cafile=self.directory / "ca.crt")
        tls.load_cert_chain(self.directory / "server.crt", self.directory / "server.key")
        code, text = fetch(f"https://{host}:{port}/{path}", tls=tls)
        return [f"GET /{path}: {item}" for item in (code, *json_fields(text))]

    def hosts(self):
        host = self.settle()[0]["host"]
        for line in HOST_COMMANDS:
            yield from self.command(line, named=False)
        for path in ("roles", "pgdba/programs"):
            yield from (f"keeper: {item}" for item in self.as_member(host, KEEPER_PORT, path))

    def sites(self):
        host = self.settle()[0]["host"]
        for line in SITE_COMMANDS:
            yield from self.command(line, named=False)
        yield from (f"agent: {item}" for item in self.as_member(host, AGENT_PORT, "pgdba/site"))
