"""WAL archiving: turned on, and whether all is there that a recovery would ask for."""
import os
import re

from .waiting import wait_until

SEGMENT = 16 << 20


def turn_on(cluster, archive_command, *more):
    """`more`: other settings, as `config set` takes them."""
    cluster.run("cluster", "config", "set", "postgresql.parameters.archive_mode=on", f"postgresql.parameters.archive_command={archive_command}", *more,
                "--name", cluster.name, "--yes")
    pending = "select pending_restart from pg_settings where name = 'archive_mode'"
    wait_until("archive_mode waits for a restart", 20, lambda: all(node.sql(pending)[0] == "t" for node in cluster.nodes.values()))
    wait_until("and status knows", 20, lambda: all(each["pending_restart"] for each in cluster.status(code=None)["members"]))
    cluster.run("cluster", "restart", "--pending", "--name", cluster.name, "--yes", seconds=90)
    cluster.wait_healthy()


def wal_since(cluster, first):
    return segments_since(cluster.primary().sql, first)


def segments_since(sql, first):
    """The segments that a recovery from `first` on would ask for along the primary's history. `sql` queries the primary."""
    now = sql("select pg_switch_wal() - '0/0'")[0]
    newest = int(sql("select pg_walfile_name(pg_current_wal_lsn())")[0][:8], 16)
    begins = {1: 0}
    if newest > 1:
        history = sql(f"select pg_read_file('pg_wal/{newest:08X}.history')")[0]
        for line in re.findall(r"^(\d+)\s+([0-9A-F]+)/([0-9A-F]+)", history, re.M):
            begins[int(line[0]) + 1] = (int(line[1], 16) << 32 | int(line[2], 16)) // SEGMENT
    wanted = set()
    for number in range(int(first[8:16], 16) * 256 + int(first[16:], 16), int(now) // SEGMENT):
        on = max(each for each, begin in begins.items() if begin <= number)
        wanted.add(f"{on:08X}{number // 256:08X}{number % 256:08X}")
    return wanted


def nothing_is_missing(cluster, archive, first, seconds=30):
    wanted = wal_since(cluster, first)
    try:
        wait_until("everything is archived", seconds, lambda: wanted <= set(os.listdir(archive)))
    except AssertionError as late:
        raise AssertionError(f"missing: {sorted(wanted - set(os.listdir(archive)))}") from late
