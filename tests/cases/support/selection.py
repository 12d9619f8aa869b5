"""The part of a source that a copy holds."""

import functools
from dataclasses import dataclass, replace

import pyproj
import shapely

from conditions import Condition

# These need no datum shift, so geoclaim and PROJ agree within the tolerance, which is in metres.
SYSTEMS, TOLERANCE = [3857, 25832], 0.001


@functools.cache
def projection(epsg):
    return pyproj.Transformer.from_crs(4326, epsg, always_xy=True).transform


@dataclass(frozen=True)
class Selection:
    area: tuple = None
    condition: Condition = None
    columns: tuple = None
    epsg: int = None

    def columns_of(self, source):
        return {name: source.columns[name] for name in self.columns or source.columns}

    def cells(self, source):
        """Returns the rows as the table of the copy has them."""
        return {
            key: {name: row[name] for name in self.columns_of(source)} | {"geom": self.projected(row["geom"])}
            for key, row in source.cells(self.area).items()
            if not self.condition or self.condition.test(source.rows[key])
        }

    def projected(self, shape):
        return shapely.transform(shape, projection(self.epsg), interleaved=False) if self.epsg and shape else shape

    def misfits(self, source):
        """Returns the columns that the source lacks, or has with a type that the filter does not allow."""
        lost = [it for it in self.columns or [] if it not in source.columns]
        return lost + (self.condition.misfits(source.columns) if self.condition else [])

    def fitted_to(self, source):
        fits = self.condition and not self.condition.misfits(source.columns)
        columns = tuple(it for it in self.columns or [] if it in source.columns)
        return replace(self, condition=self.condition if fits else None, columns=columns or None)

    def parts(self):
        """Returns the values of the options that `--all` forgets."""
        return {
            "--aoi": self.area and ",".join(map(str, self.area)),
            "--where": self.condition and self.condition.text,
            "--columns": self.columns and ",".join(self.columns),
        }

    def options_after(self, held):
        """Returns only the options that a copy with another selection needs."""
        parts, known = self.parts(), held.parts()
        forgets = any(known[name] and not value for name, value in parts.items())
        options = [f"{name}={value}" for name, value in parts.items() if value and (forgets or value != known[name])]
        if self.epsg != held.epsg:
            options.append(f"--to-crs=EPSG:{self.epsg}" if self.epsg else "--to-crs=source")
        return ["--all"] * forgets + options
