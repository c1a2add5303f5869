"""The types of the API. scripts/make-client-types generates this file from the OpenAPI document."""

from __future__ import annotations

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict, Union

Abstention: TypeAlias = Literal[
    "ambiguous", "low_confidence", "out_of_distribution", "rule_model_conflict", "expected_unknown", "cost_budget"
]


class AccuracyReport(TypedDict):
    target: float
    answered: bool
    short_list: list[str]
    sampled: bool
    classifier: str
    threshold: float | None
    answered_share: float
    list_threshold: float | None
    labels_missing: int | None


AlertSeverity: TypeAlias = Literal["info", "warning", "critical"]


class Alternative(TypedDict):
    label: str
    confidence: float


class BacktestCosts(TypedDict):
    missed: NotRequired[float | None]
    missed_share: NotRequired[float | None]
    false_alarm: NotRequired[float | None]
    review: NotRequired[float | None]


class BacktestOptions(TypedDict):
    money: NotRequired[str | None]
    segments: NotRequired[list[str]]
    costs: NotRequired[BacktestCosts]


class BacktestProgress(TypedDict):
    records: int
    done: int
    total: int


class BacktestRows(TypedDict):
    columns: list[str]
    rows: list[dict[str, Any]]
    next: int | None


BacktestState: TypeAlias = Literal["queued", "running", "done", "failed", "cancelled"]


class BacktestTally(TypedDict):
    count: int
    positives: int
    negatives: int
    undisputed: int
    unknowable: int
    amount: float
    positive_amount: float
    negative_amount: float


BaseKind: TypeAlias = Literal["catalogue", "history", "approve"]


CaseState: TypeAlias = Literal["open", "second_review", "disputed", "resolved"]


Category: TypeAlias = Literal["illegal", "prohibited", "high_risk", "tbml", "sanctions", "fraud"]


UnlabelledAlarm: TypeAlias = int


class ClauseTrace(TypedDict):
    text: str
    column: int


SpanItem: TypeAlias = int


class Contribution(TypedDict):
    column: str
    feature: str
    value: float
    span: NotRequired[list[SpanItem] | None]


class ControlEstimate(TypedDict):
    sample: int
    stands_for: float
    positives: float
    positives_interval: list[float]
    amount: float
    amount_interval: list[float]


class ControlGroup(TypedDict):
    percent: float


Date: TypeAlias = str


class DayOfReviews(TypedDict):
    day: str
    base: int
    draft: int


Decider: TypeAlias = Literal["flow", "shadow_mode", "control_group", "reviewer", "application"]


Disposition: TypeAlias = Literal["approve", "challenge", "review", "decline", "block", "rejected"]


CaughtItem: TypeAlias = int


FalseAlarm: TypeAlias = int


DraftState: TypeAlias = Literal["waiting", "ready", "scheduled", "outdated", "published"]


Duration: TypeAlias = str


class ExperimentArm(TypedDict):
    key: str
    arm: str


ExposureKind: TypeAlias = Literal["experiment", "rollout"]


class Fault(TypedDict):
    path: str
    code: str
    message: str
    file: NotRequired[str | None]
    line: NotRequired[int | None]
    column: NotRequired[int | None]


class FieldValue(TypedDict):
    field: str
    value: Any
    hash: str
    alias: NotRequired[str | None]
    decision_id: str


class FlagTrace(TypedDict):
    key: str
    found: bool
    variant: str | None
    value: Any


FoundLabel: TypeAlias = Literal["positive", "negative", "unknown"]


class HitChoice(TypedDict):
    party: int
    entry_id: str
    list: NotRequired[str | None]
    field: NotRequired[str | None]


HitState: TypeAlias = Literal["open", "dismissed", "confirmed"]


class ImpactSum(TypedDict):
    count: int
    money: dict[str, float]


LabelValue: TypeAlias = Literal["positive", "negative"]


class LetIn(TypedDict):
    outcome: Disposition
    count: int
    positives: int
    negatives: int
    undisputed: int
    unknowable: int
    amount: float
    positive_amount: float
    negative_amount: float
    estimate: ControlEstimate | None


