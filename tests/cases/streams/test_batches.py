"""What a publisher hands over together: records to Kafka, and rows to the parts of a snapshot."""

import json
from collections import defaultdict

import pytest
import shapely

from regional import RoutedTopic, feature


@pytest.mark.kafka
@pytest.mark.parametrize("order", ["input", "feature"])
def test_small_and_stored_events_of_a_feature_keep_their_order_across_batches(program, order):
    world = RoutedTopic(program, {}).create()
    stored = {0, 1, 300, 511, 512, 1_500, 2_999}
    events = [
        feature(f"ship-{number % 3}", shapely.Point(number / 100, 1), text="x" * 300_000 if number in stored else "")
        for number in range(3_000)
    ]
    (program.folder / "events.geojsonl").write_text("\n".join(map(json.dumps, events)))
    [report] = program.run("publish", "events.geojsonl", f"--order={order}", "--report=json").reports
    assert (report["published"], report["stored"]) == (len(events), len(stored))

    numbers = defaultdict(list)
    for record in world.records(world.name):
        envelope = json.loads(record.value())
        if envelope["feature_id"].startswith("ship-"):
            numbers[envelope["feature_id"]].append(round(100 * envelope["bbox"][0]))
    assert numbers == {f"ship-{ship}": list(range(ship, len(events), 3)) for ship in range(3)}


@pytest.mark.kafka
def test_a_deletion_as_a_cloud_event_has_the_header_of_its_binding(program):
    world = RoutedTopic(program, {}).create()
    program.run("publish", "--delete=ship", "--envelope=cloudevents")
    [record] = [record for record in world.records(world.name) if record.key() == b"ship"]
    assert dict(record.headers() or [])["content-type"].startswith(b"application/cloudevents+json")


def test_a_snapshot_of_50_mb_has_at_most_300_parts(program):
    rows = [feature(f"f{number}", shapely.Point(number / 100, 1), text="x" * 20_000) for number in range(2_500)]
    (program.folder / "rows.geojsonl").write_text("\n".join(map(json.dumps, rows)))
    program.run("publish", "rows.geojsonl", "--delete-missing", "--local=data")
    parts = list(program.folder.glob("data/**/features-*.parquet"))
    assert 250 <= len(parts) <= 300
