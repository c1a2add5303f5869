"""The calls of both clients."""

import datetime
import functools
import os
import time
import urllib.parse
import uuid
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, NotRequired, TypedDict, cast, get_args

from verdict import _frames, _replies, errors, types
from verdict._json import dumps, to_plain, to_text
from verdict._operation import operation
from verdict._retries import PAUSE_MAX_S, Nodes, Steps

if TYPE_CHECKING:
    import pandas

Time = datetime.datetime | str
DECISION_DEADLINE_S = 5.0
PAGE_MAX = 1_000
POLL_S = 0.2


class Decision(types.Decision):
    """A node's decision. It has `replayed` if the node repeated its response to an earlier request with this id."""

    replayed: NotRequired[bool]


class Fallback(TypedDict):
    """The caller's own outcome, where no node decided in time. A node may still have a record of the request."""

    decision_id: None
    request_id: str
    outcome: types.Outcome
    reasons: list[types.Reason]
    degraded: list[str]
    error: str


def _path(template: str, *segments: object, **query: object) -> str:
    """Fills a path, so that each value stays one segment or one parameter."""
    names = [to_text(segment) for segment in segments]
    if any(name in ("", ".", "..") for name in names):
        raise ValueError(f"{segments} has an empty name, or one of only dots")
    pairs = [(name, to_text(value)) for name, value in query.items() if value is not None]
    path = template.format(*(urllib.parse.quote(name, safe="") for name in names))
    return f"{path}?{urllib.parse.urlencode(pairs, quote_via=urllib.parse.quote)}" if pairs else path


