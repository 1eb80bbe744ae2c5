# SPDX-License-Identifier: Apache-2.0
"""Backups of an encrypted, partitioned database: each change without the key is refused.

With KILN_GOLDEN_RECORD set to a path, it records a full and an incremental set there instead.
"""
import ctypes
import hashlib
import os
import shutil
import struct

from restarting_nodes import ENVIRONMENT, Cluster, Node, kiln
from served_nodes import expect, run

OLD, NEW = ("--key-file", "old.key"), ("--key-file", "new.key")
BAD_SECRET = 7
GOLDEN = os.environ["KILN_SRC"] + "/tests/golden/"
HEAD_BYTES, PART_BYTES = 4160, 21
# Offsets in a manifest of the database "clinic", which is not split.
VERSION, COUNT, SINCE, NAME_END = 8, 16, 32, 47
PARTS = NAME_END + 33
MESSAGE = PARTS + 2 * PART_BYTES
XXH3 = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
XXH3.restype = ctypes.c_uint64
XXH3.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64]


def checksum(data, seed=0):
    return struct.pack("<Q", XXH3(bytes(data), len(data), seed))


def read(path):
    with open(path, "rb") as file:
        return bytearray(file.read())


def write(path, data):
    with open(path, "wb") as file:
        file.write(data)


def manifest(path):
    return read(path + "/manifest")[:-8]


def forge(source, body, parts=(), path="forged"):
    """Copy a set, with another manifest, and with these contents of its parts."""
    shutil.rmtree(path, ignore_errors=True)
    shutil.copytree(source, path)
    write(path + "/manifest", body + checksum(body))
    for n, part in enumerate(parts):
        write(f"{path}/{n}.backup", part)
    return path


def listed(parts):
    return b"".join(struct.pack("<IBQ", 1, 0, len(part)) + checksum(part[:HEAD_BYTES])
                    for part in parts)


def parts_of(path):
    return [read(f"{path}/{n}.backup") for n in range(2)]


def unsealed(body, parts):
    """The manifest in format 1, with an empty schema."""
    return body[:VERSION] + struct.pack("<I", 1) + body[VERSION + 4:NAME_END] + bytes(4) + \
        listed(parts)


def unmarked(part):
    """Remove the mark of a sealed set, and correct all checksums."""
    part[32:40] = bytes(8)
    part[HEAD_BYTES - 8:HEAD_BYTES] = last = checksum(part[:HEAD_BYTES - 8])
    at = HEAD_BYTES
    while at < len(part):
        end = at + 16 + struct.unpack_from("<I", part, at)[0]
        seed = checksum(part[at:at + 8], struct.unpack("<Q", last)[0])
        part[at + 8:at + 16] = last = checksum(part[at + 16:end], struct.unpack("<Q", seed)[0])
        at = end + 40
    return part


def refused(words, *chain):
    """With the key, and for a single set also without it."""
    expect(kiln("backup", "verify", *chain, *OLD, status=1), words)
    for key in [OLD, ()] if len(chain) == 1 else [OLD]:
        expect(kiln("restore", cluster.url("bad"), *chain, *key, status=1), words)


def restores(name, *words):
    """Returns what the restore has printed, and the number of rows."""
    printed = kiln("restore", cluster.url(name), *words)
    kiln("sql", cluster.url(name), "INSERT INTO staff(name) VALUES ('Eve')")
    assert cluster.sql(name, "SELECT role FROM staff WHERE name = 'Eve'") == ["guest"]
    return printed, cluster.sql(name, "SELECT count(*) FROM staff")[0] - 1


def rows_add():
    kiln("sql", cluster.url("clinic"), "INSERT INTO staff(name) VALUES ('a'), ('b'), ('c')")


def backup(path, *more):
    kiln("backup", cluster.url("clinic"), path, "--compress", *more)


def check_a_sealed_set_hides_its_schema_and_needs_no_key():
    assert manifest("full")[VERSION] == 3
    assert b"guest" not in manifest("full") and b"staff" not in manifest("full")
    expect(kiln("backup", "info", "more"), "incremental backup of partitioned database clinic")
    assert "warning" not in kiln("backup", "verify", "full", "more", *OLD)
    kiln("backup", "verify", "more", *OLD)
    kiln("backup", "verify", "full", *NEW, status=BAD_SECRET)
    assert restores("keyless", "full")[1] == 3
    assert restores("chained", "full", "more", *OLD)[1] == 6


def check_each_byte_of_the_manifest_is_authenticated():
    body = manifest("full")
    for at in [*range(MESSAGE + 5), len(body) - 41, len(body) - 17, len(body) - 1]:
        body[at] ^= 2
        kiln("backup", "verify", forge("full", body), *OLD, status=1)
        body[at] ^= 2
    body[MESSAGE + 10] ^= 1
    refused("fails authentication", forge("full", body))
    refused("fails authentication", forge("full", body[:MESSAGE] + bytes(4)))
    refused("fails authentication", forge("full", body[:MESSAGE] + manifest("other")[MESSAGE:]))
    body = manifest("more")
    body[PARTS + 4] = 2  # it would be read as 1
    refused("is damaged", "full", forge("more", body))


