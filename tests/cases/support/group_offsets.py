"""Reads and commits the metadata of a group's offsets on a single broker, byte for byte.

A router labels its offsets. confluent-kafka takes such metadata for a C string, and reads beyond its end.
"""

import socket
import struct

OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = 8, 9, 10
# Error codes of a broker whose coordinator of groups is not ready.
NOT_READY = (14, 15, 16)


def string(text):
    return len(text.encode()).to_bytes(2) + text.encode()


def one_partition(topic, partition):
    return struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, partition)


def ask(broker, key, version, body):
    """Returns the answer without its correlation id. One about a partition ends with its error code."""
    host, _, port = broker.rpartition(":")
    request = struct.pack(">hhi", key, version, 0) + string("tests") + body
    with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as stream:
        connection.sendall(len(request).to_bytes(4) + request)
        return stream.read(int.from_bytes(stream.read(4)))[4:]


def metadata_of(broker, group, topic, partition):
    place = one_partition(topic, partition)
    answer = ask(broker, OFFSET_FETCH, 1, string(group) + place)
    assert answer[-2:] == bytes(2), answer
    # The offset and the length of the metadata come first.
    return answer[len(place) + struct.calcsize(">qh") : -2].decode()


def commit(broker, group, topic, partition, offset, metadata):
    """Returns False if the broker is not ready. A new one creates its coordinator when a client first looks for it."""
    ask(broker, FIND_COORDINATOR, 0, string(group))
    # No generation, no member, and the retention of the broker.
    outsider = struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    position = one_partition(topic, partition) + offset.to_bytes(8) + string(metadata)
    error = int.from_bytes(ask(broker, OFFSET_COMMIT, 2, string(group) + outsider + position)[-2:])
    assert error in (0, *NOT_READY), error
    return error == 0
