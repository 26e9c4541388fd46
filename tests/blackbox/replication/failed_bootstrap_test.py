"""A new cluster whose initdb or post_bootstrap fails. The script ran three times a second without end; as with Patroni the
bootstrap is given up, its data kept aside, and nothing of it stays in etcd."""
import os
import stat
import subprocess

import pytest

from harness.cluster import PROGRAM
from harness.lone import Lone
from harness.waiting import wait_until


@pytest.fixture
def lone(program, folder):
    one = Lone(folder)
    yield one
    one.close()


def test_a_post_bootstrap_that_fails_is_given_up_and_the_next_one_makes_the_cluster(lone):
    calls = os.path.join(lone.directory, "calls")
    script = lone.script(f'#!/bin/sh\necho called >> {calls}\npsql "$1" -c "create role app1 login" && echo no luck && exit 3\n')
    lone.configure(post_bootstrap=script)
    lone.run_to_end()
    assert open(calls).read() == "called\n"
    log = lone.agent.tail(200)
    assert "post_bootstrap exited with code 3" in log and "no luck" in log, log
    assert lone.keys() <= {"members/one", "pgdba/term", "pgdba/beat", "pgdba/released", "pgdba/format"}, lone.keys()
    assert os.path.exists(os.path.join(lone.data + ".failed", "PG_VERSION"))
    assert not os.path.exists(os.path.join(lone.data, "PG_VERSION"))

    # Once the cause is removed, the bootstrap starts again. `post_init` is the older name.
    lone.configure(post_init=lone.script('#!/bin/sh\npsql "$1" -c "create role app1 login"\n'))
    lone.agent.start()
    wait_until("the cluster is made", 30, lambda: "initialize" in lone.keys() and "the leader with the lock" in lone.agent.tail(200))
    wait_until("its roles are there", 20, lambda: not os.path.exists(os.path.join(lone.data + ".pgdba", "post_bootstrap")))


@pytest.mark.parametrize("bootstrap, said", [
    ({"initdb": [{"encoding": "NONSENSE"}]}, "initdb exited with code 1"),
    ({"post_bootstrap": "SCRIPT"}, "post_bootstrap exited with code 126"),
], ids=["initdb", "not executable"])
def test_what_else_cannot_work(lone, bootstrap, said):
    script = lone.script("#!/bin/sh\n", mode=stat.S_IRUSR | stat.S_IRGRP | stat.S_IROTH)
    lone.configure(**{name: script if value == "SCRIPT" else value for name, value in bootstrap.items()})
    lone.run_to_end()
    assert said in lone.agent.tail(200), lone.agent.tail(200)
    assert lone.keys() <= {"members/one", "pgdba/term", "pgdba/beat", "pgdba/released", "pgdba/format"}, lone.keys()


def test_config_show_reports_that_the_cluster_has_no_configuration_yet(lone):
    lone.configure(delay=600)
    lone.agent.start()
    command = [PROGRAM, "cluster", "config", "show", "--patroni-url", f"http://127.0.0.1:{lone.rest}"]
    wait_until("the agent has read etcd", 30, lambda: "members/one" in lone.keys())
    done = subprocess.run(command, capture_output=True, text=True, timeout=30)
    assert done.returncode == 1 and "there is no configuration in etcd" in done.stderr, done


def test_an_agent_ends_beside_a_script_that_hangs(lone):
    lone.configure(post_bootstrap=lone.script("#!/bin/sh\necho hanging >&2\nexec sleep 600\n"))
    lone.agent.start()
    wait_until("the script runs", 30, lambda: "create_users" in lone.agent.tail(200))
    lone.agent.child.terminate()
    wait_until("the agent ends", 30, lambda: not lone.agent.running())
    assert os.path.exists(os.path.join(lone.data + ".pgdba", "post_bootstrap")), "the unfinished step is not recorded"

    # The next one begins with it again: without the roles behind it nobody could ever join.
    lone.configure(post_bootstrap=lone.script("#!/bin/sh\n"))
    lone.agent.start()
    wait_until("the roles are there", 30, lambda: not os.path.exists(os.path.join(lone.data + ".pgdba", "post_bootstrap")))
