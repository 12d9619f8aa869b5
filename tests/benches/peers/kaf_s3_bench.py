"""Writes and reads bodies with kaf-s3-connector. Prints the seconds for both.

    kaf_s3_bench.py BROKERS TOPIC ENDPOINT BUCKET FOLDER

FOLDER has one file for each body. The S3 client takes its credentials from the environment."""

import sys
import time
from pathlib import Path

from s3_connector import S3Consumer, S3Producer

brokers, topic, endpoint, bucket, folder = sys.argv[1:6]
files = sorted(Path(folder).iterdir())
s3 = {"bucket": bucket, "endpoint_url": endpoint, "max_inline_bytes": 0}

start = time.monotonic()
producer = S3Producer({"kafka": {"bootstrap.servers": brokers}, "s3": s3})
for file in files:
    producer.produce(topic, file.read_bytes(), key=file.stem)
assert producer.close() == 0
written = time.monotonic() - start

kafka = {"bootstrap.servers": brokers, "group.id": "kaf-s3", "auto.offset.reset": "earliest"}
start = time.monotonic()
consumer = S3Consumer({"kafka": kafka, "s3": s3})
consumer.subscribe([topic])
count = 0
while count < len(files):
    if consumer.poll(0.1) is not None:
        count += 1
consumer.close()
print(f"{written:.3f} {time.monotonic() - start:.3f}")
