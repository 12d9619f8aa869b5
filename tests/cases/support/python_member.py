"""A member in Python that prints its changes as `stdout:` does: python_member.py GROUP AREAS [--until-end] [-XNAME=VALUE...]

While the file `stall` exists, it holds its next batch before it prints that. It exits with 1 at an error of geoclaim.
"""

import json
import os
import signal
import sys
import time

import geoclaim


def follow(group, areas, *options):
    properties = dict(it.removeprefix("-X").split("=") for it in options if it.startswith("-X"))
    topic = geoclaim.connect(kafka_properties=properties)
    with topic.changes(areas, group=group, until_end="--until-end" in options) as batches:
        for batch in batches:
            is_held = os.path.exists("stall")
            if is_held:
                print("holding a batch", file=sys.stderr, flush=True)
            while is_held and os.path.exists("stall"):
                time.sleep(0.1)
            for feature in batch:
                os.write(1, f"{json.dumps(feature)}\n".encode())
                time.sleep(0.005)
            batch.commit()
            if is_held:
                print("committed the held batch", file=sys.stderr, flush=True)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        follow(*sys.argv[1:])
    except geoclaim.Error as error:
        sys.exit(f"{type(error).__name__}: {error}")
