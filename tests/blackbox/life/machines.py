"""Servers in namespaces, with a disk that can fill and with programs that can be removed."""
import os
import pathlib
import shutil
import subprocess

from harness.lan import Server, Switch
from harness.upgrades import programs

DISK_SIZE = "6g"


def bin_dir(version):
    return f"/usr/lib/postgresql/{version}/bin"


class RecordingSwitch(Switch):
    def __init__(self, transcript):
        self.transcript = transcript
        super().__init__()

    def command(self, *words, **options):
        if words[0] == "nft":
            self.transcript.command("switch", words)
        return super().command(*words, **options)


class Machine(Server):
    """Its /var/lib is a tmpfs that outlasts a power loss. The PostgreSQL versions appear where Debian installs them."""

    memory_mb = 1024

    def __init__(self, switch, number, versions=()):
        self.number, self.versions = number, versions
        super().__init__(switch, number)

    @property
    def disk(self):
        return os.path.join(self.base, "lib")

    @property
    def powered(self):
        return self.outer.poll() is None

    def boot(self):
        installed = pathlib.Path(self.base, "programs")
        if not installed.exists():
            installed.mkdir()
            for version in self.versions:
                shutil.copytree(programs(version), installed / str(version) / "bin", copy_function=os.symlink)
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE},mode=755", "pgdba-test", self.disk], check=True, timeout=20)
        super().boot()
        if self.versions:
            self.command("mount", "--bind", installed, "/usr/lib/postgresql")

    def connect(self):
        """The hardware address outlasts a reboot, as on a real server."""
        super().connect()
        self.command("ip", "link", "set", "eth0", "address", f"02:00:00:00:00:{self.number:02x}")

    def path(self, inside):
        """Where the test finds a file of this machine, also while it has no power."""
        places = {"/var/lib/": "lib", "/usr/lib/postgresql/": "programs", "/etc/": f"/proc/{self.first}/root/etc" if self.powered else "etc"}
        prefix = next(prefix for prefix in places if inside.startswith(prefix))
        return pathlib.Path(self.base, places[prefix], inside.removeprefix(prefix))

    def resize_disk(self, size):
        subprocess.run(["mount", "-o", f"remount,size={size}", self.disk], check=True, timeout=20)

    def close(self):
        if self.powered:
            self.power_off()
        if os.path.ismount(self.disk):
            subprocess.run(["umount", "--lazy", self.disk], check=True, timeout=20)
        super().close()
