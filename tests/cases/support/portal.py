"""An ArcGIS service with one layer, and a file with validators, on the web server of `web.py`.

The service follows "Query (Feature Service/Layer)" and "Geometry objects" of the ArcGIS REST API. Where these promise no
order, it shuffles.
"""

import contextlib
import hashlib
import json
import random
import sqlite3
import uuid
from urllib.parse import parse_qsl

import shapely

from web import Answer, WebServer

SERVICE = "/arcgis/rest/services/Trees/FeatureServer"
SPECIES = {"type": "codedValue", "name": "Species", "codedValues": [{"name": "Oak", "code": 1}, {"name": "Lime", "code": 2}]}


def field(name, kind, **more):
    return {"name": name, "type": f"esriFieldType{kind}", "alias": name, "domain": None} | more


def tree(number):
    """Returns the attributes, and the geometry in Web Mercator."""
    attributes = {
        "OBJECTID": number,
        "GlobalID": f"{{{str(uuid.uuid5(uuid.NAMESPACE_OID, str(number))).upper()}}}",
        "name": f"Tree {number}",
        "species": 1 + number % 2,
    }
    return {"attributes": attributes, "geometry": {"x": 950_000.25 + number, "y": 6_000_000.5}}


def answer(document, **more):
    return Answer(200, json.dumps(document).encode(), {"Content-Type": "application/json"}, **more)


def failure(code, message="Unable to complete operation."):
    """ArcGIS sends its errors with the status 200."""
    return answer({"error": {"code": code, "message": message, "details": []}})


def parameters(request):
    return dict(parse_qsl(request.query) + parse_qsl(request.body.decode()))


class Portal(WebServer):
    """`on_page` gets the ids of each request for rows, and the answer as a document. It can change that, or answer instead."""

    def __init__(self, count=25):
        super().__init__(None)
        self.layer_url = f"{self.origin}{SERVICE}/0"
        self.features = [tree(number) for number in range(1, count + 1)]
        self.system = {"wkid": 102100, "latestWkid": 3857}
        self.layer = {
            "id": 0,
            "name": "Trees",
            "type": "Feature Layer",
            "geometryType": "esriGeometryPoint",
            "description": "Trees of the town",
            "copyrightText": "Parks & Gardens",
            "objectIdField": "OBJECTID",
            "globalIdField": "GlobalID",
            "maxRecordCount": 10,
            "fields": [
                field("OBJECTID", "OID"),
                field("GlobalID", "GlobalID", length=38),
                field("name", "String", length=40, alias="Name of the tree"),
                field("species", "SmallInteger", domain=SPECIES),
            ],
        }
        # Limits that the layer does not announce.
        self.most_rows = self.most_ids = self.most_counted = None
        self.on_page = lambda ids, page: None
        self.random = random.Random(1)

    def serve(self, request):
        asked, path = parameters(request), request.path.removeprefix(SERVICE)
        if asked.get("f") != "json":
            return Answer(200, b"<html><title>ArcGIS REST Services Directory</title></html>")
        if path == "":
            return answer({"layers": [{"id": 0, "name": "Trees"}], "tables": [{"id": 4, "name": "Inspections"}]})
        if path == "/0":
            return answer(self.layer | {"extent": {"spatialReference": self.system}})
        return self.query(asked) if path == "/0/query" else failure(404, "Layer not found")

    def matching(self, condition):
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("CREATE TABLE layer (OBJECTID, species)")
            rows = [(it["attributes"]["OBJECTID"], it["attributes"].get("species")) for it in self.features]
            database.executemany("INSERT INTO layer VALUES (?, ?)", rows)
            return {number for (number,) in database.execute(f"SELECT OBJECTID FROM layer WHERE {condition}")}

    def query(self, asked):
        if "objectIds" not in asked and "where" not in asked:
            return failure(400, "No where clause specified.")
        ids = set(map(int, asked["objectIds"].split(","))) if "objectIds" in asked else self.matching(asked["where"])
        found = [it for it in self.features if it["attributes"]["OBJECTID"] in ids]
        self.random.shuffle(found)
        if asked.get("returnCountOnly") == "true":
            return answer({"count": len(found[: self.most_counted])})
        if asked.get("returnIdsOnly") == "true":
            listed = [it["attributes"]["OBJECTID"] for it in found[: self.most_ids]]
            return answer({"objectIdFieldName": "OBJECTID", "objectIds": listed or None})
        sent = found[: self.most_rows or self.layer["maxRecordCount"]]
        page = {"objectIdFieldName": "OBJECTID", "spatialReference": self.system, "features": sent}
        page |= {f"has{it}": True for it in "ZM" if asked.get(f"return{it}") == "true"}
        page |= {"exceededTransferLimit": True} if len(sent) < len(found) else {}
        return self.on_page(ids, page) or answer(page)

    def assert_in(self, table):
        """Checks that a copy has just the trees of the service."""
        wanted = {
            it["attributes"]["GlobalID"]: (
                it["attributes"]["name"],
                it["attributes"]["species"],
                shapely.Point(*it["geometry"].values()),
            )
            for it in self.features
        }
        assert wanted
        assert {key: (row["name"], row["species"], row["geom"]) for key, row in table.by("GlobalID").items()} == wanted


class FileServer(WebServer):
    """Serves `body` at each address, and answers conditional requests."""

    def __init__(self, body=b""):
        super().__init__(None)
        self.body, self.has_etag, self.headers = body, True, {}

    def serve(self, request):
        headers = self.headers | ({"ETag": f'"{hashlib.sha256(self.body).hexdigest()[:16]}"'} if self.has_etag else {})
        is_known = request.headers.get("If-None-Match", "") == headers.get("ETag")
        # As many servers do, it does not look whether the file has become older.
        is_known |= "If-Modified-Since" in request.headers
        return Answer(304, headers=headers) if is_known else Answer(200, self.body, headers)
