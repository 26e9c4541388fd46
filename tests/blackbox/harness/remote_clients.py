"""Driver programs on a host of lan.py, which connect with the URLs in docs/connect.md."""
import os
import re
import subprocess
import time

from .manual import DOCS

PSQL = ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-c", r"\echo connected", "-f", "-"]
PASSWORD = "app-Passw0rd"
INSERT, SLEEP = "insert into t values (1)", "select pg_sleep(900)"
# These deadlines are shorter than the kernel's own timeouts.
CONNECT_DEADLINE, STATEMENT_DEADLINE = 60, 200


def blocks(driver):
    """The code blocks of a driver's section. The first is the URL."""
    section = (DOCS / "connect.md").read_text().split(f"\n## {driver}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)\n```", section, re.M | re.S)


def url(driver, user="app", database="postgres", certificate="ca.crt"):
    return blocks(driver)[0].replace("10.0.0.", "10.77.0.").replace("USER", user).replace("DATABASE", database).replace("ca.crt", certificate)


def in_listed_order(jdbc_url):
    """For a test whose client must try the first server first."""
    return jdbc_url.replace("&loadBalanceHosts=true", "")


class Client:
    """A driver's program on the application's host. It is killed with that host."""

    def __init__(self, host, command):
        self.process = subprocess.Popen(["nsenter", f"--target={host.first}", "--net", "--pid", "--mount", f"--wd={host.home}", *command], text=True,
                                        env={"PATH": os.environ["PATH"], "HOME": host.home, "PGPASSWORD": PASSWORD},
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def connected(self):
        line = self.process.stdout.readline()
        assert line == "connected\n", line + self.run("", CONNECT_DEADLINE)[1]
        return self

    def run(self, statement, seconds):
        """Returns the exit status, the output and the time of the exit."""
        output = self.process.communicate(statement, timeout=seconds)[0]
        return self.process.returncode, output, time.monotonic()
