"""A machine of its own for what has fixed ports and paths: namespaces for network, mounts and processes. Its /var/lib, /run and HOME
are directories of the test; the rest of the file system is this machine's. Everything in it ends with its first process. Root."""
import os
import pathlib
import shutil
import signal
import subprocess
import sys

from .cluster import PROGRAM, Run, fresh_folder
from .waiting import wait_until

# Process 1: reaps whatever is left to it, ends with the test that made it, and stays out of the way.
FIRST = """import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
while signal.sigwait([signal.SIGCHLD]):
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        pass
"""


class Apart:
    def __init__(self):
        self.base = fresh_folder()
        os.chmod(self.base, 0o755)
        self.home = os.path.join(self.base, "home")
        os.makedirs(os.path.join(self.base, "lib"))
        os.makedirs(self.home)
        self.boot()

    def boot(self):
        self.outer = subprocess.Popen(["unshare", "--net", "--uts", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, "-c", FIRST],
                                      stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.first = wait_until("the first process", 20, lambda: self._child())
        self.command("sh", "-ec", f"ip link set lo up; mount --bind {self.base}/lib /var/lib; mount -t tmpfs tmpfs /run")

    def _child(self):
        children = pathlib.Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text().split()
        # Its /proc is there once it runs our program.
        return int(children[0]) if children and b"sigwait" in pathlib.Path(f"/proc/{children[0]}/cmdline").read_bytes() else None

    def command(self, *words, seconds=60, code=0, **options):
        """Runs a command in there and asserts its exit code (None: any)."""
        environment = {"PATH": os.environ["PATH"], "HOME": self.home, "LANG": "C.UTF-8"}
        enter = ["nsenter", f"--target={self.first}", "--net", "--uts", "--mount", "--pid", "--wd=/", "--"]
        done = subprocess.run([*enter, *map(str, words)], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds,
                              env=environment, **options)
        result = Run(tuple(map(str, words)), done.returncode, done.stdout, done.stderr)
        assert code is None or result.code == code, f"expected exit code {code}: {result}"
        return result

    def pgdba(self, *words, program=PROGRAM, **options):
        return self.command(program, *words, **options)

    def power_off(self):
        """Every process is gone at once, and what lay in /run."""
        os.kill(self.first, signal.SIGKILL)
        self.outer.wait(20)

    def close(self):
        if self.outer.poll() is None:
            self.power_off()
        shutil.rmtree(self.base, ignore_errors=True)
