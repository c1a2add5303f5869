"""The examples of the manual, with the installed packages. The blocks of a page are one program."""

import os
import re
import subprocess
import sys

import pytest
from conftest import ROOT


@pytest.mark.parametrize(
    ("page", "language", "printed"),
    [("python", "python", "approve"), ("typescript", "js", "approve"), ("protocols", "python", "fraud")],
)
def test_the_examples_of_a_page_run(cluster, encoder, page, language, printed):
    text = (ROOT / f"docs/internals/clients/{page}.md").read_text()
    code = "\n".join(re.findall(rf"^```{language}\n(.*?)^```", text, re.M | re.S))
    command = [sys.executable, "-"] if language == "python" else ["node", "--input-type=module"]
    variables = {**os.environ, "VERDICT_URL": cluster.urls[0], "VERDICT_API_KEY": cluster.key}
    output = subprocess.check_output(command, input=code, env=variables, cwd=os.environ["CLIENTS_JS"], text=True)
    assert printed in output
