"""Alerts fire when they should, and name a remedy. Prometheus can run the dashboard's queries."""

import re
import shutil
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from bot.monitoring.alerts import Alert
from tests.system.deploy.monitoring import DASHBOARD, PROMETHEUS, promtool

pytestmark = pytest.mark.slow


ROOT: Final = Path(__file__).parents[3]
RULES: Final = yaml.safe_load((PROMETHEUS / "alerts.yml").read_text())
ALERTS: Final[dict[str, dict[str, Any]]] = {
    rule["alert"]: rule for rule in RULES["groups"][0]["rules"]
}


def test_prometheus_can_read_the_example_and_its_rules() -> None:
    done = promtool("check", "config", "prometheus.yml")
    assert done.returncode == 0, done.stdout + done.stderr


def test_alerts_fire_only_under_their_conditions() -> None:
    done = promtool("test", "rules", "alerts_test.yml")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", ALERTS)
def test_every_alert_condition_is_tested(name: str, tmp_path: Path) -> None:
    """Removing an alert, or any one of its lines, must fail the scenarios."""
    shutil.copy(PROMETHEUS / "alerts_test.yml", tmp_path)
    expression = ALERTS[name]["expr"]
    conditions = [line for line in expression.splitlines() if re.match(r" +(and|or|unless) ", line)]
    for condition in [*conditions, None]:
        rules = [
            rule
            if rule["alert"] != name
            else rule
            | {"expr": expression.replace(condition, "") if condition else "vector(0) > 1"}
            for rule in ALERTS.values()
        ]
        (tmp_path / "alerts.yml").write_text(
            yaml.safe_dump({"groups": [{"name": "codemojex", "rules": rules}]})
        )
        assert promtool("test", "rules", "alerts_test.yml", folder=tmp_path).returncode != 0, (
            condition
        )


def test_every_alert_has_a_runbook_section() -> None:
    headings = re.findall(
        r"^### (Codemojex\w+)$", (ROOT / "docs/runbook.md").read_text(), re.MULTILINE
    )
    assert headings == list(ALERTS)
    for name, rule in ALERTS.items():
        assert rule["annotations"]["runbook"] == f"docs/runbook.md#{name.lower()}"


def test_chat_alerts_match_prometheus_alerts_and_delays() -> None:
    of_chat = {(alert.rule, f"{alert.delay_ms // 60_000}m") for alert in Alert}
    assert of_chat == {(name, rule.get("for", "0m")) for name, rule in ALERTS.items()}


def test_dashboard_queries_are_valid(tmp_path: Path) -> None:
    asked = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
    filled = [
        expression.replace("$__rate_interval", "1m").replace("$job", "codemojex")
        for expression in asked
    ]
    rules = [
        {"record": "panel", "expr": expression, "labels": {"n": str(n)}}
        for n, expression in enumerate(filled)
    ]
    (tmp_path / "panels.yml").write_text(
        yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]})
    )
    done = promtool("check", "rules", "panels.yml", folder=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("alert", "metric"),
    [
        ("CodemojexLongWait", "codemojex_longest_wait_seconds"),
        ("CodemojexMessagesLate", "codemojex_oldest_message_seconds"),
        ("CodemojexPollingBehind", "codemojex_polling_behind_seconds"),
        ("CodemojexRoomBehind", "codemojex_oldest_job_seconds"),
    ],
)
def test_panels_turn_red_at_the_thresholds_of_their_alerts(alert: str, metric: str) -> None:
    (limit,) = re.findall(rf"{metric}\) > (\d+)", ALERTS[alert]["expr"])
    (panel,) = [each for each in DASHBOARD["panels"] if metric in each["targets"][0]["expr"]]
    steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"]
    assert steps[-1] == {"color": "red", "value": int(limit)}
