"""The table of conditions agrees with the manual and the alerts, and every code is used."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parent.parent
TABLE = ROOT / "src/model/problem_table.h"
OF_THE_CLUSTER, OF_ACTIONS = (re.findall(r'^ +\{"(\w+)", \w+, "', part, re.M) for part in TABLE.read_text().split("// The checks before an action."))
CODES = OF_THE_CLUSTER + OF_ACTIONS


def test_each_code_is_unique_and_used():
    sources = "".join(path.read_text() for path in (ROOT / "src").rglob("*.cpp"))
    assert len(CODES) == len(set(CODES)) > 100
    assert [code for code in CODES if f'"{code}"' not in sources] == []


def test_troubleshooting_has_one_entry_for_each_condition_of_a_cluster():
    section = (ROOT / "docs/troubleshooting.md").read_text().split("\n## Codes\n")[1].split("\n## ")[0]
    listed = [code for cell in re.findall(r"^\| (`.*?) \|", section, re.M) for code in re.findall(r"`(\w+)`", cell)]
    assert sorted(listed) == sorted(OF_THE_CLUSTER)


def test_the_alerts_name_only_existing_codes():
    named = [code for choice in re.findall(r'code(?:!~|=)"([^"]+)"', (ROOT / "deployments/monitoring/rules.yml").read_text()) for code in choice.split("|")]
    assert named and set(named) <= set(OF_THE_CLUSTER)