Level: TypeAlias = Literal["low", "medium", "high", "critical"]


class LevelCode(TypedDict):
    level: str
    label: str
    confidence: float


class LevelThresholds(TypedDict):
    medium: int
    high: int
    critical: int


Listing = TypedDict(
    "Listing",
    {
        "name": str,
        "for": Duration,
        "fields": NotRequired[list[str]],
    },
)


class ModelContributions(TypedDict):
    model: str
    stage: str
    engine: str | None
    label: str | None
    contributions: list[Contribution]
    unavailable: str | None


ModelFailure: TypeAlias = Literal["absent", "unfit", "overloaded", "timed_out", "failed", "skipped", "non_finite"]


ModelRole: TypeAlias = Literal["primary", "ensemble", "fallback", "shadow"]


class NameHit(TypedDict):
    party: int
    name: str
    entry_id: str
    entry: str
    score: float
    explanation: str
    details: dict[str, str]


class NamedValue(TypedDict):
    name: str
    value: bool | float | str | list[str] | None


ObjectKind: TypeAlias = Literal[
    "flag",
    "segment",
    "list",
    "table",
    "rule_set",
    "flow",
    "model",
    "alias",
    "experiment",
    "rollout",
    "key",
    "member",
    "setting",
    "metric",
    "label",
    "rollout_state",
    "rollout_undo",
    "profile",
    "suite",
    "test_result",
    "monitor",
    "trigger",
    "silence",
    "automation",
    "learning",
    "learning_job",
    "quarantine",
    "lineage",
    "validation",
    "hold",
    "source",
    "queue",
    "guard",
    "draft",
]


class ObjectReference(TypedDict):
    kind: ObjectKind
    name: str


Operation: TypeAlias = Literal["put", "delete", "patch"]


Outcome: TypeAlias = Literal["approve", "challenge", "review", "decline", "block"]


OutcomeChange = TypedDict(
    "OutcomeChange",
    {
        "from": Disposition,
        "to": Disposition,
        "count": int,
        "positives": int,
        "negatives": int,
        "undisputed": int,
        "unknowable": int,
        "amount": float,
        "positive_amount": float,
        "negative_amount": float,
    },
)


OutcomeState: TypeAlias = Literal["recorded", "repeated", "conflict", "pending"]


class OutcomeTally(TypedDict):
    outcome: Disposition
    count: int
    positives: int
    negatives: int
    undisputed: int
    unknowable: int
    amount: float
    positive_amount: float
    negative_amount: float


class OutcomeTrace(TypedDict):
    source: str
    outcome: Outcome
    suppressed: bool


Passage: TypeAlias = Literal["went_through", "stopped", "in_review"]


class PointsPart(TypedDict):
    source: str
    points: int | None
    floor: int | None
    cap: int | None


class PointsTrace(TypedDict):
    base: int
    parts: list[PointsPart]
    sum: int
    cap: int | None
    floor: int | None
    score: int | None
    segment: str | None
    thresholds: LevelThresholds
    level: Level | None


class PrincipalReason(TypedDict):
    code: str
    text: str | None
    source: str
    weight: int


class Problem(TypedDict):
    type: str
    title: str
    status: int
    detail: str
    code: str
    faults: list[Fault]


QueueOrder: TypeAlias = Literal["expected_loss", "age"]


class RefusedOutcome(TypedDict):
    index: int
    code: str
    message: str
    retryable: bool


ReviewLabel: TypeAlias = Literal["positive", "negative", "unknown"]


class ReviewLoad(TypedDict):
    mean: float
    peak: int
    peak_day: str | None


RiskSource: TypeAlias = Literal["base", "rules", "models", "fusion"]


Role: TypeAlias = Literal["decider", "viewer", "reviewer", "editor", "releaser", "operator"]


class RuleTally(TypedDict):
    rule: str
    count: int
    positives: int
    negatives: int
    undisputed: int
    unknowable: int
    amount: float
    positive_amount: float
    negative_amount: float
    missed: int
    changed: int


