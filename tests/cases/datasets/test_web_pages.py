"""One page of an API is never taken for the table. The signs are in the address or in the headers."""

import gzip
import json
from pathlib import Path
from urllib.parse import parse_qsl

import pyarrow as pa
import pyarrow.parquet
import pytest

from portal import FileServer
from web import Answer

STORE = "--store=store", "--dataset=trees"
NEXT = {"Link": '</trees>; rel="self", </trees?cursor=b>; rel="next"'}
SODA = {"X-SODA2-Fields": '["id","note","lon","lat"]'}


def as_csv(ids):
    return "".join(["id,note,lon,lat\n", *(f'{at},"two\nlines",8,47\n' for at in ids)]).encode()


def as_geojson(ids):
    point = {"type": "Point", "coordinates": [8, 47]}
    features = [{"type": "Feature", "id": at, "properties": {}, "geometry": point} for at in ids]
    return json.dumps({"type": "FeatureCollection", "features": features}).encode()


@pytest.fixture
def server():
    with FileServer() as server:
        yield server


@pytest.mark.parametrize(
    ("path", "headers", "body", "words"),
    [
        ("/trees", NEXT, as_csv(range(10)), "Link names a next page"),
        ("/trees", NEXT, as_geojson(range(10)), "Link names a next page"),
        ("/trees", {"Link": "</first>; rel=prev"}, as_csv(range(10)), "other rows come before it"),
        ("/trees", {"X-Total-Count": "14"}, gzip.compress(as_csv(range(10))), "10 of its 14 rows"),
        ("/trees", {"Content-Range": "items 0-9/14"}, as_geojson(range(10)), "10 of its 14 rows"),
        ("/trees", {"Content-Range": "0-999/*"}, as_csv(range(1000)), "1000 rows, which is its limit"),
        ("/trees", {"X-Next-Page": "2"}, as_csv(range(10)), "the header X-Next-Page"),
        ("/datastore/dump/a?limit=10", {}, as_csv(range(10)), "10 rows, which is its limit"),
        ("/datastore/dump/a?offset=10", {}, as_csv(range(4)), "other rows come before it"),
        ("/trees?page=1", {}, as_csv(range(5)), "the number of a page"),
        ("/trees?page=2", {}, as_csv(range(5)), "other rows come before it"),
        ("/trees?$query=select%20*%20limit%205", {}, as_csv(range(5)), "5 rows, which is its limit"),
        ("/trees", {"Link": "</trees?page=3>;rel=last"}, as_csv(range(5)), "a later page as the last one"),
        ("/items?startIndex=10", {}, as_csv(range(4)), "other rows come before it"),
        ("/resource/abcd-1234.csv", {}, as_csv(range(1000)), "/api/views/abcd-1234/rows.csv?accessType=DOWNLOAD"),
        ("/resource/abcd-1234.geojson?$limit=20", SODA, as_geojson(range(20)), "/abcd-1234/rows.geojson"),
        ("/resource/trees.csv", SODA, as_csv(range(1000)), "give a $limit above the number of rows"),
        ("/api/records/1.0/search/?dataset=trees", {}, as_geojson(range(10)), "/datasets/trees/exports/geojson"),
    ],
    ids=lambda value: value[-24:] if isinstance(value, str) else "",
)
def test_a_page_is_refused(program, server, path, headers, body, words):
    server.body, server.headers = body, headers
    program.run("push", server.origin + path, *STORE, code=1).says("is one page", words, "--accept-page")
    assert not list(Path().glob("store/releases/*/latest.json"))


@pytest.mark.parametrize(
    ("path", "headers", "rows"),
    [
        ("/resource/abcd-1234.csv", SODA, 999),
        ("/resource/abcd-1234.csv?$limit=5000", SODA, 1000),
        ("/api/views/abcd-1234/rows.csv?accessType=DOWNLOAD", SODA, 1000),
        ("/index.php?page=7", {"X-Total-Count": "10", "X-Next-Page": "", "Link": "</next>; rel=license"}, 10),
        ("/trees", {"Link": "</trees?page=1>; rel=last"}, 10),
        ("/trees", {"Link": '</2020/trees>; rel="prev memento", </2024/trees>; rel="last memento"'}, 10),
        ("/trees?$query=select%20*%20limit%2050", {}, 10),
    ],
    ids=["short", "limit", "export", "total", "only page", "archive", "query"],
)
def test_a_whole_answer_of_an_api_is_released(program, server, path, headers, rows):
    server.body, server.headers = as_csv(range(rows)), headers
    assert program.push(server.origin + path, *STORE)["features"] == rows


