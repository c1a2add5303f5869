"""One set of scenarios for the clients in Python, async Python and TypeScript. The last one kills a node."""

import json
import os
import signal
import socket
import threading
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from decimal import Decimal

import drivers
import pytest
from conftest import SECRET, Server, eventually, put, rules

from verdict import errors

DECIDED = (200, {}, b'{"decision_id":"d","outcome":"approve"}')


@pytest.fixture(params=drivers.ALL)
def connect(request):
    with ExitStack() as stack:
        yield lambda nodes, key="key": stack.enter_context(closing(request.param(nodes, key)))


@pytest.fixture
def call(connect, cluster):
    return connect(cluster.urls, cluster.key)


@pytest.fixture
def card():
    return f"c/{uuid.uuid4()}&?é"


def problem(status, code, **headers):
    return status, headers, json.dumps({"status": status, "code": code, "detail": "no", "faults": []}).encode()


def in_turn(*responses):
    remaining = list(responses)
    return lambda _: remaining.pop(0)


def test_a_decision_is_made_once_labelled_found_and_explained(call, card):
    first, again = (call("decide", "pay", {"card": card, "amount": 5}, request_id=card) for _ in range(2))
    assert (first["outcome"], again["decision_id"]) == ("approve", first["decision_id"])
    outcome = {"decision_id": first["decision_id"], "metric": "chargeback", "value": True}
    assert call("report_outcomes", [outcome])["outcomes"][0]["state"] == "recorded"
    found = eventually(lambda: call("search", flow="pay", label="positive", fields={"card": card}))
    assert [it["input"] for it in found] == [{"card": card, "amount": 5}]
    assert call("explain", first["decision_id"])["observed"][0]["metric"] == "chargeback"


def test_decimals_and_long_numbers_keep_every_digit(call, card):
    exact, serial = Decimal("0.1234567890123456789"), 2**63 - 1
    values = {"card": card, "serial": serial, "note": '"12345678901234567890" \\'}
    assert call("decide", "pay", {**values, "amount": exact + Decimal("1e-19")})["outcome"] == "approve"
    assert call("decide", "pay", {**values, "amount": exact})["outcome"] == "decline"
    found = call("search", unit=card, outcome="decline")
    assert [it["input"] for it in found] == [{**values, "amount": str(exact)}]


def test_a_batch_keeps_its_order_and_a_search_follows_its_pages(call, card):
    requests = [{"input": {"card": card, "amount": amount}} for amount in [1, "much", *[2] * 1001]]
    results = call("decide_batch", "pay", requests)
    assert [type(it) for it in results[:3]] == [dict, errors.InputInvalid, dict]
    found = call("search", unit=card, limit=2000)
    assert sorted(it["decision_id"] for it in found) == sorted(it["decision_id"] for it in [results[0], *results[2:]])
    assert len(call("search", unit=card, limit=3)) == 3


def test_codes_are_exceptions_that_no_fallback_hides(call, connect, cluster, card):
    with pytest.raises(errors.InputInvalid) as caught:
        call("decide", "pay", {"amount": "much"}, fallback="review")
    assert (caught.value.code, caught.value.status, caught.value.faults[0]["path"]) == ("VD0402", 400, "input.amount")
    with pytest.raises(errors.FlowNotFound):
        call("decide", "../changes?x", {})
    call("decide", "pay", {"amount": 1}, request_id=card)
    with pytest.raises(errors.RequestIdConflict):
        call("decide", "pay", {"amount": 2}, request_id=card)
    with pytest.raises(errors.Unauthenticated):
        connect(cluster.urls, "vk_unknown")("decide", "pay", {})
    with pytest.raises(ValueError, match="fallback is one of"):
        call("decide", "pay", {}, fallback="aprove")
    with pytest.raises(ValueError, match="dots"):
        call("explain", "..")


def test_a_case_is_worked_and_its_webhook_is_verified(call, cluster, card):
    decided = call("decide", "pay", {"card": card, "amount": 5000})["decision_id"]
    eventually(lambda: call("cases", "desk"))
    cursor = call("stream", "resolutions", "now")["cursor"]
    assert call("release_case", call("next_case", "desk"))["lease"] is None
    case = call("take_case", call("next_case", "desk"))
    call("add_note", case, "called")
    assert [note["text"] for note in call("case_context", case)["notes"]] == ["called"]
    assert call("resolve_case", case, "fraud")["state"] == "resolved"
    assert call("next_case", "desk") is None
    assert [it["decisions"] for it in call("stream", "resolutions", cursor)["items"]] == [[decided]]
    [hook, *_] = eventually(lambda: [it for it in cluster.receiver.seen if decided.encode() in it.body])
    assert call("verify_webhook", SECRET, hook.body, hook.headers)["data"]["id"] == case["id"]
    with pytest.raises(errors.WebhookInvalid):
        call("verify_webhook", SECRET, hook.body.replace(b"fraud", b"legit"), hook.headers)


