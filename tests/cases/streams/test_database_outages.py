"""A running consumer outlives the maintenance of its database."""

import os

import pytest

import psql
from copies import PostGis
from program import wait_until


@pytest.mark.postgis
def test_a_consumer_waits_while_its_database_accepts_no_connections(program):
    database = PostGis(has_extension=True)
    name = database.url.rsplit("/", 1)[1]
    server = os.environ["TEST_POSTGRES"]

    def publish(feature_id):
        (program.folder / "points.csv").write_text(f"id,lon,lat\n{feature_id},1,1\n")
        program.run("publish", "points.csv", "--local=feed")

    def copied():
        assert not consumer.has_ended(), consumer.output(1)
        return {feature_id for (feature_id,) in database.query("SELECT feature_id FROM features")}

    consume = ["consume", "--local=feed", "--aoi=0,0,4,4", f"--sink={database}"]
    publish("first")
    program.run(*consume, "--until-end")
    with program.start(*consume) as consumer:
        publish("before")
        wait_until(lambda: "before" in copied())

        psql.execute(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        psql.execute(server, f"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{name}'")
        publish("during")
        wait_until(lambda: "not currently accepting connections" in consumer.output(1))

        psql.execute(server, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
        wait_until(lambda: copied() == {"first", "before", "during"})
