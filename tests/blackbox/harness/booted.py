"""Servers that boot: a fresh Debian with systemd as its first process, on the bridge of harness/lan.py. Root.

Each writes into an overlay of its own above one tree, which so stays fresh. It has its own /dev, and a control group below the test's. /sys and
/proc/sys are read-only, and it lacks the capabilities for the clock, modules and the kernel's log: its boot changes nothing of this machine."""
import contextlib
import fcntl
import os
import pathlib
import subprocess
import time

from .cluster import Run
from .lan import Server
from .manual import manual
from .tree import ROOT, TOOL
from .waiting import wait_until

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
SPACES = ["--net", "--uts", "--ipc", "--mount", "--pid", "--cgroup"]
LESSER = ["setpriv", "--bounding-set=-sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read,-mac_admin,-wake_alarm"]
BOOT = """
tree=$1 base=$2 name=$3; shift 3
mkdir -p $base/upper $base/work $base/root
mount -t overlay overlay -o lowerdir=$tree,upperdir=$base/upper,workdir=$base/work $base/root
cd $base/root
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev/
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
echo $name > etc/hostname
echo "127.0.0.1 localhost $name" > etc/hosts
: > etc/resolv.conf
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
echo apart; read plugged
exec env container=pgdba-test "$@" /lib/systemd/systemd < /dev/null > /dev/null 2>&1
"""


def own_control_group():
    """The directory of this process's group; None where no group can be made in it."""
    mounts = [line.split()[1] for line in pathlib.Path("/proc/mounts").read_text().splitlines() if line.split()[2] == "cgroup2"]
    own = [line[3:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::")]
    return pathlib.Path(mounts[0] + own[0]) if mounts and own and os.access(mounts[0] + own[0], os.W_OK) else None


@contextlib.contextmanager
def packaging_lock():
    """Serializes the test processes that write a package into build/ or update a cached Debian tree."""
    with open(ROOT / "tools" / "package") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


@packaging_lock()
def tree_for(release, package):
    """A tree with systemd, kept for the next time. What the package depends on lies in apt's cache, since the servers reach no mirror."""
    trees = pathlib.Path(subprocess.check_output([TOOL, "path", release], text=True, timeout=20).strip()).parent / "booting"

    def tool(*words):
        return subprocess.check_output([TOOL, *words], text=True, timeout=1500, env={**os.environ, "PGDBA_TREES": str(trees)})

    tree = tool(release, "--packages", "systemd-sysv dbus iproute2 procps sudo kmod man-db").strip()
    # What the tree's maker put there must not do the package's work for it.
    tool("run", release, "--bind", package.parent, "--", "sh", "-ec", """rm -rf /usr/sbin/policy-rc.d /etc/postgresql-common /etc/dpkg/dpkg.cfg.d/90small
        apt-get update; apt-get install -y --no-install-recommends --download-only "$0" etcd-client""", package)
    return tree


class Booted(Server):
    def __init__(self, switch, number, tree):
        self.tree = tree
        super().__init__(switch, number)

    def boot(self):
        self.group = own_control_group() / f"pgdba-test-{os.path.basename(self.base)}"
        self.group.mkdir()
        self.outer = subprocess.Popen(["sh", "-ec", 'echo $$ > "$0/cgroup.procs"; exec "$@"', self.group, "setpriv", "--pdeathsig=KILL",
                                       "unshare", *SPACES, "--fork", "--kill-child", "sh", "-ec", BOOT, "boot", self.tree, self.base, self.name, *LESSER],
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT, start_new_session=True)
        try:
            with self.outer.stdin, self.outer.stdout:
                assert self.outer.stdout.readline() == "apart\n", "its file systems could not be mounted"
                self.first = int(pathlib.Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text())
                self.connect()
                self.outer.stdin.write("\n")
            wait_until(f"systemd of {self.name}", 60, lambda: self.command("systemctl", "is-active", "basic.target"), every=0.2)
        except BaseException:
            self.close()
            raise

    def command(self, *words, seconds=60, code=0, stdin=subprocess.DEVNULL):
        words = tuple(map(str, words))
        done = subprocess.run(["nsenter", f"--target={self.first}", *SPACES, "--", *LESSER, *words], stdin=stdin, capture_output=True, text=True,
                              timeout=seconds, env=ENVIRONMENT)
        result = Run(words, done.returncode, done.stdout, done.stderr)
        assert code is None or result.code == code, f"expected exit code {code}: {result}"
        return result

    def pgdba(self, *words, program=None, **options):
        """Always runs the packaged program."""
        return self.command("pgdba", *words, **options)

    def shut_down(self, seconds=60):
        """In good order, as before a reboot."""
        self.command("systemctl", "poweroff", code=None)
        self.outer.wait(seconds)
        self.power_off()

    def power_off(self):
        self.outer.kill()
        self.outer.wait(20)
        wait_until("its processes are gone", 30, lambda: "populated 0" in (self.group / "cgroup.events").read_text())
        for directory, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(directory)

    def close(self):
        if self.group.exists():
            self.power_off()
        super().close()


def typed(server, line):
    began = time.monotonic()
    done = server.command("sh", "-ec", line, seconds=600)
    server.took = time.monotonic() - began
    print(f"{server.name}$ {line[:40]}: {server.took:.1f} s")
    return done.out


def shown(server, unit, name):
    return server.command("systemctl", "show", "--value", "-p", name, unit).out.strip()


def install_package(server, package):
    with package.open("rb") as content:
        server.command("dd", f"of=/{package.name}", stdin=content)
    line = manual("sudo apt install ./pgdba_…_amd64.deb").replace("…", "*")
    typed(server, line + " -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io")
    assert server.command("ss", "-Hltn").out == "", "the package has started something"
