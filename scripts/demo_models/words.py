"""Linear classifiers over whole words, written as folders of the engine `bag`.

A model of a few megabytes has too little room for n-grams of characters: it reads "Facebk" as a facial. These
models learn from the parts of words, but store only the sum for each real word. An unknown word says nothing.
"""

import hashlib
import json
import re
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np  # type: ignore[import-not-found]
from safetensors.numpy import save_file  # type: ignore[import-not-found]
from scipy import sparse, special  # type: ignore[import-untyped]

STEPS = 60
PAIR_WEIGHT = 0.6
# Above this share of unknown n-grams a row has no known word.
UNKNOWN_SHARE_MAX = 0.999


@dataclass
class Settings:
    words: int
    pairs: int
    penalty: float
    temperature: float
    # Whether words share weights by their runs of five letters, and not only by their stems.
    shares_parts: bool = True


def split_terms(text: str) -> list[str]:
    words = re.findall(r"\w+", text.lower())
    return [*words, *map(" ".join, pairwise(words))]


def hash_term(term: str) -> int:
    """Returns the name of an ASCII term in a model folder. The engine's test `feature_hashes_never_change` fixes it."""
    value = 0xCBF29CE484222325 ^ 0x9E3779B97F4A7C15
    for byte in term.encode():
        value = (value ^ byte) * 0x100000001B3 % 2**64
    value = (value ^ value >> 30) * 0xBF58476D1CE4E5B9 % 2**64
    value = (value ^ value >> 27) * 0x94D049BB133111EB % 2**64
    return value ^ value >> 31


def stem(word: str) -> str:
    return re.sub(r"(?<=\w{3})(ations?|ments?|ings?|ions?|[eo]rs?|ists?|ies|e[ds]?|al|y|(?<!s)s)$", "", word)


def choose_terms(counts: Counter[str], dictionary: set[str], settings: Settings) -> list[str]:
    """Returns frequent words, other forms of them, and frequent pairs. The most frequent terms come first."""
    frequent = [term for term, count in counts.most_common() if term.isascii() and (count >= 3 or term in dictionary)]
    words = [term for term in frequent if " " not in term]
    stems = set(map(stem, words))
    words += sorted(word for word in dictionary if word.isascii() and word not in counts and stem(word) in stems)
    pairs = [term for term in frequent if " " in term]
    return sorted([*words[: settings.words], *pairs[: settings.pairs]], key=lambda term: -counts[term])


def split_parts(term: str, settings: Settings) -> dict[str, float]:
    if " " in term:
        return {" ".join(map(stem, term.split())): 1.0}
    runs = [f"<{term}>"[at : at + 5] for at in range(len(term) - 2)] if settings.shares_parts else []
    return {f"={term}": 0.5, f"~{stem(term)}": 0.7} | {run: 0.7 / len(runs) ** 0.5 for run in runs}


def to_matrix(rows: list[Any], columns: list[str]) -> Any:
    place = {name: at for at, name in enumerate(columns)}
    cells = [(at, place[name], value) for at, row in enumerate(rows) for name, value in row.items() if name in place]
    down, across, values = zip(*cells, strict=True)
    return sparse.csr_matrix((values, (down, across)), shape=(len(rows), len(columns)), dtype="f4")


def fit(inputs: Any, parts: Any, targets: Any, penalty: float) -> tuple[Any, Any]:
    """Returns the weights of the terms and the bias of a logistic regression, by Adam over all rows."""
    inputs = sparse.hstack([inputs, np.ones((len(targets), 1))], format="csr", dtype="f4")
    parts = sparse.block_diag([parts, [[0.5]]], format="csr", dtype="f4")
    weights, mean, square = np.zeros((3, parts.shape[1], targets.max() + 1), "f4")

    for step in range(1, STEPS + 1):
        errors = special.softmax(inputs @ (parts @ weights), axis=1)
        errors[np.arange(len(targets)), targets] -= 1
        gradient = parts.T @ (inputs.T @ errors) + penalty * weights
        mean += 0.2 * (gradient - mean)
        square += 0.1 * (gradient**2 - square)
        weights -= 0.6 * (1 - step / STEPS) * mean / (np.sqrt(square) + 0.05)

    sums = parts @ weights
    return sums[:-1], sums[-1]