def test_an_edit_is_checked_backtested_and_saved(call):
    flow = f"f{uuid.uuid4().hex}"
    rule = {"id": "large", "when": "amount > 1000", "then": {"outcome": "decline"}}
    definition = {"flow": flow, "fields": {"amount": {"type": "int"}}, "rules": [flow], "score": {"base": 200}}
    call(
        "change",
        [put("flow", flow, definition), put("rule_set", flow, {"rule_set": flow, "flow": flow, "rules": [rule]})],
        "a test",
    )
    call("decide_batch", flow, [{"input": {"amount": amount}} for amount in (5, 500, 5000)])
    file = call("read_file", "rule_set", flow)
    edit = {"kind": "rule_set", "name": flow, "revision": file["revision"]}
    assert call("check", [{**edit, "text": file["text"].replace("amount", "amuont")}])["faults"]
    changes = call("check", [{**edit, "text": file["text"].replace("1000", "100")}])["changes"]
    assert call("backtest", flow, changes)["report"]["changed"] == 1
    assert len(call("backtest_frame", flow, changes)) == 3
    assert call("save_draft", flow, changes, "stricter")["state"] == "ready"


def test_a_lost_response_is_asked_for_again_and_counts_once(connect, cluster, card):
    def forward(request):
        headers = {name: request.headers[name] for name in ("Authorization", "Content-Type")}
        body = urllib.request.urlopen(
            urllib.request.Request(cluster.urls[0] + request.path, request.body, headers)
        ).read()
        return (200, {}, body) if len(proxy.seen) == 3 else None

    with Server(forward) as proxy:
        decision = connect([proxy.url], cluster.key)("decide", "pay", {"card": card}, deadline=30)
    assert [it["decision_id"] for it in cluster.client.search(unit=card)] == [decision["decision_id"]]


def test_a_client_asks_for_its_own_change_until_a_restore_has_lost_it(connect):
    responses = [(200, {}, b'{"revision":7}'), problem(412, "VD0809"), DECIDED, problem(410, "VD0615"), DECIDED]
    with Server(in_turn(*responses)) as node:
        call = connect([node.url])
        call("change", [rules()], "why")
        assert [call("decide", "pay", {})["outcome"] for _ in range(2)] == ["approve"] * 2
    assert [it.headers.get("X-Verdict-Min-Revision") for it in node.seen] == [None, "7", "7", "7", None]


def test_retry_after_is_obeyed_or_ends_a_shorter_deadline(connect):
    refusals = [problem(429, "VD0826", **{"Retry-After": seconds}) for seconds in (1, 3600)]
    with Server(respond := in_turn(refusals[0], DECIDED, refusals[1])) as one, Server(respond) as other:
        call = connect([one.url, other.url])
        assert call("decide", "pay", {}, deadline=30)["outcome"] == "approve"
        with pytest.raises(errors.RateExceeded):
            call("decide", "pay", {}, deadline=600)
    first, second, _ = sorted(it.at for it in one.seen + other.seen)
    assert second - first >= 0.99


def test_a_node_that_hangs_leaves_time_for_another_or_for_the_fallback(connect):
    with socket.create_server(("127.0.0.1", 0)) as silent, Server(in_turn(problem(503, "VD0811"), DECIDED)) as node:
        hanging = f"http://127.0.0.1:{silent.getsockname()[1]}"
        assert connect([hanging, node.url])("decide", "pay", {}, deadline=4)["outcome"] == "approve"
        call = connect([hanging])
        decision = call("decide", "pay", {}, request_id="r", deadline=0.2, fallback="challenge")
        assert (decision["outcome"], decision["decision_id"], decision["request_id"]) == ("challenge", None, "r")
        assert call("decide_batch", "pay", [{"input": {}}], deadline=0.2, fallback="review")[0]["outcome"] == "review"
        with pytest.raises(errors.Unavailable, match="did not respond"):
            call("decide", "pay", {}, deadline=0.2)


def test_only_what_is_safe_is_sent_again(connect):
    first = b'{"items":[%s,%s]}' % (DECIDED[2], problem(429, "VD0804")[2])
    batches = [(502, {}, b"<html>"), (200, {}, first), (200, {}, b'{"items":[%s]}' % DECIDED[2])]
    with Server(in_turn(*batches, None)) as node:
        call = connect([node.url])
        assert [it["outcome"] for it in call("decide_batch", "pay", [{"input": {}}] * 2)] == ["approve"] * 2
        with pytest.raises(errors.Unavailable):
            call("add_note", {"id": 1}, "once")
    *sent, _ = (json.loads(it.body).get("items") for it in node.seen)
    assert sent == [sent[0], sent[0], sent[0][1:]]


def test_no_request_fails_while_the_leader_is_killed(cluster):
    """Each client gets to the doomed node first, because it is named most often."""
    leader = cluster.client.request("GET", "/v1/admin/members")["leader"]
    [doomed] = [node for node in cluster.nodes if node["id"] == leader]
    started = threading.Barrier(len(drivers.ALL) + 1, timeout=60)

    def work(driver):
        with closing(driver([doomed["http"]] * 50 + cluster.urls, cluster.key)) as call:
            for turn in range(60):
                if turn == 10:
                    started.wait()
                values = {"card": driver.__name__, "amount": 1}
                assert call("decide", "pay", values, deadline=30)["decision_id"]
            flag = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}
            applied = call("change", [put("flag", driver.__name__.lower(), flag)], "after the kill")
            assert (
                call("request", "GET", f"/v1/objects/flag/{driver.__name__.lower()}")["revision"] == applied["revision"]
            )

    with ThreadPoolExecutor() as pool:
        working = [pool.submit(work, driver) for driver in drivers.ALL]
        started.wait()
        os.kill(doomed["pid"], signal.SIGKILL)
        for result in working:
            result.result()