Severity: TypeAlias = Literal["low", "medium", "high", "critical"]


class ShadowReport(TypedDict):
    model: str
    stage: str
    score: float | None
    label: str | None
    outcome: Outcome | None
    failure: ModelFailure | None
    detail: str | None


StageStatus: TypeAlias = Literal["ran", "not_needed", "off", "settled", "failed"]


class StageTrace(TypedDict):
    stage: str
    status: StageStatus
    detail: str


class StreamPage(TypedDict):
    items: list[Any]
    cursor: str
    more: bool
    has_gap: bool
    silent: list[int]
    flows_left_out: dict[str, str]


class ThresholdPoint(TypedDict):
    threshold: int
    probability: float | None
    flagged: int
    caught: float
    missed: float
    false_alarms: float
    amount_caught: float
    amount_missed: float
    precision: float | None
    precision_so_far: float | None
    unlabelled: int
    recall: float | None
    cost: float | None


Timestamp: TypeAlias = str


Truth: TypeAlias = Literal["fraud", "good", "undisputed", "unknowable"]


class UnitDecision(TypedDict):
    decision_id: str
    at: Timestamp
    flow: str
    outcome: Outcome
    reasons: list[str]
    test: bool
    input: dict[str, Any]


class UnitExposure(TypedDict):
    id: str
    at: Timestamp
    kind: ExposureKind
    key: str
    flag: str | None
    arm: str
    forced: bool
    field: str | None


class UnitHit(TypedDict):
    id: str
    decision_id: str
    field: str
    party: int
    list: str
    entry_id: str
    unit: NotRequired[str | None]
    unit_alias: NotRequired[str | None]


class UnitWindow(TypedDict):
    flow: str
    window: str
    key: FieldValue
    value: Any
    partial: bool


class UnknownReport(TypedDict):
    id: str
    missing: list[str]
    cause: str


class UnreadableRecord(TypedDict):
    decision_id: str
    code: str
    detail: str


class WindowsReport(TypedDict):
    lag_ms: int | None
    partial: bool


class AlertEvent(TypedDict):
    cluster: str
    sequence: int
    name: str
    subject: str
    flow: str | None
    severity: AlertSeverity
    summary: str
    since: Timestamp
    runbook: str
    page: NotRequired[bool]
    action: NotRequired[str | None]


class AppliedChange(TypedDict):
    kind: ObjectKind
    name: str
    op: Operation


BacktestExample = TypedDict(
    "BacktestExample",
    {
        "id": str,
        "as_of": Timestamp,
        "from": Disposition,
        "to": Disposition,
        "label": LabelValue | None,
        "amount": float | None,
        "risk_score": int | None,
        "rules_before": list[str],
        "rules_after": list[str],
        "rejection": str | None,
    },
)


class BacktestSegment(TypedDict):
    column: str
    value: str
    count: int
    positives: int
    negatives: int
    undisputed: int
    unknowable: int
    amount: float
    positive_amount: float
    negative_amount: float
    changed: int
    base_flagged: BacktestTally
    draft_flagged: BacktestTally


class BacktestSide(TypedDict):
    outcomes: list[OutcomeTally]
    caught: int
    missed: int
    false_alarms: int
    amount_caught: float
    amount_missed: float
    amount_false_alarms: float
    cost: float | None
    reviews: ReviewLoad
    rules: list[RuleTally]
    average_precision: dict[str, float]
    average_precision_so_far: dict[str, float]
    model_failures: int


class CaseNote(TypedDict):
    by: str
    at: Timestamp
    text: str


class CauseExplained(TypedDict):
    cause: str
    text: str
    clause: ClauseTrace | None


class Classification(TypedDict):
    label: str
    scheme: str
    confidence: float
    source: str
    alternatives: list[Alternative]
    codes: dict[str, Any] | None
    level: str | None
    levels: list[LevelCode] | None
    accuracy: NotRequired[AccuracyReport | None]


