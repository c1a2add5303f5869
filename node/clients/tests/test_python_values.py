"""What only the client for Python must get right: its types, its resolver, and mocks."""

import asyncio
import datetime
import email.headerregistry
import enum
import ipaddress
import json
import os
import pickle
import socket
import subprocess
import sys
import threading
from contextlib import closing
from decimal import Decimal
from typing import Any
from unittest import mock

import drivers
import numpy
import pandas
import pytest
from conftest import DECIDED, Server, eventually

import verdict


class Channel(enum.Enum):
    WEB = "web"


class Name(str, enum.Enum):  # noqa: UP042 - str() of this older form is not its value.
    PAY = "pay"


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (numpy.float32(19.99), 19.99),
        (numpy.array([19.99, numpy.nan], dtype="float32"), [19.99, None]),
        (pandas.Series([19.99], dtype="float32"), [19.99]),
        (pandas.array([19.99, None], dtype="Float32"), [19.99, None]),
        (numpy.ma.array([1, 2], mask=[False, True]), [1, None]),
        (numpy.array(7), 7),
        (numpy.int64(2**62 + 1), 2**62 + 1),
        (numpy.bool_(True), True),
        (numpy.datetime64("2026-01-31T12:00:00.250000000"), "2026-01-31T12:00:00.250000+00:00"),
        (numpy.array(["2026-01-31", "NaT"], dtype="datetime64[D]"), ["2026-01-31", None]),
        (pandas.Timestamp("2026-01-31T12:00", tz="UTC"), "2026-01-31T12:00:00+00:00"),
        (pandas.Categorical(["a", None]), ["a", None]),
        (pandas.Index(["a"]), ["a"]),
        (pandas.NaT, None),
        (Channel.WEB, "web"),
        ({Name.PAY: Name.PAY}, {"pay": "pay"}),
        (ipaddress.ip_address("2001:DB8::1"), "2001:db8::1"),
        (ipaddress.ip_network("192.0.2.0/24"), "192.0.2.0/24"),
        (email.headerregistry.Address("Anna", "anna", "shop.example"), "anna@shop.example"),
        ({"b": 1, "a": 2}.keys(), ["a", "b"]),
        (Decimal("NaN"), None),
    ],
)
def test_a_value_is_sent_as_a_person_means_it(value: object, expected: object) -> None:
    with Server(lambda _: DECIDED) as node, verdict.Client(node.url, "key") as client:
        client.decide(Name.PAY, {"value": value})
    assert node.seen[0].path == "/v1/decisions/pay"
    assert repr(json.loads(node.seen[0].body)["input"]["value"]) == repr(expected)


@pytest.mark.parametrize("value", [numpy.timedelta64(5, "ns"), datetime.timedelta(1), b"raw", object()])
def test_a_value_without_one_meaning_is_refused(value: object) -> None:
    with Server(lambda _: DECIDED) as node, verdict.Client(node.url, "key") as client, pytest.raises(TypeError):
        client.decide("pay", {"value": value}, fallback="review")


def test_an_item_without_json_does_not_fail_its_batch() -> None:
    response = 200, {}, b'{"items": [{"decision_id": "d", "request_id": "b", "outcome": "approve"}]}'
    items: Any = [{"input": {"ratio": float("inf")}}, {"request_id": "b", "input": {}}]
    with Server(lambda _: response) as node, verdict.Client(node.url, "key") as client:
        refused, decided = client.decide_batch("pay", items)
    assert isinstance(refused, verdict.errors.InvalidRequest)
    assert isinstance(decided, dict)
    assert decided["outcome"] == "approve"


def test_a_retry_from_another_process_has_the_same_body() -> None:
    program = "import sys, verdict; verdict.Client(sys.argv[1], 'k').decide('f', {'a': set('abcdefg')}, request_id='r')"
    with Server(lambda _: DECIDED) as node:
        for seed in "12":
            subprocess.check_call([sys.executable, "-c", program, node.url], env={**os.environ, "PYTHONHASHSEED": seed})
    assert node.seen[0].body == node.seen[1].body


@pytest.mark.parametrize("driver", [drivers.Python, drivers.AsyncPython])
def test_a_call_ends_while_its_resolver_hangs_and_sends_nothing_later(
    driver: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolve, has_returned = socket.getaddrinfo, threading.Event()

    def resolve_late(*values: Any, **named: Any) -> Any:
        assert has_returned.wait(60), "the call waits for its resolver"
        return resolve(*values, **named)

    with Server(lambda _: DECIDED) as node, closing(driver([f"http://localhost:{node.server_port}"], "key")) as call:
        monkeypatch.setattr(socket, "getaddrinfo", resolve_late)
        assert call("decide", "pay", {}, deadline=0.2, fallback="review")["outcome"] == "review"
        has_returned.set()
        eventually(lambda: all(thread.name != "verdict" for thread in threading.enumerate()))
        assert call("decide", "later", {})["outcome"] == "approve"
    assert [it.path for it in node.seen] == ["/v1/decisions/later"]


def test_mocks_have_the_methods_of_their_client() -> None:
    blocking = mock.create_autospec(verdict.Client, instance=True)
    blocking.decide("pay", {}, fallback="review")
    blocking.decide.assert_called_once_with("pay", {}, fallback="review")
    with pytest.raises(TypeError):
        blocking.decide("pay", {}, falback="review")
    for awaited in (mock.AsyncMock(spec=verdict.AsyncClient), mock.create_autospec(verdict.AsyncClient)()):
        awaited.decide.return_value = {"outcome": "approve"}
        assert asyncio.run(awaited.decide("pay", {})) == {"outcome": "approve"}


def test_an_error_keeps_its_refused_outcomes_on_the_way_to_another_process() -> None:
    refusal = {"index": 0, "code": "VD0408", "message": "no"}
    response = 200, {}, json.dumps({"outcomes": [], "refused": [refusal]}).encode()
    with (
        Server(lambda _: response) as node,
        verdict.Client(node.url, "key") as client,
        pytest.raises(verdict.errors.InvalidRequest) as caught,
    ):
        client.report_outcomes([{"id": "o"}])
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (copy.code, copy.refused) == ("VD0408", [{**refusal, "id": "o"}])
