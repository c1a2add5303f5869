"""Checks that a write may fail at any command, and that scripts touch only the keys that they declare."""

import itertools
import struct
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from deploy_checks.common import require

from .connection import Connection, ServerError, Word, documented_user, empty_server, read_script

PREFIX = "vd{00}"
CURSORS = f"{PREFIX}:c"
DAY_MS = 86_400_000
ERASES = -1
CARD, SHOP, NEW, ERASED = (digit * 15 for digit in "1234")
PAIR = "5" * 16
# Takes the number of the command that fails from the last argument.
GUARD = """#!lua
local real, left, is_declared = redis, tonumber(table.remove(ARGV)), {}
for _, key in ipairs(KEYS) do is_declared[key] = true end
local redis = { sha1hex = real.sha1hex }
function redis.call(...)
  local command, key = ...
  assert(not key or is_declared[key], command .. ' of a key that is not declared')
  left = left - 1
  assert(left ~= 0, 'planned failure')
  return real.call(...)
end
"""


def record(kind: int, content: bytes) -> bytes:
    return struct.pack("<I", len(content) << 8 | kind) + content


@dataclass(frozen=True)
class Entry:
    key: str
    text: str
    received: int = 200
    lifetime: int = 600_000
    table: str = "series"


BEFORE = [Entry(CARD, "first"), Entry(SHOP, "x" * 5000), Entry(ERASED, "later"), Entry(ERASED + PAIR, "old", 50)]
BATCH = [
    *(Entry(key, "payment", 300) for key in [CARD, SHOP, NEW, CARD + PAIR]),
    Entry(CARD, "label", table="labels"),
    Entry(ERASED, "mark", 100, ERASES),
    Entry(ERASED, "too old", 60),
    Entry(ERASED, "after the erasure", 400),
]
OF_OTHER_NODE = [Entry(CARD, "other label", table="labels"), Entry(SHOP, "other"), Entry(NEW, "other")]


class Lane:
    """One lane, written as the manual's user."""

    def __init__(self, admin: Connection) -> None:
        self.admin = admin
        self.start_ms = int(admin.call("TIME")[0]) * 1000 - 60_000
        admin.call("ACL", "SETUSER", *documented_user("secret"))
        self.user = Connection(admin.port)
        self.user.call("AUTH", "verdict", "secret")

    def run(self, name: str, keys: Sequence[Word], *arguments: Word, fails_at: int = 0) -> Any:
        script = GUARD + read_script(name).partition("\n")[2]
        return self.user.call("EVAL", script, 2 + len(keys), PREFIX, CURSORS, *keys, *arguments, fails_at)

    def encode(self, entry: Entry) -> bytes:
        """Returns a record with the flags, ids and time of a real entry. A payment has a request id."""
        ids = b"\2" + bytes(16) if "payment" in entry.text else bytes(9)
        number = 2 * (self.start_ms + entry.received)
        time = bytes([*(number >> shift & 127 | 128 for shift in range(0, 42, 7)), number >> 42])
        return record(255, ids + time + entry.text.encode())

    def send(self, journal: str, entries: list[Entry], fails_at: int = 0, failing_call: int = 0) -> bool:
        """Sends the first batch of a journal. Returns False after a planned failure."""
        keys = [f"{CURSORS}e", f"{CURSORS}b"]
        arguments: list[Word] = [journal, bytes(16), b"n" * 24 + b"suffix", ""]
        for entry in entries:
            arguments += [3 + len(keys), entry.text, self.start_ms + entry.received, entry.lifetime]
            arguments += [record(254, entry.table.encode()), self.encode(entry)]
            keys += [PREFIX + entry.key, f"{PREFIX}{entry.key}r", f"{PREFIX}{entry.key[:15]}p"]

        wanted: list[bytes] = []
        for call in range(10):
            try:
                wanted = self.run("send", [*keys, *wanted], *arguments, fails_at=fails_at * (call == failing_call))[4]
            except ServerError as error:
                if "planned failure" in str(error):
                    return False
                raise
            if not wanted:
                break
        require(not wanted, "a write does not end")
        return True

    def content(self, key: str) -> bytes:
        return bytes(self.admin.call("GET", PREFIX + key))

    def fold(self, key: str, tail: bytes, buckets: bytes = b"buckets") -> bool:
        folded = b"v" * 6 + struct.pack("<I", len(buckets)) + buckets
        return bool(self.run("fold", [PREFIX + key], bytes(6), tail, folded))

    def prepare(self) -> None:
        self.admin.call("FLUSHALL")
        self.send("before", BEFORE)
        keys = [PREFIX + CARD, f"{PREFIX}{CARD}r", f"{CURSORS}e"]
        self.run("read", keys, "own", "", "payment", "reserved", 600_000)

    def state(self) -> dict[bytes, object]:
        """Returns each key's content, and whether it expires."""
        state: dict[bytes, object] = {}
        for key in self.admin.call("KEYS", "*[^b]"):
            reads = {b"string": ["GET", key], b"hash": ["HGETALL", key], b"zset": ["ZRANGE", key, 0, -1]}
            state[key] = (self.admin.call(*reads[self.admin.call("TYPE", key)]), self.admin.call("PTTL", key) > 0)
        return state

    def finish(self) -> dict[bytes, object]:
        # A node of any release may read or fold a key before the next write.
        is_committed = self.admin.call("HEXISTS", CURSORS, "own")
        for key in [CARD, SHOP, NEW, CARD + PAIR]:
            content = self.admin.call("GET", PREFIX + key) or b""
            require(content.count(b"payment") == is_committed, f"the key {key} and the cursor disagree")

        self.send("other", OF_OTHER_NODE)
        self.send("own", BATCH)
        return self.state()