def profile_rows(rows: list[tuple[str, str]]) -> dict[str, Any]:
    """Returns the reference for drift: the deciles of the texts' lengths, and the rows of each label."""
    lengths = [len(text) for text, _ in rows]
    edges = np.unique(np.quantile(lengths, np.arange(1, 10) / 10))
    counts = np.bincount(np.searchsorted(edges, lengths, side="right"))
    bins = {"edges": edges.tolist(), "counts": counts.tolist(), "missing": 0}

    labels = Counter(sorted(label for _, label in rows))
    return {"rows": len(rows), "columns": {"description": {"text_characters": bins}}, "labels": labels}


def train_words(folder: Path, rows: list[tuple[str, str]], dictionary: set[str], settings: Settings) -> None:
    texts = [Counter(split_terms(text)) for text, _ in rows]
    counts = Counter(term for text in texts for term in text)
    terms = choose_terms(counts, dictionary, settings)
    idf = np.array([np.log(len(rows) / (20 + counts[term])) * (PAIR_WEIGHT if " " in term else 1) for term in terms])

    inputs = to_matrix(texts, terms)
    inputs.data = (1 + np.log(inputs.data)) * idf[inputs.indices]
    inputs = sparse.diags(1 / np.sqrt(inputs.power(2).sum(axis=1).A1 + 1e-9)) @ inputs
    parts = [split_parts(term, settings) for term in terms]
    shared = to_matrix(parts, sorted({part for known in parts for part in known}))
    labels, targets = np.unique([label for _, label in rows], return_inverse=True)
    weights, bias = fit(inputs, shared, targets, settings.penalty)

    hashes = np.array([hash_term(term) for term in terms], "u8")
    order = hashes.argsort()
    tensors = {
        "columns.0.names": hashes[order],
        "columns.0.idf": idf[order].astype("f4"),
        "columns.0.word": np.ones(len(terms), "u1"),
    }

    # The engine needs one hidden unit before the linear path. It stays at zero.
    tensors["table"] = np.pad(weights[order], ((0, 0), (1, 0))).astype("f2")
    tensors["bias"] = np.pad(bias, (1, 0))
    tensors["layers.0.weight"] = np.zeros((1, 1, len(labels)), "f4")
    tensors["layers.0.bias"] = np.zeros((1, len(labels)), "f4")
    shape = {"members": 1, "hidden": 1, "depth": 1, "linear": True, "labels": len(labels)}
    features = {
        "format": 1,
        "shape": {"features": len(tensors["table"]), **shape},
        "distance": {"unseen_scale": UNKNOWN_SHARE_MAX, "energy_middle": 0.0, "energy_scale": 1.0},
        "columns": [{"text": {"ngrams": len(terms)}}],
    }
    manifest = {
        "format": 1,
        "name": folder.name,
        "version": "1",
        "task": "classification",
        "network": "ngram_mlp",
        "labels": labels.tolist(),
        "columns": [{"name": "description", "kind": "text"}],
        "temperature": settings.temperature,
        "ood_threshold": None if "none" in labels else 1.0,
        "metrics": {},
        "training_data_sha256": hashlib.sha256(json.dumps(rows).encode()).hexdigest(),
        "seed": 1,
        "reference_profile": profile_rows(rows),
    }

    folder.mkdir(exist_ok=True)
    save_file(tensors, folder / "weights.safetensors")
    (folder / "features.json").write_text(json.dumps(features) + "\n")
    (folder / "model.json").write_text(json.dumps(manifest, indent=2) + "\n")