class DecisionRequest(TypedDict):
    input: dict[str, Any]
    request_id: NotRequired[str | None]
    unit: NotRequired[str | None]
    as_of: NotRequired[Timestamp | None]
    test: NotRequired[bool]


class DeclineEvent(TypedDict):
    decision_id: str
    request_id: str | None
    flow: str
    outcome: Outcome
    reasons: list[str]
    revision: int


class DraftApproval(TypedDict):
    by: str
    role: Role
    at: Timestamp
    content: str


class DraftComment(TypedDict):
    by: str
    at: Timestamp
    text: str


class DraftEvent(TypedDict):
    name: str
    content: str
    authors: list[str]
    needs: Role
    objects: list[ObjectReference]


class DraftObject(TypedDict):
    kind: ObjectKind
    name: str
    text: NotRequired[str | None]
    body: NotRequired[dict[str, Any] | None]
    revision: NotRequired[int | None]


class DraftRemark(TypedDict):
    object: ObjectReference | None
    code: str
    path: str
    message: str
    line: int | None
    column: int | None


class DraftedChange(TypedDict):
    kind: ObjectKind
    name: str
    expected_revision: int
    body: Any
    patch: NotRequired[bool]


class Exposure(TypedDict):
    kind: ExposureKind
    key: str
    flag: str | None
    arm: str
    unit: str
    forced: bool


class Fate(TypedDict):
    passage: Passage
    by: Decider
    truth: Truth


class FileHit(TypedDict):
    hit: UnitHit
    state: HitState
    case: int | None
    refused: bool
    current: bool
    name: str | None
    comparison: NameHit | None


class FoundDecision(TypedDict):
    decision_id: str
    at: Timestamp
    flow: str
    outcome: Outcome
    reasons: list[str]
    test: bool
    unit: NotRequired[str | None]
    request_id: NotRequired[str | None]
    score: NotRequired[int | None]
    revision: NotRequired[int | None]
    label: NotRequired[FoundLabel | None]
    fate: NotRequired[Fate | None]
    shadow_outcome: NotRequired[Outcome | None]
    imported: NotRequired[bool | None]
    erased: NotRequired[bool | None]
    input: NotRequired[dict[str, Any] | None]
    unit_alias: NotRequired[str | None]
    aliases: NotRequired[dict[str, str]]
    why: NotRequired[str | None]
    unreadable: NotRequired[str | None]


class Hold(TypedDict):
    unit_hash: str
    reason: str
    author: str
    until: Timestamp
    active: bool


class ImpactGroup(TypedDict):
    all: ImpactSum
    fraud: ImpactSum
    good: ImpactSum
    undisputed: ImpactSum
    unknowable: ImpactSum


class Lease(TypedDict):
    id: str
    reviewer: str
    since: Timestamp
    until: Timestamp
    decisions: int


class LinkedUnit(TypedDict):
    unit: str
    unit_hash: str
    unit_alias: NotRequired[str | None]
    decision_id: str
    at: Timestamp


class ModelReport(TypedDict):
    stage: str
    model: str
    role: ModelRole
    score: float | None
    label: str | None
    points: int | None
    failure: ModelFailure | None
    detail: str | None


class ObjectChange(TypedDict):
    kind: ObjectKind
    name: str
    op: Operation
    expected_revision: NotRequired[int | None]
    body: NotRequired[dict[str, Any] | None]


class ObjectFile(TypedDict):
    kind: ObjectKind
    name: str
    path: str
    revision: int
    text: str
    stored: list[str]


class ObjectFinding(TypedDict):
    kind: ObjectKind
    name: str
    finding: str
    path: str
    message: str


class OutcomeImpact(TypedDict):
    outcome: str
    before: ImpactGroup
    after: ImpactGroup


class OutcomeResult(TypedDict):
    id: str
    state: OutcomeState


class OutcomesResponse(TypedDict):
    outcomes: list[OutcomeResult]
    unread: list[str]
    refused: NotRequired[list[RefusedOutcome]]


class PastRevision(TypedDict):
    revision: int
    at: Timestamp
    author: str
    why: str
    objects: list[str]