def check_failed_commands(lane: Lane) -> None:
    # The batch lands after that of the other node, or before it if its cursor has moved.
    lane.prepare()
    right = [lane.finish()]
    lane.prepare()
    lane.send("own", BATCH)
    right.append(lane.finish())
    require(lane.content(CARD).count(b"series") == lane.content(SHOP).count(b"series") == 1, "a table is repeated")
    require(lane.content(CARD).count(b"payment") == 1 and b"old" not in lane.content(ERASED), "a wrong content")

    # The second call has the keys that the first has asked for.
    for call in range(2):
        for command in itertools.count(1):
            lane.prepare()
            if lane.send("own", BATCH, command, call):
                break
            require(lane.finish() in right, f"command {command} of call {call} cannot be repeated")

    # The undoing needs permissions too, so any two may be missing.
    rules = [rule for rule in documented_user("") if rule.startswith("+")]
    for missing in itertools.combinations_with_replacement(rules, 2):
        lane.prepare()
        lane.admin.call("ACL", "SETUSER", "verdict", *(f"-{rule[1:]}" for rule in missing))
        for _ in range(3):
            with suppress(ServerError):
                lane.send("own", BATCH)
        lane.admin.call("ACL", "SETUSER", "verdict", *missing)
        require(lane.finish() in right, f"a write without {missing} cannot be repeated")

    # A large key takes an append without the SET that would undo it.
    lane.prepare()
    lane.admin.call("ACL", "SETUSER", "verdict", "-set")
    with suppress(ServerError):
        lane.send("own", [Entry(SHOP, "payment"), Entry(CARD, "payment")])
    lane.admin.call("ACL", "SETUSER", "verdict", "+set")
    require(lane.finish() == right[0], "a write begins though it cannot be undone")


def check_folds(lane: Lane) -> None:
    lane.prepare()
    tail = lane.content(CARD)[16:]
    lane.send("own", [Entry(CARD, "meanwhile")])
    require(lane.fold(CARD, tail) and not lane.fold(CARD, tail), "a fold does not happen once")
    require(lane.content(CARD)[16:] == b"buckets" + lane.encode(Entry(CARD, "meanwhile")), "a fold loses an entry")


def check_erasures(lane: Lane) -> None:
    """After a loss, each member sends an erasure again, and a later payment can arrive before them."""
    lane.prepare()
    lane.fold(ERASED, lane.content(ERASED)[16:])
    lane.send("pairs", [Entry(f"{ERASED}{number:016x}", "old", 50) for number in range(2500)])
    for member in ["one", "two"]:
        lane.send(member, [Entry(ERASED, "mark", 100, ERASES)])
    require(b"mark" in lane.content(ERASED), "a second erasure hides the loss of a payment")
    require(not lane.admin.call("KEYS", f"{PREFIX}{ERASED}?*"), "an erasure leaves pairs")

    # A window over `ever` gets events of any age from a refill.
    lane.prepare()
    ancient = Entry(NEW, "payment", -700 * DAY_MS)
    lane.send("one", [ancient, Entry(NEW, "mark", -600 * DAY_MS, ERASES), Entry(ERASED, "mark", 100, ERASES)])
    lane.send("two", [ancient])
    require(not lane.admin.call("EXISTS", PREFIX + NEW), "a refill brings back a unit that was erased long ago")

    lane.admin.call("SET", f"{CURSORS}b", lane.start_ms - 600 * DAY_MS)
    lane.send("three", [Entry(ERASED, "mark", 100, ERASES)])
    require(lane.admin.call("ZCARD", f"{CURSORS}e") == 1, "an old lane keeps all erasures")


def check_late_erasures(lane: Lane) -> None:
    """An erasure keeps what was received after it. Each member has its own time for the same erasure."""
    new = Entry(NEW, "new payment")
    for oldest, newest, kept in [(10, 100, "new"), (102, 150, "buckets new"), (100, 150, "mark")]:
        lane.prepare()
        lane.send("own", [Entry(NEW, "old", 50, table="old table"), Entry(NEW, "old payment", 101), new])
        times = b"".join((lane.start_ms + time).to_bytes(6, "little") for time in [oldest, newest])
        lane.fold(NEW, b"", b"\2" + times + b"buckets")
        for ordered in [100, 101]:
            lane.send(f"member {ordered}", [Entry(NEW, "mark", ordered, ERASES)])

        content = lane.content(NEW)
        found = " ".join(word for word in ["old", "buckets", "new", "mark"] if word.encode() in content)
        require(found == kept, f"with buckets from {oldest} to {newest}, an erasure leaves {found}")
        require(kept == "mark" or content.endswith(b"series" + lane.encode(new)), "an entry has lost its table")

    lane.prepare()
    lane.send("pairs", [Entry(f"{NEW}{number:016x}", "pair", 50 + number % 2 * 100) for number in range(5000)])
    for ordered, keys in [(100, 2501), (200, 0)]:
        lane.send(f"member {ordered}", [Entry(NEW, "mark", ordered, ERASES)])
        require(len(lane.admin.call("KEYS", f"{PREFIX}{NEW}*")) == keys, f"the erasure at {ordered} leaves wrong pairs")

    lane.send("fast clock", [Entry(NEW, "payment", DAY_MS)])
    now = (int(lane.admin.call("TIME")[0]) + 1) * 1000 - lane.start_ms
    lane.send("right clock", [Entry(NEW, "mark", now, ERASES)])
    require(b"payment" not in lane.content(NEW), "an erasure keeps the payment of a node whose clock is ahead")


def check_scripts() -> None:
    with empty_server() as admin:
        lane = Lane(admin)
        check_failed_commands(lane)
        check_folds(lane)
        check_erasures(lane)
        check_late_erasures(lane)
    print("ok: a write can be repeated after each of its commands", flush=True)
