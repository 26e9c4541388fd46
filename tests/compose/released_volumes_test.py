"""The volumes that commit 7046e0a has left after `docker compose down` are opened by `up -d`."""
import lzma
import shutil
import subprocess

from harness.waiting import wait_until
from stack import ETCDS, NODES, ROOT, docker, http

VOLUMES = [f"pgdba_{name}-data" for name in (*ETCDS, *NODES)]


def fill_volumes(stack):
    """Compose makes them, so that it knows them as its own; a container fills them, for only the engine knows where they are."""
    stack.compose("create")
    mounts = [word for name in VOLUMES for word in ("-v", f"{name}:/kept/{name}")]
    command = ["docker", "run", "--rm", "-i", "--user", "0", "--entrypoint", "tar", *mounts, "pgdba:latest", "-x", "--numeric-owner", "-C", "/kept"]
    with lzma.open(ROOT / "tests" / "released" / "7046e0a" / "compose-volumes.tar.xz") as archive:
        with subprocess.Popen(command, stdin=subprocess.PIPE) as unpacking:
            shutil.copyfileobj(archive, unpacking.stdin)
    assert unpacking.returncode == 0


def test_up_opens_the_released_volumes(bare):
    stack = bare(settings={"POSTGRES_PASSWORD": "Kept1superPassw0rd", "REPLICATION_PASSWORD": "Kept1replPassw0rd"})
    fill_volumes(stack)
    stack.compose("up -d")
    stack.wait_healthy()
    assert stack.sql("select count(*) from kept") == ("1001",)
    assert stack.sql("select rolcanlogin from pg_roles where rolname = 'app'") == ("t",)
    before = stack.leader()
    stack.switchover(next(name for name in NODES if name != before))
    stack.wait_healthy()
    # A health check that asks for what an old volume lacks would show only here.
    wait_until("every container is healthy", 60, lambda: {stack.health(name) for name in (*ETCDS, *NODES, "pgbouncer")} == {"healthy"}, every=0.5)
    assert docker("volume", "ls", "-q", "--filter", "label=com.docker.compose.project=pgdba").split() == sorted([*VOLUMES, "pgdba_backup", "pgdba_secrets"])
    assert http("http://127.0.0.1:8008/config")[0] == 401