class Publication(TypedDict):
    by: str
    role: Role
    at: Timestamp
    emergency: str | None
    rollout: NotRequired[dict[str, Any] | None]


class QueueDefinition(TypedDict):
    queue: str
    description: NotRequired[str | None]
    owner: NotRequired[str | None]
    purpose: NotRequired[str | None]
    review_by: NotRequired[Date | None]
    outcomes: list[Outcome]
    order: QueueOrder
    due: Duration
    lease: Duration
    reasons: dict[str, ReviewLabel]
    second_review_percent: int
    escalate_to: NotRequired[str | None]
    lists: NotRequired[list[str]]


class Recall(TypedDict):
    cause: PastRevision
    decisions: int
    changed: int
    amount: float | None
    money: dict[str, float]
    notes: list[str]


class Reopening(TypedDict):
    case: int
    new_case: int
    by: str
    at: Timestamp
    reason: str
    sequence: int


class ReplayProof(TypedDict):
    replayed: int
    differing: int
    not_replayed: int
    examples: list[BacktestExample]


class ReportedOutcome(TypedDict):
    id: str
    decision_id: NotRequired[str]
    request_id: NotRequired[str]
    flow: NotRequired[str]
    unit: NotRequired[str]
    metric: str
    value: float | bool | str
    at: NotRequired[Timestamp]
    source: NotRequired[str]


class Review(TypedDict):
    lease: Lease
    reason: str
    label: ReviewLabel
    list: Listing | None
    dismissed: NotRequired[int | None]
    code: NotRequired[str | None]
    at: Timestamp


class Risk(TypedDict):
    score: int | None
    level: Level | None
    categories: list[Category]
    source: RiskSource


class RulesReport(TypedDict):
    set: str | None
    sets: list[str]
    hits: list[str]
    unknown: list[UnknownReport]
    unknown_others: int
    snoozed: list[str]
    suppressed: list[str]
    truncated: bool


class Scanned(TypedDict):
    decisions: int
    back_to: Timestamp | None


class SharedValue(TypedDict):
    field: str
    value: Any
    hash: str
    alias: NotRequired[str | None]
    decision_id: str
    units: list[LinkedUnit]
    more: bool


class UnitView(TypedDict):
    unit: str
    unit_hash: str
    hold: Hold | None
    decisions: list[UnitDecision]
    outcomes: list[ReportedOutcome]
    exposures: list[UnitExposure]
    windows: list[UnitWindow]
    linked: list[SharedValue]
    unreadable: list[UnreadableRecord]
    silent: list[int]
    missing: list[int]
    notes: list[str]
    next: str | None


class Applied(TypedDict):
    revision: int
    applied: list[AppliedChange]
    findings: NotRequired[list[ObjectFinding]]


class BacktestRequest(TypedDict):
    flow: NotRequired[str | None]
    since: NotRequired[Timestamp | None]
    until: NotRequired[Timestamp | None]
    changes: NotRequired[list[ObjectChange]]
    draft: NotRequired[str | None]
    base: NotRequired[list[ObjectChange]]
    options: NotRequired[BacktestOptions | None]
    rows: NotRequired[bool]
    blame: NotRequired[str | None]
    recall: NotRequired[int | None]


class Blame(TypedDict):
    decision_id: str
    decided_at_revision: int
    outcome: Outcome
    cause: PastRevision | None
    outcome_before: Outcome | None
    notes: list[str]


class Case(TypedDict):
    id: int
    queue: str
    opened_in: str
    flow: str
    unit_hash: str | None
    decisions: list[str]
    request_hashes: NotRequired[dict[str, str]]
    expected_loss: int
    pattern: str
    opened_at: Timestamp
    due_at: Timestamp
    opened_by: str | None
    cause: NotRequired[str | None]
    state: CaseState
    escalated_by: str | None
    escalated_before: NotRequired[list[str]]
    assignee: NotRequired[str | None]
    lease: Lease | None
    reviews: list[Review]
    sequence: int | None
    sampled: NotRequired[bool]
    audit: NotRequired[bool]
    rollout_run: NotRequired[int | None]
    sanctions_hit: NotRequired[bool]
    reopened: NotRequired[Reopening | None]
    reopens: NotRequired[Reopening | None]


