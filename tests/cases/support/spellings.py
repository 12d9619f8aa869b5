"""Gives unchanged rows the text that they had before, as a nightly export does. A push recognises such rows by their text."""

import json
from random import Random


class Spellings:
    def __init__(self, seed):
        # With its own generator, it has no effect on the steps and sources of a seed.
        self.random = Random(f"spellings {seed}")
        # The first line of each version of a row, and whether it has the order and the numbers of its source.
        self.lines = {}

    def kept(self, source, lines, is_known):
        """Takes new lines by their ids. In most pushes, returns the earlier lines instead, if they give the same columns."""
        share, result = self.random.choice([1, 1, 1, 0.8, 0]), []
        for key, line in lines.items():
            row = source.rows[key]
            values = [(name, kind, row[name]) for name, kind in source.columns.items() if name in row]
            version = (key, repr(values), row["geom"])
            earlier, is_plain = self.lines.get(version, (None, False))
            fits = earlier and (is_known or is_plain) and json.loads(earlier)["properties"].keys() <= {"code", *source.columns}
            if not fits:
                self.lines[version] = line, not is_known
            result.append(earlier if fits and self.random.random() < share else line)
        return result