def test_the_rows_of_parquet_are_counted(program, server):
    pyarrow.parquet.write_table(pa.table({"id": list(range(10))}), "trees.parquet")
    server.body = Path("trees.parquet").read_bytes()
    address = f"{server.origin}/exports/parquet"
    program.run("push", f"{address}?limit=10", *STORE, code=1).says("10 rows, which is its limit")
    server.headers = {"X-Total-Count": "10"}
    assert program.push(address, *STORE)["features"] == 10


def test_all_pages_together_are_the_table(program, server):
    def page(request):
        start = int(dict(parse_qsl(request.query)).get("from", 0))
        link = {"Link": f"<?from={start + 10}>; rel=next"} if start < 20 else {}
        return Answer(200, as_csv(range(start, min(start + 10, 24))), link | {"X-Total-Count": "24"})

    server.intercept = page
    first, second, last = (f"{server.origin}/trees{query}" for query in ["", "?from=10", "?from=20"])
    for pages in [(first, last), (second, last)]:
        program.run("push", *pages, *STORE, code=1).says("is one page")
    assert program.push(last, first, second, *STORE)["features"] == 24


def test_a_page_counts_as_the_table_only_on_request(program, server):
    server.body, server.headers = as_csv(range(10)), NEXT
    address = f"{server.origin}/trees"
    assert program.push(address, *STORE, "--accept-page")["features"] == 10
    program.run("push", address, *STORE, code=1).says("is one page")
    program.run("publish", address, "--local=data").says("warning", "is one page")
    program.run("publish", address, "--local=data", "--delete-missing", code=1).says("is one page")


def test_numbered_pages_need_the_first_one_and_a_shorter_last_one(program, server):
    def page(request):
        start = 10 * (int(dict(parse_qsl(request.query))["page"]) - 1)
        return Answer(200, as_csv(range(start, min(start + 10, 24))))

    server.intercept = page
    first, second, last = (f"{server.origin}/trees?page={number}" for number in [1, 2, 3])
    for pages in [(first, last), (second, last), (first, second)]:
        program.run("push", *pages, *STORE, code=1).says("is one page")
    assert program.push(last, first, second, *STORE)["features"] == 24


def with_members(ids, members):
    return json.dumps(json.loads(as_geojson(ids)) | members).encode()


@pytest.mark.parametrize(
    ("members", "words"),
    [
        ({"count": 9}, "5 of its 9 features"),
        ({"count": 5, "has_more": True}, "it has has_more"),
        ({"@odata.nextLink": "/trees?$skiptoken=b"}, "it has the member @odata.nextLink"),
    ],
)
def test_the_advice_for_a_page_of_geojson_works(program, server, members, words):
    server.body = with_members(range(5), members)
    url = f"{server.origin}/trees"
    program.run("push", url, *STORE, code=1).says(words, "name all pages", "--accept-page")
    assert program.push(url, *STORE, "--accept-page")["features"] == 5


@pytest.mark.parametrize(("query", "members"), [("", {"count": 5}), ("?page=1", {"count": 5, "next": None})])
def test_a_collection_with_its_own_count_is_whole(program, server, query, members):
    server.body = with_members(range(5), members)
    assert program.push(f"{server.origin}/trees{query}", *STORE)["features"] == 5


def test_the_plain_json_of_socrata_gets_the_full_export(program, server):
    server.body = b'[{"id":"1","lon":"8","lat":"47"}]'
    run = program.run("push", f"{server.origin}/resource/abcd-1234.json", *STORE, code=2)
    run.says(f"{server.origin}/api/views/abcd-1234/rows.csv?accessType=DOWNLOAD")