class CaseEvent(TypedDict):
    id: int
    queue: str
    opened_in: str
    flow: str
    unit_hash: str | None
    decisions: list[str]
    request_hashes: NotRequired[dict[str, str]]
    expected_loss: int
    pattern: str
    opened_at: Timestamp
    due_at: Timestamp
    opened_by: str | None
    cause: NotRequired[str | None]
    state: CaseState
    escalated_by: str | None
    escalated_before: NotRequired[list[str]]
    assignee: NotRequired[str | None]
    lease: Lease | None
    reviews: list[Review]
    sequence: int | None
    sampled: NotRequired[bool]
    audit: NotRequired[bool]
    rollout_run: NotRequired[int | None]
    sanctions_hit: NotRequired[bool]
    reopened: NotRequired[Reopening | None]
    reopens: NotRequired[Reopening | None]
    request_ids: list[str]
    unread_decisions: list[str]


class CaseList(TypedDict):
    cases: list[Case]
    next: str | None
    summaries: NotRequired[list[FoundDecision]]


class ChangeImpact(TypedDict):
    outcomes: list[OutcomeImpact]
    stopped: ImpactGroup
    undisputed_stopped: ImpactSum
    delayed: ImpactGroup
    released: ImpactGroup
    lost: list[ImpactSum]
    unlabelled_alarms: list[UnlabelledAlarm]
    warnings: list[str]


class DecisionPage(TypedDict):
    decisions: list[FoundDecision]
    next: str | None
    scanned: NotRequired[Scanned | None]
    silent: NotRequired[list[int] | None]
    missing: NotRequired[list[int] | None]
    flows_left_out: NotRequired[dict[str, str]]
    complete_since: NotRequired[Timestamp | None]


class DraftBacktest(TypedDict):
    id: str
    flow: str
    period: list[Timestamp] | None
    decisions: int
    changed: int
    caught: list[CaughtItem]
    false_alarms: list[FalseAlarm]
    impact: NotRequired[ChangeImpact | None]


class DraftCheck(TypedDict):
    changes: list[ObjectChange]
    faults: list[DraftRemark]
    findings: list[DraftRemark]
    harms: NotRequired[list[str]]
    conflicts: list[ObjectReference]
    tests_run: int
    untested: list[str]


class NextCase(TypedDict):
    case: Case | None


class BacktestReport(TypedDict):
    flow: str
    base_kind: BaseKind
    proof: ReplayProof | None
    period: list[Timestamp] | None
    decisions: int
    trained_on: int
    held_out: dict[str, dict[str, float]]
    changed: int
    changes: list[OutcomeChange]
    total: BacktestTally
    money: str | None
    currency: str | None
    mixes_currencies: bool
    impact: ChangeImpact | None
    costs: BacktestCosts | None
    base: BacktestSide
    draft: BacktestSide
    reviews: list[DayOfReviews]
    examples: list[BacktestExample]
    segments: list[BacktestSegment]
    curve: list[ThresholdPoint]
    best_threshold: ThresholdPoint | None
    declined: int
    let_in: list[LetIn]
    notes: list[str]


class ChangeDraft(TypedDict):
    why: str
    authors: list[str]
    changes: list[DraftedChange]
    content: str
    tests_passed: int
    backtest: DraftBacktest | None
    comments: list[DraftComment]
    approvals: list[DraftApproval]
    schedule: Publication | None
    failure: str | None
    published: Publication | None


class DraftView(TypedDict):
    name: str
    revision: int
    state: DraftState
    needs: Role | None
    conflicts: list[ObjectReference]
    draft: ChangeDraft


class BacktestJob(TypedDict):
    id: str
    flow: str
    revision: int
    state: BacktestState
    progress: BacktestProgress
    report: BacktestReport | None
    blame: Blame | None
    recall: Recall | None
    error: str | None
    draft: str | None