def _present(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def _find_unsendable(items: Sequence[object]) -> dict[int, errors.InvalidRequest]:
    """Returns the error of each item that has no JSON, by position."""
    found = {}
    for at, item in enumerate(items):
        try:
            dumps(item)
        except (TypeError, ValueError) as error:
            found[at] = errors.InvalidRequest(str(error))
    return found


def _check_fallback(outcome: str | None) -> None:
    """A wrong one would otherwise first show in an outage."""
    if outcome is not None and outcome not in get_args(types.Outcome):
        raise ValueError(f"the fallback is one of {get_args(types.Outcome)}, not {outcome!r}")


def _fallback(outcome: types.Outcome, request_id: str, error: Exception) -> Fallback:
    degraded = ["client_fallback"]
    return Fallback(
        decision_id=None, request_id=request_id, outcome=outcome, reasons=[], degraded=degraded, error=str(error)
    )


def _new_id() -> str:
    return str(uuid.uuid4())


def _with_id(item: Mapping[str, object], name: str) -> dict[str, object]:
    """A data frame has NaN where a row has no id."""
    is_absent = to_plain(item.get(name)) is None
    return {**item, name: _new_id()} if is_absent else {**item}


def _lease(case: types.Case) -> str | None:
    return case["lease"]["id"] if case["lease"] else None


class Calls:
    """The methods of `Client` and `AsyncClient`."""

    def __init__(
        self, nodes: str | Sequence[str] | None, api_key: str | None, timeout: float, ca: str | os.PathLike[str] | None
    ) -> None:
        nodes = os.environ.get("VERDICT_URL", "http://127.0.0.1:7700") if nodes is None else nodes
        urls = [url.strip() for url in nodes.split(",")] if isinstance(nodes, str) else nodes
        api_key = (os.environ.get("VERDICT_API_KEY", "") if api_key is None else api_key).strip()
        if not api_key:
            raise ValueError("pass api_key, or set VERDICT_API_KEY")
        self._nodes, self._timeout, self._ca = Nodes(urls, api_key), timeout, ca

    @property
    def min_revision(self) -> int:
        """The revision that a node must have for this client. Its own changes raise it."""
        return self._nodes.min_revision

    @min_revision.setter
    def min_revision(self, revision: int) -> None:
        self._nodes.min_revision = revision

    def _send(
        self, method: str, path: str, body: object = None, *, has: str | None, is_repeatable: bool = True
    ) -> Steps[Any]:
        """`has` names a field that each response of this route has."""
        read = functools.partial(_replies.read_object, has)
        return self._nodes.send(method, path, body, time.monotonic() + self._timeout, read, is_repeatable)

    def _write(self, path: str, body: object) -> Steps[Any]:
        written = yield from self._send("POST", path, body, has="revision")
        # Between these lines is no call, at which another thread could raise the revision further.
        if self._nodes.min_revision < written["revision"]:
            self._nodes.min_revision = written["revision"]
        return written

    @operation
    def request(self, method: Literal["GET", "POST", "DELETE"], path: str, body: object = None) -> Steps[Any]:
        """Calls any route. It repeats only a GET, or a request that no node has processed."""
        if not path.startswith("/"):
            raise ValueError("a path begins with /")
        return self._send(method, path, body, has=None, is_repeatable=method == "GET")

    @operation
    def decide(
        self,
        flow: str,
        input: Mapping[str, object],
        *,
        request_id: str | None = None,
        unit: str | None = None,
        as_of: Time | None = None,
        test: bool = False,
        deadline: float = DECISION_DEADLINE_S,
        fallback: types.Outcome | None = None,
    ) -> Steps[Decision | Fallback]:
        """Returns a decision. If no node gives one within `deadline` seconds, it returns the fallback or raises."""
        _check_fallback(fallback)
        request_id = _new_id() if to_plain(request_id) is None else cast(str, request_id)
        body = _present(input=dict(input), request_id=request_id, unit=unit, as_of=as_of, test=test or None)
        path, until = _path("/v1/decisions/{}", flow), time.monotonic() + deadline
        read = functools.partial(_replies.read_decision, flow, request_id)
        try:
            return cast(Decision, (yield from self._nodes.send("POST", path, body, until, read)))
        except errors.Unavailable as error:
            if fallback is None:
                raise
            return _fallback(fallback, request_id, error)

    @operation
    def decide_batch(
        self,
        flow: str,
        requests: Iterable[types.DecisionRequest],
        *,
        deadline: float | None = None,
        fallback: types.Outcome | None = None,
    ) -> Steps[list[types.Decision | Fallback | errors.VerdictError]]:
        """Returns a result for each request, in order. The result of a request that fails is its error."""
        _check_fallback(fallback)
        items = [{**request, "request_id": to_plain(request.get("request_id")) or _new_id()} for request in requests]
        until = time.monotonic() + (self._timeout if deadline is None else deadline)
        path, results = _path("/v1/decisions/{}:batch", flow), dict[int, Any]()
        unsendable = _find_unsendable(items)
        waiting = [at for at in range(len(items)) if at not in unsendable]
        while waiting:
            sent = [items[at] for at in waiting]
            read = functools.partial(_replies.read_batch, flow, [item["request_id"] for item in sent])
            try:
                page = yield from self._nodes.send("POST", path, {"items": sent}, until, read)
            except errors.Unavailable as error:
                if fallback is None and not results:
                    raise
                results |= dict.fromkeys(waiting, error)
                break
            results.update(zip(waiting, page, strict=True))
            waiting = [at for at in waiting if isinstance(results[at], errors.Unavailable)]
            if not waiting or time.monotonic() + PAUSE_MAX_S >= until:
                break
            yield PAUSE_MAX_S
        if fallback is not None:
            results |= {at: _fallback(fallback, str(items[at]["request_id"]), results[at]) for at in waiting}
        results.update(unsendable)
        return [results[at] for at in range(len(items))]

    @operation
    def report_outcomes(self, outcomes: Iterable[Mapping[str, object]]) -> Steps[types.OutcomesResponse]:
        """Reports what became of decisions. An outcome without an `id` gets one, which the retries share.

        If the node refuses some outcomes, it records the others, and the error names the refused ones.
        """
        items = [_with_id(outcome, "id") for outcome in outcomes]
        read = functools.partial(_replies.read_outcomes, [item["id"] for item in items])
        body, until = {"outcomes": items}, time.monotonic() + self._timeout
        result: types.OutcomesResponse = yield from self._nodes.send(
            "POST", "/v1/outcomes?partial=true", body, until, read
        )
        return result

    @operation
    def explain(self, decision_id: str) -> Steps[types.ExplainedDecision]:
        """Returns a stored decision with its explanation and its outcomes."""
        return self._send("GET", _path("/v1/decisions/{}", decision_id), has="decision_id")

    def _pages(
        self, kind: str, limit: int | None, partial: bool, fields: Mapping[str, object] | None, filters: dict[str, Any]
    ) -> Steps[list[Any]]:
        query = {"scope": "cluster", **filters}
        query |= {f"field.{to_text(name)}": value for name, value in (fields or {}).items()}
        found: list[Any] = []
        while limit is None or len(found) < limit:
            size = PAGE_MAX if limit is None else min(PAGE_MAX, limit - len(found))
            page = yield from self._send("GET", _path("/v1/{}", kind, **query, limit=size), has=kind)
            gaps = {name: page[name] for name in ("missing", "flows_left_out", "unreadable") if page.get(name)}
            if gaps and not partial:
                raise errors.Incomplete(f"the search lacks records: {gaps}. Pass partial=True to get the others")
            found += page[kind]
            if page.get("next") is None:
                break
            query["cursor"] = page["next"]
        return found

    def _read_flow(self, flow: str, revision: int | None) -> Steps[Any]:
        return self._send("GET", _path("/v1/objects/flow/{}", flow, revision=revision), has="body")

    @operation
    def search(
        self,
        /,
        *,
        limit: int | None = 100,
        fields: Mapping[str, object] | None = None,
        partial: bool = False,
        **filters: object,
    ) -> Steps[list[types.FoundDecision]]:
        """Returns decisions of all nodes, newest first. The filters are the parameters of `GET /v1/decisions`."""
        return self._pages("decisions", limit, partial, fields, {"input": True, **filters})

    @operation
    def search_frame(
        self,
        /,
        *,
        limit: int | None = None,
        fields: Mapping[str, object] | None = None,
        partial: bool = False,
        **filters: object,
    ) -> "Steps[pandas.DataFrame]":
        """Returns a search as a data frame, with a column for each field of the input."""
        found = yield from self._pages("decisions", limit, partial, fields, {**filters, "input": True})
        own = [*_frames.DECISION_COLUMNS, "flow", "request_id", "unit", "score", "reasons", "label", "revision"]
        kinds = yield from _frames.find_types(found, self._read_flow)
        return _frames.frame(_frames.merge(found, own, ["input"]), own, kinds)

    @operation
    def features(
        self, /, flow: str, *, limit: int | None = None, partial: bool = False, **filters: object
    ) -> "Steps[pandas.DataFrame]":
        """Returns the input, windows and features that each decision had, and its label as 1, 0 or missing."""
        records = yield from self._pages("records", limit, partial, None, {**filters, "flow": flow})
        # A record has its outcomes. The node computes the label only for a search.
        labelled = {**filters, "flow": flow, "input": True}
        if records:
            labelled["until"] = datetime.datetime.fromisoformat(records[0]["at"]) + datetime.timedelta(milliseconds=1)
            labelled["since"] = records[-1]["at"]
        found = yield from self._pages("decisions", None if records else 0, partial, None, labelled)
        labels = {it["decision_id"]: {"positive": 1, "negative": 0}.get(it.get("label")) for it in found}
        rows = [{**it["decision"], **it, "label": labels.get(it["decision"]["decision_id"])} for it in records]
        own = [*_frames.DECISION_COLUMNS, "as_of", "label"]
        kinds = yield from _frames.find_types(rows, self._read_flow)
        return _frames.frame(_frames.merge(rows, own, ["input", "windows", "features"]), own, kinds)

    @operation
    def stream(
        self, /, kind: Literal["resolutions", "decisions", "outcomes"], cursor: str | None = None, **filters: object
    ) -> Steps[types.StreamPage]:
        """Returns what came after a cursor. Store the page's `cursor` once you have handled its items."""
        return self._send("GET", _path("/v1/streams/{}", kind, cursor=cursor, **filters), has="cursor")

    @operation
    def cases(
        self, queue: str | None = None, *, state: Literal["open", "resolved"] = "open", limit: int | None = 50
    ) -> Steps[list[types.Case]]:
        """Returns cases in the order of their queue, or the newest resolved ones. `limit=None` returns all."""
        return self._pages("cases", limit, False, None, {"scope": None, "queue": queue, "state": state})

    @operation
    def next_case(self, queue: str | None = None) -> Steps[types.Case | None]:
        """Takes the next case with a lease."""
        taken: types.NextCase = yield from self._send(
            "POST", "/v1/cases:next", {"queue": queue, "request_id": _new_id()}, has="case"
        )
        return taken["case"]

    @operation
    def case_context(self, case: types.Case) -> Steps[types.CaseContext]:
        """Returns a case with its decision, the unit's history, its notes and similar cases."""
        return self._send("GET", _path("/v1/cases/{}/context", case["id"]), has="case")

    @operation
    def take_case(self, case: types.Case) -> Steps[types.Case]:
        """Takes a case, or extends the lease."""
        return self._send("POST", _path("/v1/cases/{}:take", case["id"]), {"request_id": _new_id()}, has="queue")

    @operation
    def release_case(self, case: types.Case) -> Steps[types.Case]:
        """Returns a case to its queue."""
        return self._send("POST", _path("/v1/cases/{}:release", case["id"]), {"lease": _lease(case)}, has="queue")

    @operation
    def escalate_case(self, case: types.Case) -> Steps[types.Case]:
        """Passes a case on."""
        return self._send("POST", _path("/v1/cases/{}:escalate", case["id"]), {"lease": _lease(case)}, has="queue")

    @operation
    def resolve_case(
        self,
        case: types.Case,
        reason: str,
        *,
        listing: types.Listing | None = None,
        dismiss: list[types.HitChoice] | None = None,
        code: str | None = None,
    ) -> Steps[types.Case]:
        """Reviews a case. It fails if a decision has joined since `case` was read."""
        body = _present(reason=reason, lease=_lease(case), decisions_seen=len(case["decisions"]), list=listing)
        body |= _present(dismiss=dismiss, code=code)
        return self._send("POST", _path("/v1/cases/{}:resolve", case["id"]), body, has="queue")

    @operation
    def add_note(self, case: types.Case, text: str) -> Steps[types.CaseNote]:
        """Adds a note to a case."""
        path = _path("/v1/cases/{}/notes", case["id"])
        return self._send("POST", path, {"text": text}, has="text", is_repeatable=False)

    @operation
    def read_file(self, kind: types.ObjectKind, name: str) -> Steps[types.ObjectFile]:
        """Returns an object of the catalogue as the text of its file."""
        return self._send("GET", _path("/v1/files/{}/{}", kind, name), has="text")

    @operation
    def check(self, objects: Sequence[types.DraftObject]) -> Steps[types.DraftCheck]:
        """Compiles and tests edited objects. Without faults, the result has their `changes`."""
        return self._send("POST", "/v1/checks", {"objects": objects}, has="faults")

    @operation
    def change(self, changes: Sequence[types.ObjectChange], why: str) -> Steps[types.Applied]:
        """Publishes changes. Later calls of this client see them, at whichever node."""
        return self._write("/v1/changes", {"request_id": _new_id(), "why": why, "changes": changes})

    @operation
    def save_draft(self, name: str, changes: Sequence[types.ObjectChange], why: str) -> Steps[types.DraftView]:
        """Saves changes for a person to approve and publish."""
        return self._write(_path("/v1/drafts/{}", name), {"why": why, "changes": changes})

    def _backtest(self, body: object, wait: float) -> Steps[types.BacktestJob]:
        job: types.BacktestJob = yield from self._send("POST", "/v1/backtests", body, has="state", is_repeatable=False)
        path, until = _path("/v1/backtests/{}", job["id"]), time.monotonic() + wait
        while job["state"] in ("queued", "running"):
            if time.monotonic() > until:
                yield from self._send("POST", f"{path}:cancel", has=None)
                raise errors.BacktestFailed(f"the backtest took more than {wait} s, and is cancelled")
            yield POLL_S
            job = yield from self._send("GET", path, has="state")
        if job["state"] != "done":
            raise errors.BacktestFailed(job["error"] or f"the backtest is {job['state']}")
        return job

    @operation
    def backtest(
        self, /, flow: str, changes: Sequence[types.ObjectChange] = (), *, wait: float = 3600, **options: object
    ) -> Steps[types.BacktestJob]:
        """Decides the stored decisions again under changes. The options are the fields of `POST /v1/backtests`."""
        return self._backtest(_present(flow=flow, changes=changes, **options), wait)

    @operation
    def backtest_frame(
        self, /, flow: str, changes: Sequence[types.ObjectChange] = (), *, wait: float = 3600, **options: object
    ) -> "Steps[pandas.DataFrame]":
        """Returns a backtest with a row for each decision. `frame.attrs["report"]` has the totals."""
        job = yield from self._backtest(_present(flow=flow, changes=changes, **options, rows=True), wait)
        page: types.BacktestRows = {"columns": [], "rows": [], "next": 0}
        rows = []
        while page["next"] is not None:
            path = _path("/v1/backtests/{}/rows", job["id"], offset=page["next"])
            page = yield from self._send("GET", path, has="rows")
            rows += page["rows"]
        fields = yield from _frames.read_types(job["flow"], job["revision"], self._read_flow)
        kinds = {name: {kind} for name, kind in fields.items()}
        frame = _frames.frame(rows, _frames.BACKTEST_COLUMNS, kinds, page["columns"])
        frame.attrs["report"] = job["report"]
        return frame
