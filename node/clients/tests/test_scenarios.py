"""One set of scenarios for the clients in Python, async Python and TypeScript. The last one kills a node."""

import json
import os
import signal
import socket
import threading
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from decimal import Decimal

import drivers
import pytest
from conftest import DECIDED, SECRET, Server, eventually, put, rules

from verdict import errors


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
    assert ("replayed" in first, again["replayed"]) == (False, True)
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


def decided(**fields):
    return json.dumps({"decision_id": "d", "outcome": "decline", **fields}).encode()


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (404, b"404 page not found"),
        (403, b'{"status":403,"code":"blocked","detail":"a firewall","faults":[]}'),
        (302, b""),
        (200, b"null"),
        (200, b'{"status":"ok"}'),
        (200, decided(request_id="another")),
        (200, decided(request_id=None)),
        (200, decided(request_id="r", flow="another")),
        (200, b'{"items":[]}'),
        (200, b'{"items":[%s]}' % decided(request_id="another")),
        (200, b'{"outcomes":[{"id":"another","state":"recorded"}],"unread":[]}'),
    ],
)
def test_a_foreign_response_is_a_failure_of_its_node(connect, status, body):
    responses = [(status, {}, body)] * 3 + [DECIDED, (status, {}, body), (200, {}, b'{"items":[%s]}' % DECIDED[2])]
    responses += [(status, {}, body), (200, {}, b'{"outcomes":[{"id":"o","state":"repeated"}],"unread":[]}')]
    with Server(respond := in_turn(*responses)) as one, Server(respond) as other:
        call = connect([one.url, other.url])
        assert call("decide", "pay", {}, request_id="r", deadline=30)["outcome"] == "approve"
        assert call("decide_batch", "pay", [{"input": {}, "request_id": "r"}])[0]["outcome"] == "approve"
        assert call("report_outcomes", [{"id": "o"}])["outcomes"][0]["id"] == "o"
    assert one.seen and other.seen


def test_only_a_node_can_refuse_a_request(connect, cluster):
    with Server(lambda _: (404, {}, b"404 page not found")) as proxy:
        assert connect([proxy.url])("decide", "pay", {}, deadline=0.2, fallback="review")["outcome"] == "review"
    with pytest.raises(errors.NotFound):
        connect(cluster.urls, cluster.key)("request", "POST", "/ofrep/v1/evaluate/flags/absent", {"context": {}})


@pytest.mark.parametrize("responding", [1, 2])
def test_one_address_gets_a_second_attempt_and_either_may_respond(connect, responding):
    repeated, returned = threading.Event(), threading.Event()

    def respond(request):
        number = 1 if request is node.seen[0] else 2
        if number == 2:
            repeated.set()
        (repeated if number == responding else returned).wait(60)
        return DECIDED if number == responding else None

    with Server(respond) as node:
        assert connect([node.url])("decide", "pay", {}, deadline=6)["outcome"] == "approve"
        returned.set()
    assert [it.body for it in node.seen] == [node.seen[0].body] * 2


@pytest.mark.parametrize(
    ("scheme", "start"),
    [
        ("http", b"HTTP/1.1 200 OK\r\nContent-Length: 9999\r\n\r\n"),
        ("http", b"HTTP/1.1 200 OK\r\nX-Slow: "),
        ("https", b"\x16\x03\x03\x20\x00"),
    ],
    ids=["body", "head", "handshake"],
)
def test_the_deadline_ends_a_response_that_comes_byte_by_byte(connect, scheme, start):
    returned, exhausted = threading.Event(), threading.Event()

    def trickle():
        with suppress(OSError), listener.accept()[0] as connection:
            connection.recv(65536)
            connection.sendall(start)
            for _ in range(600):
                if returned.wait(0.05):
                    return
                connection.sendall(b"a")
            exhausted.set()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=trickle, daemon=True).start()
        call = connect([f"{scheme}://127.0.0.1:{listener.getsockname()[1]}"])
        assert call("decide", "pay", {}, deadline=0.4, fallback="review")["outcome"] == "review"
        returned.set()
    assert not exhausted.is_set()


def test_half_an_emoji_gets_a_decision(call, card):
    broken = f"{card}\ud83d"
    decision = call("decide", "pay", {"card": broken}, request_id=broken)
    assert (decision["request_id"], "card" in decision["repaired_fields"]) == (f"{card}\ufffd", True)
    results = call("decide_batch", "pay", [{"input": {"card": card}}, {"input": {"card": broken}}])
    assert [it["outcome"] for it in results] == ["approve"] * 2
    assert len(call("search", unit=broken)) == 2


def test_known_outcomes_are_recorded_and_the_others_are_named(call, card):
    decision = call("decide", "pay", {"card": card}, request_id=card)
    report = {"flow": "pay", "metric": "chargeback", "value": True}
    with pytest.raises(errors.InvalidRequest, match="unseen") as caught:
        call("report_outcomes", [{**report, "id": it, "request_id": it} for it in ("unseen", card)])
    assert (caught.value.code, caught.value.faults[0]["path"]) == ("VD0408", "outcomes[0].request_id")
    assert [(it["index"], it["id"]) for it in caught.value.refused] == [(0, "unseen")]
    assert {"id": card, "state": "recorded"} in caught.value.result["outcomes"]
    assert [it["id"] for it in call("explain", decision["decision_id"])["observed"]] == [card]


def test_outcomes_wait_for_an_absent_node(connect):
    refusal = {"index": 0, "code": "VD0609", "message": "away", "retryable": True}
    away = 200, {}, json.dumps({"outcomes": [], "unread": [], "refused": [refusal]}).encode()
    recorded = 200, {}, b'{"outcomes":[{"id":"o","state":"recorded"}],"unread":[]}'
    with Server(in_turn(recorded, away, recorded)) as node:
        call = connect([node.url])
        assert [call("report_outcomes", [{"id": "o"}])["outcomes"][0]["state"] for _ in range(2)] == ["recorded"] * 2
    assert [it.path.endswith("?partial=true") for it in node.seen] == [True, True, True]


def test_a_refused_outcome_makes_its_report_invalid_whatever_its_own_code(connect):
    refusal = {"index": 0, "code": "VD0802", "message": "decision_id: of another flow", "retryable": False}
    response = 200, {}, json.dumps({"outcomes": [], "unread": [], "refused": [refusal]}).encode()
    with Server(in_turn(response)) as node, pytest.raises(errors.InvalidRequest) as caught:
        connect([node.url])("report_outcomes", [{"id": "o"}])
    assert (caught.value.code, caught.value.status, caught.value.refused[0]["code"]) == ("VD0408", 400, "VD0802")


def test_a_list_of_cases_follows_its_cursor(connect):
    pages = [b'{"cases":[{"id":1}],"next":"c"}', b'{"cases":[{"id":2}]}']
    with Server(in_turn(*[(200, {}, page) for page in pages])) as node:
        assert connect([node.url])("cases", "desk", limit=1500) == [{"id": 1}, {"id": 2}]
    assert all("limit=1000" in it.path for it in node.seen)
    assert "cursor=c" in node.seen[1].path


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