BatchItem: TypeAlias = Union["Decision", Problem]


class BatchResponse(TypedDict):
    items: list[BatchItem]


class CaseContext(TypedDict):
    case: Case
    queue: QueueDefinition
    decision: ExplainedDecision | None
    hits: list[FileHit]
    open_hits: NotRequired[list[UnitHit]]
    history: UnitView | None
    notes: list[CaseNote]
    similar: list[Case]
    missing: list[str]
    allowed_by: list[str]
    lookups: dict[str, list[str]]


class Decision(TypedDict):
    decision_id: str
    flow: str
    outcome: Outcome
    classification: Classification | None
    risk: Risk | None
    reasons: list[Reason]
    principal_reasons: list[PrincipalReason]
    abstained: list[Abstention]
    experiment: ExperimentArm | None
    exposures: list[Exposure]
    flags: dict[str, str | None]
    rules: RulesReport
    models: list[ModelReport]
    shadow: list[ShadowReport]
    missing: list[str]
    as_of: Timestamp
    test: bool
    request_id: str | None
    revision: int
    stale: bool
    degraded: list[str]
    cost_units: int
    took_us: int
    windows: WindowsReport | None
    control_group: NotRequired[ControlGroup | None]
    ignored_fields: NotRequired[list[str]]
    repaired_fields: NotRequired[list[str]]
    imported: NotRequired[bool | None]
    enforced: NotRequired[bool | None]
    shadow_outcome: NotRequired[Outcome | None]


class Evidence1(TypedDict):
    kind: Literal["keywords"]
    field: str | None
    list: str
    item: NotRequired[str | None]
    terms: list[str]
    also: list[Evidence]


class Evidence2(TypedDict):
    kind: Literal["list"]
    field: str | None
    list: str
    item: NotRequired[str | None]
    also: list[Evidence]


class Evidence3(TypedDict):
    kind: Literal["name"]
    field: str | None
    list: str
    item: NotRequired[str | None]
    entry: str
    score: float
    explanation: str
    hits: NotRequired[list[NameHit]]
    also: list[Evidence]


class Evidence4(TypedDict):
    kind: Literal["table"]
    table: str
    row: int
    also: list[Evidence]


class Evidence5(TypedDict):
    kind: Literal["values"]
    values: dict[str, bool | float | str | list[str] | None]
    also: list[Evidence]


class Evidence6(TypedDict):
    kind: Literal["model"]
    score: float
    also: list[Evidence]


Evidence: TypeAlias = Evidence1 | Evidence2 | Evidence3 | Evidence4 | Evidence5 | Evidence6


class ExplainedDecision(TypedDict):
    decision: dict[str, Any]
    decision_id: str
    flow: str
    revision: int
    as_of: Timestamp
    received_at: Timestamp
    unit: str | None
    input: dict[str, Any]
    windows: list[NamedValue]
    flags: list[FlagTrace]
    derived: list[NamedValue]
    stages: list[StageTrace]
    hits: list[RuleExplained]
    misses: list[RuleExplained]
    unknown: list[RuleExplained]
    disabled: list[RuleExplained]
    points: PointsTrace
    outcomes: list[OutcomeTrace]
    outcome: Outcome
    shadow_outcome: NotRequired[Outcome | None]
    models: list[ModelContributions]
    observed: list[ReportedOutcome]
    double_of: NotRequired[str | None]
    unit_alias: NotRequired[str | None]
    aliases: NotRequired[dict[str, str]]


class Reason(TypedDict):
    code: str
    source: str
    points: int | None
    outcome: Outcome | None
    unknown: bool
    evidence: Evidence | None


class RuleExplained(TypedDict):
    id: str
    set: str
    phase: str
    category: Category | None
    severity: Severity | None
    snoozed: bool
    snoozed_by: list[str]
    reads: list[NamedValue]
    failing: ClauseTrace | None
    causes: list[CauseExplained]
    evidence: list[Evidence]
