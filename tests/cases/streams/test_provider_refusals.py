"""A rule of a rented bucket or broker, or of a container, gets an error with its remedy, and the remedy works."""

import os
import re
import time

import pytest
import shapely
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from counting_proxy import CountingProxy
from listener import Stream, padded
from program import PATIENCE, wait_until
from regional import SCALED, RoutedTopic, upsert
from store_proxy import Forwarder, StoreProxy

pytestmark = pytest.mark.kafka

CREATE_TOPICS, DELETE_RECORDS = 19, 21
DENY = "User: writer is not authorized to perform: s3:PutObject with an explicit deny in a resource-based policy"
LOCK = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"


def store_with_rule(program, refusal_of):
    """Returns a proxy to the S3 server. The function returns the status, the code and the message for a request, or None."""

    class Guard(Forwarder):
        def guard(self):
            if not (refusal := refusal_of(self)):
                return self.forward()
            status, code, message = refusal
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            page = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
            self.send_response_only(status)
            self.send_header("Content-Length", len(page))
            self.end_headers()
            return self.command == "HEAD" or self.wfile.write(page)

        do_GET = do_HEAD = do_PUT = guard  # noqa: N815

    proxy = StoreProxy(program)
    proxy.RequestHandlerClass = Guard
    return proxy


@pytest.mark.parametrize(
    ("header", "refusal", "variable"),
    [
        ("x-amz-server-side-encryption", (403, "AccessDenied", DENY), "AWS_SERVER_SIDE_ENCRYPTION=aws:kms"),
        ("x-amz-checksum-sha256", (400, "InvalidRequest", LOCK), "AWS_CHECKSUM_ALGORITHM=sha256"),
    ],
    ids=["encryption", "object-lock"],
)
def test_a_bucket_that_demands_a_header_names_the_variable_that_sends_it(program, header, refusal, variable):
    world = Stream(program, has_bucket=True)
    accepted = []

    def refusal_of(request):
        if request.command == "PUT" and header not in request.headers:
            return refusal
        accepted.append(request.command)
        return None

    world.publish([padded("a", 300_000)])
    with store_with_rule(program, refusal_of) as proxy:
        refused = proxy.program.run("publish", "input.geojsonl", code=2).says(variable)
        assert "grant" not in refused.said and "PUT" not in accepted

        # The S3 server of the tests has no KMS, so only the request counts.
        proxy.program.env |= dict([variable.split("=")])
        proxy.program.run("publish", "input.geojsonl", code=(0, 1))
        assert "PUT" in accepted


@pytest.mark.parametrize("folder", ["/geom/", "/releases/", "state"])
def test_a_store_that_fails_at_the_start_gets_an_error_with_a_hint(program, folder):
    Stream(program, has_bucket=True)

    with store_with_rule(program, lambda request: folder in request.path and (500, "InternalError", "Try again")) as proxy:
        failed = proxy.program.run("consume", "--aoi=0,0,4,4", "--sink=copy.gpkg", "--until-end", code=1)

    failed.says("error: cannot ", "the status 500", "hint: try again")


class LackingBroker(CountingProxy):
    """Offers one kind of request under a number that no client knows."""

    def __init__(self, broker, kind):
        super().__init__(broker)
        # An offer has the kind, its lowest and highest version, and no tags. The next kind follows.
        self.offer = re.compile(re.escape(kind.to_bytes(2)) + b"(\0.\0.\0" + re.escape((kind + 1).to_bytes(2)) + b")", re.DOTALL)

    def passed(self, frame, is_request):
        # The offers are the answer to the first request of a connection.
        is_first_answer = not is_request and int.from_bytes(frame[4:8]) == 1
        return self.offer.sub(b"\x7f\0\\1", frame) if is_first_answer else frame


def test_a_broker_without_delete_records_fails_the_sweep_with_its_remedy(program):
    world = RoutedTopic(program, {}).create()
    for number in range(4):
        world.send(upsert("ship", f"move-{number}", shapely.Point(number, 1)))
        program.run("snapshot")
    then = time.time() - 90 * 86_400
    for path in world.store.glob("state/**/*"):
        os.utime(path, (then, then))

    with LackingBroker(world.brokers, DELETE_RECORDS) as broker:
        sweep = ["sweep", "--delete", "--keep-events=0s", *SCALED, broker.option]
        program.run(*sweep, code=1).says("DeleteRecords", "finite retention.ms")

        retention = ConfigEntry("retention.ms", str(30 * 86_400_000), incremental_operation=AlterConfigOpType.SET)
        topic = ConfigResource("topic", world.name, incremental_configs=[retention])
        world.admin().incremental_alter_configs([topic])[topic].result(PATIENCE)
        wait_until(lambda: world.admin().describe_configs([topic])[topic].result(PATIENCE)["retention.ms"].value != "-1")
        program.run(*sweep)


def test_a_broker_without_create_topics_names_the_settings_of_the_topic(program):
    world = RoutedTopic(program, {})
    (program.folder / "points.csv").write_text("id,lon,lat\na,1,1\n")

    with LackingBroker(world.brokers, CREATE_TOPICS) as broker:
        refused = program.run("publish", "points.csv", "--create-topic", broker.option, code=2)

    refused.says("CreateTopics", "hint: create the topic", "retention.ms=-1")


def test_a_consumer_without_an_end_warns_at_its_start_of_a_spool_that_it_cannot_write(program):
    RoutedTopic(program, {}).create()
    program.env["TMPDIR"] = str(program.folder / "absent")

    with program.start("consume", "--aoi=0,0,4,4", "--sink=copy.gpkg") as consumer:
        wait_until(lambda: consumer.has_ended() or "--spool" in consumer.output(1))
        assert "cannot keep large bodies" in consumer.output(1)
        assert not consumer.has_ended()
