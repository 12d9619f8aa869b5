"""Changes a feature in pygeoapi, which writes an event to Kafka for each change.

    pygeoapi_events.py BROKER TOPIC FILE DATA METHOD...

FILE has a GeoJSON feature with an id. TOPIC starts with "collections-"; the rest is the name of the
collection, whose features pygeoapi keeps in the file DATA. Each METHOD is POST, PUT or DELETE. Needs
pygeoapi and kafka-python.
"""

import json, os, sys
from pathlib import Path

broker, topic, file, data, *methods = sys.argv[1:]
feature = Path(file).read_bytes()
if not Path(data).exists():
    Path(data).write_text("{}")
os.environ.update(
    BROKER=broker,
    COLLECTION=topic.removeprefix("collections-"),
    DATA=data,
    PYGEOAPI_CONFIG=str(Path(__file__).with_name("pygeoapi.yml")),
    PYGEOAPI_OPENAPI=os.devnull,  # only its pages need this document
)
from pygeoapi.flask_app import APP  # reads the configuration

items = f"/collections/{os.environ['COLLECTION']}/items"
item = f"{items}/{json.loads(feature)['id']}"
client = APP.test_client()
for method in methods:
    path = items if method == "POST" else item
    body = None if method == "DELETE" else feature
    answer = client.open(path, method=method, data=body, content_type="application/geo+json")
    if answer.status_code >= 300:
        sys.exit(f"{method} {path}: {answer.status} {answer.text}")
