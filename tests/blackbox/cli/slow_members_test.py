"""`kill replica` selected the primary, and `down` stopped it together with the replicas, when the agents needed more than 0.4 s to respond."""
import contextlib
import json
import pathlib
import re
import time

from harness.proxy import ByteLink, Proxy


@contextlib.contextmanager
def delayed_responses(cluster, seconds):
    """Makes the command line reach the agents through proxies. The traffic between the members is unaffected."""
    class DelayedLink(ByteLink):
        def transfer(self):
            time.sleep(seconds)
            super().transfer()

    file = pathlib.Path(cluster.data_dir, "cluster.json")
    original = file.read_text()
    description = json.loads(original)
    with contextlib.ExitStack() as cleanup:
        for node in description["nodes"]:
            proxy = Proxy(node["rest_port"], DelayedLink)
            cleanup.callback(proxy.stop)
            node["rest_port"] = proxy.port
        cleanup.callback(file.write_text, original)
        file.write_text(json.dumps(description))
        yield


def test_roles_are_resolved_when_members_respond_late(cluster):
    leader = cluster.wait_healthy().name
    replicas = [replica.name for replica in cluster.replicas()]
    with delayed_responses(cluster, 0.6):
        assert cluster.run("kill", "replica", "--name", cluster.name, "--dry-run").out.split()[-1] in replicas
        assert cluster.run("kill", "primary", "--name", cluster.name, "--dry-run").out.split()[-1] == leader


def test_roles_are_not_guessed_when_no_member_responds(cluster):
    with delayed_responses(cluster, 10):
        for verb, role in (("kill", "replica"), ("stop", "replica"), ("freeze", "replica"), ("kill", "primary")):
            assert "no member has responded" in cluster.run(verb, role, "--name", cluster.name, "--dry-run", code=1).err
        assert cluster.run("status", "--check", "--name", cluster.name, code=3).out.startswith("PGDBA UNKNOWN")
        assert "could not determine the leader" in cluster.run("psql", "--name", cluster.name, "--", "-c", "select").err


def test_commands_see_their_effect_when_members_respond_late(cluster):
    leader = cluster.wait_healthy()
    replica = cluster.replicas()[0]
    with delayed_responses(cluster, 0.6):
        for command in (["pause"], ["resume"], ["restart", replica.name], ["switchover", "--candidate", replica.name]):
            cluster.run("cluster", *command, "--name", cluster.name, "--yes", seconds=120)
        cluster.run("freeze", leader.name, "--name", cluster.name)
        assert f"{leader.name} has rejoined" in cluster.run("thaw", "--name", cluster.name, seconds=120).err
    assert cluster.primary() is replica


def test_down_stops_a_slow_leader_after_the_replicas(fresh):
    leader = fresh.wait_healthy().name
    replicas = sorted(replica.name for replica in fresh.replicas())
    with delayed_responses(fresh, 0.6):
        progress = fresh.run("down", "--name", fresh.name).err
    assert re.findall(r"stopped (pg-.*)", progress) == [", ".join(replicas), leader]
