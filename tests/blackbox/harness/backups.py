"""What the tests of backups share: their commands, a restored cluster, and a real S3 server."""
import os
import shutil
import subprocess
import time

from . import ports, processes
from .client import ask
from .journal import Endpoints
from .servers import Server
from .waiting import wait_until


def repository(cluster):
    return os.path.join(cluster.base, "repository")


def backup(cluster, *arguments, **more):
    return cluster.run("backup", *arguments, "--name", cluster.name, seconds=200, **more)


def enable(cluster, *more, repo=None):
    return backup(cluster, "enable", "--repo", repo or repository(cluster), "--yes", "-o", "json", "--every=never", *more).json()


def listed(cluster):
    return backup(cluster, "list", "-o", "json").json()


def gaps(cluster):
    return [span["missing"] for span in listed(cluster)["restorable"] if span["missing"]]


def next_second():
    """A backup cannot be restored to a target within the second in which it ended."""
    time.sleep(1 - time.time() % 1)


def now(cluster):
    """The current time on the primary."""
    next_second()
    return cluster.primary().sql("select clock_timestamp()")[0]


def wait_status(cluster, words, seconds=40):
    return wait_until(f"status says {words}", seconds, lambda: words in cluster.run("status", "--name", cluster.name, code=None).out, every=0.3)


def pgbackrest_at_work(cluster, command):
    """The process, as soon as one runs this command."""
    def find():
        return [one for one in processes.below(cluster.data_dir) if one.arguments[:1] == ("pgbackrest",) and command in one.arguments]
    return wait_until(f"pgbackrest {command} runs", 60, find, every=0.005)[0]


class Restored:
    """A cluster that `pgdba restore` made beside another one; gone at the end."""

    def __init__(self, cluster, *arguments, code=0, **environment):
        self.cluster, self.name, self.code = cluster, "back", code
        self.directory = os.path.join(cluster.base, self.name)
        self.context = ports.offset()
        self.offset = self.context.__enter__()
        self.arguments, self.environment = arguments, cluster.environment(**environment)

    def __enter__(self):
        try:
            self.result = self.cluster.run("restore", *self.arguments, "--name", self.cluster.name, "--as", self.name, "--data-dir", self.directory,
                                           "--port-offset", self.offset, "-o", "json", seconds=200, environment=self.environment, code=self.code)
        except AssertionError as error:
            self.__exit__(type(error))
            raise
        return self

    def __exit__(self, error_type, *_):
        try:
            self.cluster.run("down", "--name", self.name, "--purge", "--yes", code=None if error_type else 0)
        finally:
            self.context.__exit__(None, None, None)

    def sql(self, statement, database="postgres"):
        """Through its own pooler, as the administrator that its own password file knows."""
        copy = shutil.copy(os.path.join(self.directory, "pgpass"), os.path.join(self.cluster.base, "restored.pass"))
        return ask(Endpoints((6432 + self.offset,), user="postgres", passfile=copy, database=database).conninfo(name="test"), statement, 30)


class Store(Server):
    """npm's s3rver, over TLS, with one bucket. With `host`, a name for 127.0.0.1, it supports only the URI style `style`."""

    KEYS = {"PGDBA_S3_KEY": "S3RVER", "PGDBA_S3_SECRET": "S3RVER"}

    def __init__(self, directory, host=None, style="path"):
        subprocess.run(["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", directory, "s3rver@3.7.1"],
                       check=True, capture_output=True)
        key, certificate, self.files = (os.path.join(directory, name) for name in ("key", "certificate", "files"))
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=127.0.0.1", "-keyout", key, "-out", certificate,
                        *(["-addext", f"subjectAltName=DNS:{host},DNS:bucket.{host}"] if host else [])],
                       check=True, capture_output=True)
        (self.port,) = ports.free_ports(1)
        self.options = ("--repo", "s3://bucket/of/ours", "--endpoint", f"https://{host or '127.0.0.1'}:{self.port}", "--store-ca", certificate)
        # Without --no-vhost-buckets, s3rver takes the whole host name as the bucket's name.
        bucket = ["--no-vhost-buckets", "--configure-bucket", "bucket"] if style == "path" else ["--configure-bucket", f"bucket.{host}"]
        super().__init__("s3rver", ["node", f"{directory}/node_modules/.bin/s3rver", "-d", self.files, "-a", "127.0.0.1", "-p", str(self.port), "--silent",
                                    "--key", key, "--cert", certificate, *bucket], os.path.join(directory, "log"))

    def __enter__(self):
        self.start()
        wait_until("s3rver listens", 60, lambda: not ports.is_free(self.port))
        return self

    def __exit__(self, *error):
        self.kill()
