"""Questions to the search of a built site, with the scripts that a browser would run."""

import json
from pathlib import Path

from deploy_checks.common import ROOT, run

QUESTIONS = ROOT / "scripts/data/search-questions.txt"
RESULTS_READ = 3

# It follows the site's scripts, and does what mdBook's search box does.
ASK = """
const index = elasticlunr.Index.load(search.index);
const ask = (question) => index.search(question, search.search_options).map(({ ref }) => search.doc_urls[ref]);
console.log(JSON.stringify(questions.map(ask)));
"""


def ask(site: Path, questions: list[str]) -> list[list[str]]:
    """Returns the addresses that the search finds for each question, the best first."""
    files = [next(site.glob(f"{name}-*.js")) for name in ("elasticlunr", "ranking", "searchindex")]
    scripts = [f"var window = globalThis, search = {{}}, questions = {json.dumps(questions)};"]
    scripts += [file.read_text(encoding="utf-8") for file in files]

    # A new context has no `module`, so the library defines its global name, as in a browser.
    runner = "require('node:vm').runInNewContext(require('node:fs').readFileSync(0, 'utf8'), { console })"
    results: list[list[str]] = json.loads(run("node", "--eval", runner, text=";\n".join([*scripts, ASK])))
    return results


def find_unanswered(site: Path, questions: Path = QUESTIONS) -> list[str]:
    """Returns a message for each question whose page is not among the first results."""
    lines = questions.read_text(encoding="utf-8").splitlines()
    expected = dict(line.split(": ") for line in lines if not line.startswith("#"))

    unanswered = []
    for (question, pages), results in zip(expected.items(), ask(site, list(expected)), strict=True):
        first = results[:RESULTS_READ]
        if not any(result.startswith(f"docs/guide/{page}.html") for result in first for page in pages.split()):
            unanswered.append(f'"{question}" finds {", ".join(first) or "nothing"}, and not {pages}')
    return unanswered
