"""Publishes a file with the Python module. Arguments: `feed`, `dicts` or `frame`, the value of `long_edges`, and files."""

import json
import sys
from pathlib import Path

import geoclaim

way, edges, *paths = sys.argv[1:]
topic = geoclaim.connect()
for path in paths:
    if path.endswith(".parquet"):
        import pyarrow.parquet

        topic.publish(pyarrow.parquet.read_table(path), long_edges=edges)
    elif way == "frame":
        import geopandas

        topic.publish(geopandas.read_file(path), long_edges=edges)
    elif way == "dicts":
        topic.publish(json.loads(Path(path).read_text()), long_edges=edges)
    else:
        collection = json.loads(Path(path).read_text())
        with topic.feed(long_edges=edges) as feed:
            for feature in collection["features"]:
                feed.send(feature | {"crs": collection["crs"]})
