"""The conditions of a cluster as the web page, the metric and `pgdba status` report them."""
import json
import re
import ssl
import typing
import urllib.request

from .waiting import wait_until

# Only a command on the host can observe these.
OF_THE_HOST = {"supervisor_down", "no_election", "address_changed", "etcd_not_checked", "etcd_tls_incomplete", "etcd_voters_missing"}
Report = dict[str, typing.Any]


def _open(url: str) -> typing.Any:
    context = ssl.create_default_context()  # the cluster has its own authority
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)).open(url, timeout=15)


def page_data(origin: str) -> Report:
    with _open(f"{origin}/ui/events") as events:
        return typing.cast(Report, json.loads(next(line for line in events if line.startswith(b"data: "))[6:]))


def metric_codes(origin: str, severities: str = "problem|critical") -> set[str]:
    with _open(f"{origin}/metrics") as response:
        return set(re.findall(rf'^pgdba_condition{{.*code="(\w+)",severity="(?:{severities})"}} [1-9]', response.read().decode(), re.M))


def problem_codes(report: Report) -> set[str]:
    return {condition["code"] for condition in report["conditions"] if condition["severity"] in ("problem", "critical")}


def await_agreement(origin: str, read_status: typing.Callable[[], Report], seconds: float = 60) -> Report:
    """Waits until the member's page and metric have the health, the leader and the problems of `status`, and returns that status."""
    def agree() -> Report:
        page, metric, status = page_data(origin), metric_codes(origin), read_status()
        expected = problem_codes(status) - OF_THE_HOST
        assert problem_codes(page) == metric == expected, f"page: {page['problems']}, metric: {metric}, status: {status['problems']}"
        assert (page["health"], page["leader"]) == (status["health"], status["leader"]), (page, status)
        assert [member["name"] for member in page["members"]] == [member["name"] for member in status["members"]]
        return status
    return typing.cast(Report, wait_until(f"{origin} agrees with status", seconds, agree, every=0.5))
