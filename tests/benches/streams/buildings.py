"""The buildings of `tests/bench` as GeoParquet, and changes to them as lines of GeoJSON."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pyarrow.parquet
import shapely

from jobs import line_of

GENERATOR = Path(__file__).parents[1] / "throughput/tables/inputs.py"


class Buildings:
    """Keeps its files in a folder, for all variants and rounds."""

    def __init__(self, folder: Path, count: int) -> None:
        self.count = count
        self.file = folder / f"buildings-{count}.parquet"
        if not self.file.exists():
            subprocess.run([sys.executable, GENERATOR, self.file, str(count), "0"], check=True)

    def changes(self, count: int, floors: int) -> Path:
        """Returns a file in which the first buildings have this number of floors."""
        path = self.file.with_suffix(f".{count}-{floors}.geojsonl")
        if not path.exists():
            with path.open("wb") as file:
                file.writelines(self.changed_lines(count, floors))
        return path

    def changed_lines(self, count: int, floors: int) -> Iterator[bytes]:
        for batch in pyarrow.parquet.read_table(self.file).slice(0, count).to_batches():
            rings = shapely.get_exterior_ring(shapely.from_wkb(batch["geometry"]))
            for row, ring in zip(batch.drop_columns("geometry").to_pylist(), rings, strict=True):
                geometry = {"type": "Polygon", "coordinates": [shapely.get_coordinates(ring).tolist()]}
                yield line_of({"type": "Feature", "id": row["id"], "geometry": geometry, "properties": row | {"floors": floors}})

    def numbers_in(self, box: tuple[int, int, int, int]) -> list[int]:
        """Returns the row numbers of the buildings that intersect a bounding box."""
        polygons = shapely.from_wkb(pyarrow.parquet.read_table(self.file, columns=["geometry"])["geometry"])
        return [number for number, is_inside in enumerate(shapely.intersects(polygons, shapely.box(*box))) if is_inside]
