"""A claim-check pipeline for large map features on Kafka, with regional consumers.

Start with `connect`. A stream sends each change as an event, and a region fetches only what it needs::

    parcels = geoclaim.connect(local="data", topic="parcels")
    parcels.publish(gdf, id="parcel_id", delete_missing=True)
    alps = parcels.read(aoi=(5, 45, 11, 48)).to_geopandas()

A dataset versions a whole table without Kafka: see `Connection.push` and `Connection.pull`.
"""

from ._changes import Changes
from ._connection import Connection, connect
from ._errors import ConfigurationError, Error, IncompleteError, InputError, UnavailableError
from ._events import Event
from ._features import Batch, Features
from ._feed import Feed
from ._native import __version__
from ._partitions import Partition
from ._receipts import Receipt
from ._reports import Consumed, Published, Pulled, Pushed, ReadReport, Verified

__all__ = [
    "Batch",
    "Changes",
    "ConfigurationError",
    "Connection",
    "Consumed",
    "Error",
    "Event",
    "Features",
    "Feed",
    "IncompleteError",
    "InputError",
    "Partition",
    "Published",
    "Pulled",
    "Pushed",
    "ReadReport",
    "Receipt",
    "UnavailableError",
    "Verified",
    "__version__",
    "connect",
]
