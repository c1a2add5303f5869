"""A target accuracy. No model version answers by the threshold of another, also after a volume is replaced."""

from functools import partial

from .cluster import Node
from .common import Json, eventually, expect
from .events import change
from .firm import Firm
from .merchants import resolve

NAME = "industry"
# The fewest labels that prove the target, so the threshold needs every record.
LABELS = 21
TRADES = {"bread and cakes": "food", "poker and bets": "play"}
TRAINING_ROWS = 100
FLOW = {"flow": NAME, "fields": {"text": {"type": "string"}}, "review": {"queue": NAME}}
CLASSIFY = {"scheme": "trade", "model": NAME, "accuracy": {"target": 0.8, "sample_percent": 100}}


def push_model(node: Node, name: str, codes: list[str]) -> None:
    pairs = list(zip(TRADES, codes, strict=True))
    rows = [f"{text} {number},{code}\n" for number in range(TRAINING_ROWS) for text, code in pairs]
    (node.folder / "trades.csv").write_text("text,code\n" + "".join(rows))

    node.run("train", "--data=trades.csv", "--label=code", "--text=text", "--network=bag", "--out", name)
    node.run("model", "push", name, "--name", name)


def review_sample(firm: Firm) -> None:
    """Reviewers confirm a sound model. A second model is as confident, and always wrong."""
    node = firm.any_node()
    push_model(node, "sound", list(TRADES.values()))
    push_model(node, "inverted", list(reversed(TRADES.values())))
    change(firm, "alias", NAME, "put", {"model": "sound"})
    change(firm, "queue", NAME, "put", {"queue": NAME})
    change(firm, "flow", NAME, "put", {**FLOW, "classify": CLASSIFY})

    codes = {}
    nodes = firm.cluster.nodes
    for number in range(LABELS):
        text = list(TRADES)[number % len(TRADES)]
        response = nodes[number % len(nodes)].post(f"/v1/decisions/{NAME}", {"input": {"text": text}})
        expect("the outcome without a threshold", response["outcome"], "review")
        codes[response["decision_id"]] = TRADES[text]

    def find_cases() -> list[Json]:
        cases = list(node.read_pages("/v1/cases", "cases", queue=NAME))
        expect("the sampled cases", len(cases), LABELS)
        return cases

    for case in eventually(find_cases):
        resolve(node, case["id"], {"reason": "legitimate", "code": codes[case["decisions"][0]]})
    eventually(partial(check_answers, firm, TRADES))


def swap_classifier(firm: Firm) -> None:
    """The wrong model never answers. After its rollback, the sound one answers without new reviews."""
    eventually(partial(check_answers, firm, TRADES))
    node = firm.any_node()
    revision = node.get("/v1/status")["revision"]

    change(firm, "alias", NAME, "put", {"model": "inverted"})
    check_answers(firm, {})

    def check_measured() -> None:
        [sample] = node.get(f"/v1/queues/{NAME}")["accuracy"]
        found = [(classifier["labels"], classifier["threshold"]) for classifier in sample["classifiers"]]
        expect("the labels and the threshold of the wrong model", found, [(LABELS, None)])

    eventually(check_measured)
    check_answers(firm, {})

    node.run("admin", "rollback", f"--to={revision}", f"--object=alias/{NAME}", "--why", "it answers nothing")
    eventually(partial(check_answers, firm, TRADES))
    change(firm, "flow", NAME, "put", FLOW)


def check_answers(firm: Firm, expected: dict[str, str]) -> None:
    for node in firm.cluster.nodes:
        answers = {}
        for text in TRADES:
            response = node.post(f"/v1/decisions/{NAME}", {"input": {"text": text}, "test": True})
            if response["outcome"] == "approve":
                answers[text] = response["classification"]["label"]

        expect(f"the classifier's answers at {node.name}", answers, expected)
