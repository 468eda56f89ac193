"""Tests the shipped alerts with Prometheus' `promtool`, and the filters of the dashboard."""

import json
import re
import subprocess
from pathlib import Path

from checks import run

FOLDER = Path(__file__).resolve().parents[2] / "docs/monitoring"


def promtool_passes():
    result = subprocess.run(["promtool", "test", "rules", "alerts_test.yml"], cwd=FOLDER, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def every_alert_has_a_firing_case():
    alerts = set(re.findall(r"- alert: (\w+)", (FOLDER / "alerts.yml").read_text()))
    firing = set(re.findall(r"labels: '\{alertname=\"(\w+)\"", (FOLDER / "alerts_test.yml").read_text()))
    assert alerts and alerts == firing, alerts ^ firing


def panels_show_only_the_chosen_nodes():
    dashboard = json.loads((FOLDER / "dashboard.json").read_text())
    instance = next(variable for variable in dashboard["templating"]["list"] if variable["name"] == "instance")
    assert "allValue" not in instance, "with it, All is every target of Prometheus"
    assert 'ottla_node_info{cluster_id="$cluster"}' in instance["query"], instance
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    unfiltered = [query for query in queries if re.search(r'\b(kafka|ottla|process)_\w+\b(?!\{instance=~"\$instance")', query)]
    assert queries and not unfiltered, unfiltered


if __name__ == "__main__":
    run([(check.__name__.replace("_", " "), check)
         for check in (promtool_passes, every_alert_has_a_firing_case, panels_show_only_the_chosen_nodes)])
