"""A service behind `--sink http://…` that keeps parcels in a PostGIS table of its own, and the source of these."""

import contextlib
import json
import threading

import shapely

import psql
from copies import PostGis
from regional import feature
from web_service import web_service

AREA = "--aoi=0,0,4,4"
QUERY = "--sql=SELECT id, risk, geom FROM parcels"


def parcel(number, risk=1, x=1):
    corner = x + number / 10_000
    return feature(number, shapely.box(corner, 1, corner + 0.001, 1.001), risk=risk, owner="not kept")


def differences(report):
    """Returns the ids of a report by their kind of difference. It must name all of them."""
    found = {}
    for name, kind in report["examples"].items():
        found.setdefault(kind, set()).add(name)
    assert sum(report[kind] for kind in ("missing", "extra", "different")) == len(report["examples"]), report
    return found


class OwnTable(PostGis):
    """The table has numbers as ids, one of the properties, and multi-polygons in Web Mercator.

    The service ignores the event ids that it knows, and refuses the features in `refused`.
    """

    def __init__(self):
        super().__init__(has_extension=True)
        self.execute("CREATE TABLE parcels (id bigint PRIMARY KEY, risk real, geom geometry(MultiPolygon, 3857))")
        self.session = psql.connect(self.url)
        self.lock = threading.Lock()
        self.events = set()
        self.refused = set()

    def apply(self, request):
        if request.id in self.refused:
            return 422

        statement = f"DELETE FROM parcels WHERE id = {request.id}"
        if request.body:
            body = json.loads(request.body)
            geometry = f"ST_Multi(ST_Transform(ST_GeomFromGeoJSON('{json.dumps(body['geometry'])}'), 3857))"
            statement += f" \\; INSERT INTO parcels VALUES ({request.id}, {body['properties']['risk']}, {geometry})"
        with self.lock:
            if (request.id, request.event.get_id()) not in self.events:
                print(f"{statement};\n\\echo done", file=self.session.stdin, flush=True)
                assert self.session.stdout.readline() == "done\n"
                self.events.add((request.id, request.event.get_id()))
        return 204

    def risks(self):
        return dict(self.query("SELECT id, risk FROM parcels"))


@contextlib.contextmanager
def own_table():
    """Gives the table, with its `service`."""
    table = OwnTable()
    with table.session, web_service() as table.service:
        table.service.answer = table.apply
        yield table
