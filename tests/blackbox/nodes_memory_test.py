"""A server runs out of memory. That takes a kernel of its own, so the system that has the package is booted again as an emulated machine without network."""
import pathlib
import platform
import re
import shutil

import pytest

from package_test import run

pytestmark = [pytest.mark.long, pytest.mark.timeout(4200),
              pytest.mark.skipif(platform.machine() != "x86_64" or not shutil.which("qemu-system-x86_64"), reason="no QEMU for this machine")]

# Each line with "seen" is a fact for the test.
SCRIPT = """#!/bin/sh -ex
exec > /dev/ttyS0 2>&1
insmod /dummy.ko; ip address add 10.77.0.1/24 dev dummy0; ip link set dummy0 up
pgdba node create --cluster prod --timeout 120 > /dev/null || { journalctl -n 50 --no-pager; exit 1; }
pgdba cluster config set ttl=120 retry_timeout=30 --yes
export PAGER=cat PGPASSFILE=/etc/pgdba/prod/pgpass PGHOST=127.0.0.1 PGPORT=6432 PGUSER=postgres
pids() { for name in "$@"; do systemctl show --value -p MainPID pgdba-prod-$name; done; }
psql -c 'create table t as select 42 as answer'
echo seen before $(pids agent etcd pooler keeper)
echo seen scores $(for pid in $(pids agent etcd pooler) $(pgrep -xo postgres) $(psql -Atc 'select pg_backend_pid()'); do cat /proc/$pid/oom_score_adj; done)
psql -c "set jit = off; select cardinality(array_agg(repeat(repeat('x', 1000), 10000 + n))) from generate_series(1, 200) n" || true
echo seen killed $(dmesg | sed -n 's/.*Killed process [0-9]* (\\([a-z-]*\\)).*/\\1/p')
for attempt in $(seq 100); do psql -c 'update t set answer = answer' && break; sleep 2; done
echo seen answer $(psql -Atc 'select answer from t')
echo seen after $(pids agent etcd pooler keeper)
echo seen noticed $(journalctl -u pgdba-prod-agent | grep -c 'killed by the OOM killer')
"""


def test_a_backend_that_is_killed_for_memory_ends_no_service(booted, folder):
    folder, root = pathlib.Path(folder), pathlib.Path(f"/proc/{booted.first}/root")
    # This kernel finds an NVMe disk with ext4 without any module.
    kernel = re.search(r"Depends: (linux-image-\S+)", run("apt-cache", "depends", "linux-image-cloud-amd64"))[1]
    run("sh", "-ec", f"apt-get download {kernel}; dpkg-deb -x *.deb kernel", cwd=folder, seconds=600)
    shutil.copy(next(folder.rglob("dummy.ko*")), root / "dummy.ko")
    (root / "script").write_text(SCRIPT)
    booted.command("sh", "-ec", "chmod +x /script; apt-get clean; mount --bind / /mnt")
    run("mke2fs", "-q", "-t", "ext4", "-d", root / "mnt", folder / "disk", "4G", seconds=600)
    # Its clock goes by instructions, so that deadlines hold however slow the emulation is.
    run("qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=1", "-m", 512, "-nic", "none", "-display", "none",
        "-serial", f"file:{folder}/console", "-no-reboot", "-kernel", next(folder.rglob("vmlinuz-*")),
        "-drive", f"file={folder}/disk,format=raw,if=none,id=disk,cache=unsafe", "-device", "nvme,drive=disk,serial=1",
        "-append", "root=/dev/nvme0n1 rw rootwait console=ttyS0 loglevel=1 panic=-1 systemd.show_status=no systemd.run=/script",
        seconds=3000)
    console = (folder / "console").read_text(errors="replace")
    print(console)
    seen = {name: rest.split() for name, rest in re.findall(r"^seen (\w+)(.*)$", console, re.M)}
    assert seen["scores"] == ["-900", "-500", "-500", "-900", "0"], "agent, etcd, pooler, postmaster, backend"
    assert seen["killed"] == ["postgres"] and seen["noticed"] != ["0"]
    assert seen["after"] == seen["before"] and seen["answer"] == ["42"]
