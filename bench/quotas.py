"""CPU quotas for processes of a benchmark, with control groups of version 1 or 2. Needs root."""
import contextlib
import os
import pathlib
import re
import typing


def hierarchy(controller: str) -> typing.Optional[pathlib.Path]:
    """Where this controller of version 1 is mounted."""
    for _, path, kind, options, *_ in map(str.split, pathlib.Path("/proc/mounts").read_text().splitlines()):
        if kind == "cgroup" and controller in options.split(","):
            return pathlib.Path(path)
    return None


class Quota:
    """A new control group, without a limit at first. Close it after its processes have exited."""

    def __init__(self, name: str, period_ms: float) -> None:
        name = f"pgdba-bench-{os.getpid()}-{name}"
        self.period_us = round(period_ms * 1000)
        cpu, accounting = hierarchy("cpu"), hierarchy("cpuacct")
        self.version = 1 if cpu else 2
        if not cpu:
            cpu = pathlib.Path("/sys/fs/cgroup")
            if "cpu" not in (cpu / "cgroup.subtree_control").read_text().split():
                raise SystemExit(f"the cpu controller is not enabled in {cpu}/cgroup.subtree_control")
        self.cpu, self.accounting = cpu / name, (accounting or cpu) / name
        self.directories = {self.cpu, self.accounting}
        for directory in self.directories:
            directory.mkdir()

    def add(self, pid: int) -> None:
        """With its threads and its future children."""
        for directory in self.directories:
            with contextlib.suppress(ProcessLookupError):
                (directory / "cgroup.procs").write_text(str(pid))

    def limit(self, cores: typing.Optional[float]) -> None:
        quota_us = cores and round(cores * self.period_us)
        if self.version == 1:
            (self.cpu / "cpu.cfs_period_us").write_text(str(self.period_us))
            (self.cpu / "cpu.cfs_quota_us").write_text(str(quota_us or -1))
        else:
            (self.cpu / "cpu.max").write_text(f"{quota_us or 'max'} {self.period_us}")

    def used_seconds(self) -> float:
        if self.version == 1:
            return int((self.accounting / "cpuacct.usage").read_text()) / 1e9
        return int(re.findall(r"^usage_usec (\d+)", (self.cpu / "cpu.stat").read_text(), re.M)[0]) / 1e6

    def close(self) -> None:
        for directory in self.directories:
            directory.rmdir()
