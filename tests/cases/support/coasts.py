"""Large features that change a little at a time, their patches in a folder, and what can happen to those."""

import hashlib
import json
import math
import os
import shutil
from random import Random

import shapely
import zstandard

from copies import GeoPackage

WORLD = "--aoi=-180,-90,180,90"


def coast(name, vertices, west=0):
    """Returns a ragged polygon between `west` and `west + 4`, and between the latitudes 0 and 4."""
    random, ring = Random(name), []
    for number in range(vertices):
        angle, radius = 2 * math.pi * number / vertices, random.uniform(1.9, 1.91)
        ring.append([round(west + 2 + radius * math.cos(angle), 7), round(2 + radius * math.sin(angle), 7)])
    geometry = {"type": "Polygon", "coordinates": [[*ring, ring[0]]]}
    return {"type": "Feature", "id": name, "properties": {"edit": 0}, "geometry": geometry}


def edited(feature, random):
    """Returns the next version of a feature, in which a vertex is moved, inserted or removed, or none."""
    [ring] = feature["geometry"]["coordinates"]
    at = random.randrange(1, len(ring) - 1)
    near = [round(it + random.uniform(-1e-5, 1e-5), 7) for it in ring[at]]
    middle = random.choice([[near], [ring[at], near], [], [ring[at]]])
    geometry = {"type": "Polygon", "coordinates": [[*ring[:at], *middle, *ring[at + 1 :]]]}
    return feature | {"properties": {"edit": feature["properties"]["edit"] + 1}, "geometry": geometry}


def text_of(feature):
    return json.dumps(feature, separators=(",", ":")).encode()


def digest_of(feature):
    return hashlib.sha256(text_of(feature)).hexdigest()


def flipped(content):
    middle = len(content) // 2
    return content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]


def frame_of(content, base, **parameters):
    """Returns a valid patch, which another library has made."""
    reference = zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
    parameters = zstandard.ZstdCompressionParameters.from_level(19, window_log=23, **parameters)
    return zstandard.ZstdCompressor(dict_data=reference, compression_params=parameters).compress(content)


def bomb(has_length):
    """Returns a frame of about 30 bytes that expands to 640 KiB (RFC 8878, 3.1.1). Its header can claim a terabyte."""
    header = b"\xc0\xa0" + (1 << 40).to_bytes(8, "little") if has_length else b"\x00\xa0"
    blocks = ((128 << 13 | 2 | is_last).to_bytes(3, "little") + b"x" for is_last in [0, 0, 0, 0, 1])
    return b"\x28\xb5\x2f\xfd" + header + b"".join(blocks)


# Each gets the file of a patch, and the text of its base.
DAMAGE_TO_PATCHES = {
    "missing": lambda file, _: file.unlink(),
    "empty": lambda file, _: file.write_bytes(b""),
    "cut": lambda file, _: file.write_bytes(file.read_bytes()[:-9]),
    "no_frame": lambda file, _: file.write_bytes(b"<html>Sign in</html>"),
    "of_another_body": lambda file, base: file.write_bytes(frame_of(base, base)),
    "two_frames": lambda file, _: file.write_bytes(zstandard.compress(b"{}") * 2),
    "oversized": lambda file, _: os.truncate(file, 1 << 26),
    "bomb": lambda file, _: file.write_bytes(bomb(has_length=False)),
    "declared_bomb": lambda file, _: file.write_bytes(bomb(has_length=True)),
}

# Each gets the file of a base in a cache.
DAMAGE_TO_BASES = {
    "changed_base": lambda file: file.write_bytes(flipped(file.read_bytes())),
    "cut_base": lambda file: os.truncate(file, 1000),
}


class Coasts:
    """A source and its topic. `place` has the options that name the topic and the store."""

    def __init__(self, program, place=("--local=data",), store="data/bodies"):
        self.program, self.place, self.store = program, list(place), program.folder / store
        self.features, self.random = {}, Random(0)

    def publishing(self, features, *options):
        """Returns the arguments of a publisher."""
        path = self.program.folder / f"{digest_of(features)}.geojsonl"
        path.write_bytes(b"".join(text_of(it) + b"\n" for it in features))
        return ["publish", path, *self.place, "--patches", "--inline-limit=4KiB", *options]

    def publish(self, features, *options):
        self.program.run(*self.publishing(features, *options))
        self.features |= {it["id"]: it for it in features}

    def edit(self, name, *options):
        """Publishes the next version of a feature. Returns the one before."""
        base = self.features[name]
        self.publish([edited(base, self.random)], *options)
        return base

    def patch_of(self, feature, base):
        body = digest_of(feature)
        return self.store / "geom" / body[:2] / f"{body}.{digest_of(base)}.patch"

    def cached(self, feature, cache="cache"):
        body = digest_of(feature)
        return self.program.folder / cache / "geoclaim-bodies/geom" / body[:2] / f"{body}.json"

    def empty_cache(self, cache="cache"):
        shutil.rmtree(self.program.folder / cache, ignore_errors=True)

    def consuming(self, *options, sink="copy.gpkg", cache="cache", area=WORLD):
        """Returns the arguments of a consumer."""
        caching = [f"--cache={cache}"] if cache else []
        return ["consume", *self.place, area, f"--sink={sink}", *caching, "--until-end", "--report=json", *options]

    def consume(self, *options, **settings):
        """Runs a consumer, and returns its report. Its exit status says that it has written no dead letter."""
        return self.program.run(*self.consuming(*options, **settings)).reports[-1]

    def assert_copied(self, copy="copy.gpkg", names=None):
        copy = GeoPackage(copy) if isinstance(copy, str) else copy
        rows = copy.read("features").by("feature_id")
        assert rows.keys() == set(names or self.features)
        for name, row in rows.items():
            assert json.loads(row["properties"]) == self.features[name]["properties"], name
            expected = shapely.get_coordinates(shapely.geometry.shape(self.features[name]["geometry"]))
            assert shapely.get_coordinates(row["geom"]).tolist() == expected.tolist(), name


def uses(report):
    """Returns the numbers of patches that were applied, that had no base, and that have failed."""
    return tuple(report["patches"][it] for it in ["applied", "without_base", "failed"])