def check_parts_cannot_be_swapped_dropped_or_mixed():
    body, (first, second) = manifest("full"), parts_of("full")
    for parts in ([second, first], [first, parts_of("other")[1]], [first]):
        fields = body[:COUNT] + struct.pack("<I", len(parts)) + body[COUNT + 4:PARTS]
        refused("fails authentication",
                forge("full", fields + listed(parts) + body[MESSAGE:], parts))


def check_increments_cannot_be_mixed():
    body = manifest("more")
    body[SINCE:SINCE + 8] = checksum(manifest("other"))
    refused("is not based on", "other", forge("more", body))
    body[NAME_END:NAME_END + 32] = hashlib.sha256(read("other/manifest")).digest()
    refused("fails authentication", "other", forge("more", body))


def check_a_plain_manifest_cannot_replace_a_sealed_one():
    parts = parts_of("full")
    refused("which a plain one has replaced", forge("full", unsealed(manifest("full"), parts)))
    parts = [unmarked(part) for part in parts]
    refused("fails authentication", forge("full", unsealed(manifest("full"), parts), parts))
    old = GOLDEN + "backup_set_encrypted1/full"
    body = manifest(old)
    body[SINCE:SINCE + 8] = checksum(manifest("full"))
    refused("is not based on", "full", forge(old, body))


def check_malformed_requests():
    head = bytes(read("full/0.backup")[:HEAD_BYTES])
    for request, error in [(b"", "-INVALID"), (head, "-INVALID"), (bytes(5000), "-FOREIGN"),
                           (head + bytes(32), "-CORRUPT"), (head + bytes(200), "-CORRUPT")]:
        expect(cluster.ask("KILN.RESTORE", "UNSEAL", "new", "clinic", request), error)
    message = cluster.ask("KILN.BACKUP", "SEAL", "another", head + bytes(32) + b"schema")
    unseal = ("KILN.RESTORE", "UNSEAL", "new")
    assert cluster.ask(*unseal, "another", head + bytes(32) + message) == b"schema"
    expect(cluster.ask(*unseal, "clinic", head + bytes(32) + message), "-CORRUPT")


def check_golden_sets():
    for name, version in (("backup_set_encrypted1", 1), ("backup_set3", 3)):
        full, more = (f"{GOLDEN}{name}/{kind}" for kind in ("full", "more"))
        assert manifest(more)[VERSION] == version
        outputs = [(kiln("backup", "verify", full, more, *OLD), 0),
                   restores(f"full{version}", full), restores(f"more{version}", full, more, *OLD)]
        assert [("plain manifest" in printed, rows) for printed, rows in outputs] == \
            [(version == 1, rows) for rows in (0, 3, 6)], outputs


def check_a_chain_across_a_split_and_a_key_change():
    cluster.manage("split", "clinic.0")
    cluster.stop()
    cluster.nodes[0].start(*NEW, "--fallback-key-file", "old.key")
    rows_add()
    backup("split", "--since", "more")
    expect(kiln("restore", cluster.url("bad"), "split", status=1), "is incremental")
    kiln("backup", "verify", "split", *NEW)
    backup("whole")
    assert restores("whole", "whole")[1] == 9
    rows_add()
    backup("later", "--since", "whole")
    cluster.stop()
    cluster.nodes[0].start(*OLD, "--fallback-key-file", "new.key")
    backup("last", "--since", "later")
    for key in (OLD, NEW):
        kiln("backup", "verify", "whole", "later", "last", *key)
    assert restores("last", "whole", "later", "last", *NEW)[1] == 12


def check_a_partition_that_a_split_has_added_is_verified():
    backup("before")
    cluster.manage("split", "clinic.1")
    backup("after", "--since", "before")
    kiln("backup", "verify", "before", "after", *OLD)
    added = max(name for name in os.listdir("after") if name.endswith(".backup"))
    part = read("after/" + added)
    part[-50] ^= 1
    write("after/" + added, part)
    expect(kiln("backup", "verify", "before", "after", *OLD, status=1), "partition " + added[0])


if __name__ == "__main__":
    ENVIRONMENT["TMPDIR"] = os.getcwd()
    for name in ("old", "new"):
        with open(os.open(name + ".key", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            print(hashlib.sha256(name.encode()).hexdigest(), file=file)
    cluster = Cluster(Node("node", *OLD, new=True))
    cluster.manage("create", "clinic", "--partitions", 2, "--copies", 1)
    kiln("sql", cluster.url("clinic"),
         "CREATE TABLE staff(id INTEGER PRIMARY KEY, name TEXT, role TEXT DEFAULT 'guest')")
    rows_add()
    backup("full")
    rows_add()
    backup("more", "--since", "full")
    backup("other")
    if "KILN_GOLDEN_RECORD" in os.environ:
        for name in ("full", "more"):
            shutil.copytree(name, os.environ["KILN_GOLDEN_RECORD"] + "/" + name)
    else:
        run([check for name, check in list(globals().items()) if name.startswith("check_")])
    cluster.stop()
