"""The log lines that are added to the report of a failed test."""
import os
import time

import pytest

from harness.failure_logs import notable_lines, server_logs
from harness.nodes import create
from harness.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for namespaces")


def test_the_report_has_lines_of_the_agent_and_the_pooler(servers):
    [server] = servers(1)
    started = time.time()
    create(server)
    logs = server_logs(server)
    assert any(" agent " in line and "situation=leads" in line for line in notable_lines(logs, started))
    server.pgdba("stop", "etcd")
    wait_until("a warning of the pooler", 60, lambda: notable_lines({"pooler": logs["pooler"]}, started))
    assert notable_lines(logs, time.time() + 60) == []
