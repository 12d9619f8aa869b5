"""The network fails at one request, for longer than each timeout of a writer. tests/long/brokers has the real outages."""

import os
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import shapely
from confluent_kafka import Producer

from counting_proxy import CountingProxy, announced
from program import PATIENCE, Program, wait_until
from regional import RoutedTopic, upsert

pytestmark = pytest.mark.kafka

REQUESTS = {"Produce": 0, "AddPartitionsToTxn": 24, "AddOffsetsToTxn": 25, "EndTxn": 26, "TxnOffsetCommit": 28}
# A transaction times out after 60 seconds, and the delivery of a dead letter after 120.
CASES = [("router", it, 80) for it in REQUESTS]
CASES += [("named router", "EndTxn", 80), ("router", "EndTxn", 170), ("dead letter", "Produce", 135)]
# Without an outage, the test fences the producer, as a request of an earlier one does that arrives late.
CASES = [("router", "EndTxn", 0), *(CASES if "GEOCLAIM_FULL_BROKERS" in os.environ else [])]


class CuttingProxy(CountingProxy):
    cut_at = None

    def passed(self, frame, is_request):
        if is_request and int.from_bytes(frame[4:6]) == self.cut_at:
            self.cut_at = None
            self.lost_request = frame
            self.is_down = True
        return frame


def outlive(folder, job, request, seconds):
    folder.mkdir()
    world = RoutedTopic(Program(folder), {"west": shapely.box(0, 0, 4, 4)}).create()
    command = world.router() if job == "named router" else world.unnamed_router()
    with CuttingProxy(world.brokers) as proxy, world.program.start(*command, proxy.option) as run:
        world.send(upsert("a", "before", shapely.Point(1, 1)))
        world.wait_for(run)
        proxy.cut_at = REQUESTS[request]
        if job == "dead letter":
            world.send_bytes("a", "no envelope")
        world.send(upsert("a", "during", shapely.Point(1, 1)))
        wait_until(lambda: proxy.is_down)
        time.sleep(seconds)
        if not seconds:
            name = re.search(rb"geoclaim\.world[\w.-]+", proxy.lost_request)[0].decode()
            Producer({"bootstrap.servers": world.brokers, "transactional.id": name}).init_transactions(PATIENCE)
        proxy.is_down = False
        world.send(upsert("a", "after", shapely.Point(1, 1)))
        world.wait_for(run)
    assert [it["event_id"] for it in world.envelopes("west")] == ["before", "during", "after"]


@pytest.fixture(scope="module")
def started():
    return {}


@pytest.mark.parametrize("case", CASES, ids=lambda it: "-".join(map(str, it)).replace(" ", "_"))
def test_a_job_outlives_an_outage_and_writes_each_event_once(case, started, tmp_path):
    # The cases mostly wait, so the first one runs them all.
    if not started:
        with ThreadPoolExecutor(len(CASES)) as threads:
            started |= {it: threads.submit(outlive, tmp_path / str(number), *it) for number, it in enumerate(CASES)}
    started[case].result()


class ForgetfulProxy(CountingProxy):
    """Answers as a broker does that has stood still: its metadata have the topic, but no broker."""

    is_forgetful = False
    forgotten = 0

    def passed(self, frame, is_request):
        # The count, the id, the address with its length, and neither a rack nor a tagged field.
        brokers = b"\x02....\x0a" + re.escape(announced(self.broker_port)) + b"\x00\x00"
        if is_request or not self.is_forgetful or not re.fullmatch(brokers, frame[13:34], re.DOTALL):
            return frame
        self.forgotten += 1
        rest = frame[4:13] + b"\x01" + frame[34:]
        return len(rest).to_bytes(4) + rest


def test_a_router_goes_on_after_metadata_without_a_broker(program):
    world = RoutedTopic(program, {"west": shapely.box(0, 0, 4, 4)}).create()
    with ForgetfulProxy(world.brokers) as proxy, program.start(*world.unnamed_router(), proxy.option) as router:
        world.send(upsert("a", "before", shapely.Point(1, 1)))
        world.wait_for(router)
        proxy.is_forgetful = True
        # The member asks every few seconds.
        time.sleep(6)
        wait_until(lambda: proxy.forgotten)
        proxy.is_forgetful = False
        world.send(upsert("a", "after", shapely.Point(1, 1)))
        world.wait_for(router)
    assert world.latest("west") == {"a": "after"}
