"""A Prometheus on loopback with the shipped alerts, whose waits are shorter, and the queries of the dashboard."""

import contextlib
import json
import math
import os
import re
import threading
import time
from pathlib import Path
from urllib.parse import urlencode

from places import fetch
from program import Program, wait_until

DEPLOY = Path(__file__).parents[3] / "deploy"
# Seconds between two scrapes, and between two evaluations of the rules.
INTERVAL = 2
UNITS = {"s": 1, "m": 60, "h": 3600}


def shortened(seconds):
    """A minute becomes two seconds. But a range must have several retries, whose pauses grow to ten seconds."""
    return min(max(seconds // 30, 30), 60)


def shortened_rules():
    """Shortens each range, each `for`, and the limits for the age of a stall, a process and a round."""
    rules = (DEPLOY / "prometheus/alerts.yml").read_text()
    rules = re.sub(r"(\[|for: )(\d+)([smh])\b", lambda it: f"{it[1]}{shortened(int(it[2]) * UNITS[it[3]])}s", rules)
    limits = r"(stalled_seconds > |start_time_seconds < |age_seconds > 0\) > )(\d+)"
    return re.sub(limits, lambda it: f"{it[1]}{shortened(int(it[2]))}", rules)


def alert_names():
    return set(re.findall(r"- alert: (\w+)", shortened_rules()))


def panel_queries(instance):
    """Yields the title of each panel with each of its queries."""
    for panel in json.loads((DEPLOY / "grafana/geoclaim.json").read_text())["panels"]:
        for target in panel["targets"]:
            query = target["expr"].replace("$__rate_interval", "20s").replace("$job", "geoclaim")
            yield panel["title"], query.replace("$instance", instance)


class Prometheus:
    def __init__(self, folder, url):
        self.folder, self.url = folder, url
        self.started = time.time()
        self.targets, self.lock = {}, threading.Lock()

    def scrape(self, instance, address):
        """Scrapes an address under this name from now on. None removes the target."""
        with self.lock:
            self.targets[instance] = address
            groups = [{"targets": [target], "labels": {"instance": name}} for name, target in self.targets.items() if target]
            unfinished = self.folder / "targets.new"
            unfinished.write_text(json.dumps(groups))
            unfinished.replace(self.folder / "targets.json")

    def result(self, route, **parameters):
        return json.loads(fetch(f"{self.url}/api/v1/{route}?{urlencode(parameters)}"))["data"]["result"]

    def values(self, query):
        return [float(series["value"][1]) for series in self.result("query", query=query)]

    def history(self, query, since):
        """Returns each series that has had a number since that time."""
        found = self.result("query_range", query=query, start=since, end=time.time(), step=INTERVAL / 2)
        return [series for series in found if any(math.isfinite(float(value)) for _, value in series["values"])]


@contextlib.contextmanager
def prometheus_in(folder):
    folder.mkdir()
    targets = {"files": ["targets.json"], "refresh_interval": "1s"}
    settings = {
        "global": {"scrape_interval": f"{INTERVAL}s", "evaluation_interval": f"{INTERVAL}s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "geoclaim", "file_sd_configs": [targets]}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(settings))
    (folder / "alerts.yml").write_text(shortened_rules())
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0"]

    with Program(folder, os.environ["TEST_PROMETHEUS"]).start(*options) as run:

        def address():
            assert not run.has_ended(), run.output(1)
            return "Server is ready" in run.output(1) and re.search(r'"Listening on" address=(\S+)', run.output(1))

        yield Prometheus(folder, f"http://{wait_until(address, 0.2)[1]}")
