"""Registers a file, and puts and gets an object, from Python without any module but ctypes:

    cargo cbuild --release --features capi
    python3 examples/python/replicate.py libringway.so DIRECTORY
"""

import ctypes
import json
import os
import sys
from ctypes import (
    POINTER,
    byref,
    c_char_p,
    c_int,
    c_size_t,
    c_uint32,
    c_uint64,
    c_void_p,
)

OK, END, RETRY, NOT_REACHED = 0, 1, 4, 10
QUORUM = 1
ABSENT = 1


class Segment(ctypes.Structure):
    _fields_ = [("path", c_char_p), ("bytes", c_uint64), ("root", ctypes.c_uint8 * 32)]


def load(path):
    """Returns the library, with the types of the functions that this program calls."""
    library = ctypes.CDLL(path)
    library.ringway_last_error.restype = c_char_p
    library.ringway_last_error.argtypes = []
    types = {
        "config_new": [c_char_p, c_char_p, c_char_p, POINTER(c_void_p)],
        "config_node": [c_void_p, c_uint64, c_char_p],
        "open": [c_void_p, POINTER(c_void_p)],
        "bootstrap": [c_void_p],
        "register": [c_void_p, c_uint32, c_char_p, c_int, c_uint64, POINTER(c_uint64)],
        "view": [c_void_p, c_uint32, c_uint64, c_uint64, POINTER(c_void_p)],
        "view_next": [c_void_p, POINTER(Segment)],
        "put": [c_void_p, c_uint32, c_char_p, c_char_p, c_size_t, c_int, c_void_p, c_uint64, c_void_p],
        "get": [c_void_p, c_uint32, c_char_p, c_uint64, POINTER(c_void_p), c_void_p, POINTER(c_uint64)],
        "object_read": [c_void_p, c_uint64, c_void_p, c_size_t, POINTER(c_size_t)],
        "status": [c_void_p, POINTER(c_void_p)],
    }
    for name, arguments in types.items():
        getattr(library, f"ringway_{name}").argtypes = arguments
    for name in ["config_free", "view_free", "object_free", "text_free", "shut_down"]:
        function = getattr(library, f"ringway_{name}")
        function.argtypes, function.restype = [c_void_p], None
    return library


def main(library_path, directory):
    ringway = load(library_path)

    def check(result):
        if result != OK:
            raise RuntimeError(ringway.ringway_last_error().decode())

    config, engine, view = c_void_p(), c_void_p(), c_void_p()
    cluster = b"5d2fc2f1b0e44a3c9a5e6b7081c2d3e4"
    secret = b"b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9"
    check(ringway.ringway_config_new(cluster, secret, os.fsencode(directory), byref(config)))
    check(ringway.ringway_config_node(config, 1, b"127.0.0.1:0"))
    check(ringway.ringway_open(config, byref(engine)))
    ringway.ringway_config_free(config)
    check(ringway.ringway_bootstrap(engine))

    with open(os.path.join(directory, "shard-0000/segments/points"), "w") as file:
        file.write("1 2 3")
    index = c_uint64()
    result = ringway.ringway_register(engine, 0, b"points", QUORUM, 10_000, byref(index))
    if result == NOT_REACHED:
        # The file is registered, but it may be on this node only: the engine has to keep its own log of this data.
        raise TimeoutError(ringway.ringway_last_error().decode())
    check(result)

    check(ringway.ringway_view(engine, 0, index, 10_000, byref(view)))
    segment = Segment()
    while (result := ringway.ringway_view_next(view, byref(segment))) != END:
        if result == RETRY:
            continue
        check(result)
        print(f"segment: {segment.path.decode()}, {segment.bytes} bytes")
    ringway.ringway_view_free(view)

    # The answer means that a majority has the bytes on disk. Of several writers that create a path, one succeeds.
    content = b"table 1"
    check(ringway.ringway_put(engine, 0, b"HEAD", content, len(content), ABSENT, None, 10_000, None))
    found, length, count, end = c_void_p(), c_uint64(), c_size_t(), ctypes.create_string_buffer(16)
    check(ringway.ringway_get(engine, 0, b"HEAD", 10_000, byref(found), None, byref(length)))
    check(ringway.ringway_object_read(found, length.value - 3, end, len(end), byref(count)))
    print("HEAD ends with:", end.raw[: count.value].decode())
    ringway.ringway_object_free(found)

    status = c_void_p()
    check(ringway.ringway_status(engine, byref(status)))
    print("node", json.loads(ctypes.string_at(status))["node"])
    ringway.ringway_text_free(status)
    ringway.ringway_shut_down(engine)


if __name__ == "__main__":
    main(*sys.argv[1:])
