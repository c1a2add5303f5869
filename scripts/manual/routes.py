"""The reference of the HTTP routes: the OpenAPI document, with an example for each route."""

import re
from collections import Counter
from dataclasses import dataclass

from deploy_checks.common import ROOT, Json

from .markdown import bullets, prose

EXAMPLES = "scripts/data/http-examples.txt"
# A longer list of values would hide the parameter's meaning.
VALUES_MAX = 8
# A parameter that this many routes of a section have with the same meaning is described only once.
SHARED_FROM = 3

INTRODUCTION = """# HTTP API

Each route has its parameters and an example, whose names are those of the demo. `verdict openapi` and
`GET /openapi.json` also describe the responses and the nested fields. [Errors](codes.md) lists the error codes.
A parameter is a string unless it has another type. A section begins with the parameters that its routes share.

A route needs an API key, as `Authorization: Bearer KEY` or `X-API-Key: KEY`, unless its text says otherwise.
The examples use this shell function, in the folder of `verdict dev`:

```sh
api() {
  curl -X "$1" "http://127.0.0.1:7700$2" -H "Authorization: Bearer $(cat verdict-dev/api-key)" \\
    ${3:+--json "$3"}
}
```"""


@dataclass(frozen=True)
class Example:
    """A request. A body that begins with `@` names a file."""

    method: str
    target: str
    body: str = ""

    def command(self) -> str:
        target = f"'{self.target}'" if "?" in self.target else self.target
        if self.body.endswith(".tar"):
            headers = (
                "-H \"Authorization: Bearer $(cat verdict-dev/api-key)\" -H 'Content-Type: application/octet-stream'"
            )
            return f"curl http://127.0.0.1:7700{target} --data-binary {self.body} \\\n  {headers}"
        return f"api {self.method} {target}" + (f" '{self.body}'" if self.body else "")


@dataclass(frozen=True)
class Parameter:
    """A parameter in the path, the query or a header, or a field of the body."""

    name: str
    place: str
    type: str
    is_required: bool
    meaning: str

    def describe(self) -> str:
        traits = [self.place]
        if self.type != "string":
            traits.append(self.type)
        if self.is_required and self.place != "path":
            traits.append("required")
        return f"`{self.name}` ({', '.join(traits)}): {self.meaning}"


def find_examples(document: Json) -> dict[tuple[str, str], Example]:
    """Returns the example of each route, by method and path."""
    lines = (ROOT / EXAMPLES).read_text(encoding="utf-8").splitlines()
    unused = [Example(*line.split(" ", 2)) for line in lines if not line.startswith("#")]

    examples = {}
    for path, methods in document["paths"].items():
        pattern = re.sub(r"\{\w+\}", "[^/?]+", path) + r"(\?.*)?"
        for method, route in methods.items():
            fitting = (one for one in unused if one.method == method.upper() and re.fullmatch(pattern, one.target))
            if example := next(fitting, None):
                unused.remove(example)
            elif "requestBody" in route or any(one.get("required") for one in route.get("parameters", [])):
                raise ValueError(f"{EXAMPLES} needs an example of {method.upper()} {path}")
            examples[method, path] = example or Example(method.upper(), path)

    if unused:
        raise ValueError(f"{EXAMPLES}: no route fits {unused[0].method} {unused[0].target}")
    return examples


def list_forms(document: Json, schema: Json) -> list[Json]:
    """Returns the alternatives of a schema, without references and without `null`."""
    if "$ref" in schema:
        return list_forms(document, document["components"]["schemas"][schema["$ref"].rpartition("/")[2]])
    if parts := schema.get("oneOf") or schema.get("anyOf") or schema.get("allOf"):
        return [form for part in parts for form in list_forms(document, part)]
    return [] if schema.get("type") == "null" else [schema]


def describe_type(document: Json, schema: Json) -> str:
    forms = list_forms(document, schema)
    values = [value for form in forms for value in form.get("enum", []) if value is not None]
    if 0 < len(values) <= VALUES_MAX and all("enum" in form for form in forms):
        return ", ".join(f"`{value}`" for value in values)

    names: list[str] = []
    for form in forms:
        types = form.get("type", "any")
        names.extend(types if isinstance(types, list) else [types])
    return " or ".join(name for name in dict.fromkeys(names) if name != "null")


def describe_field(schema: Json) -> str:
    """Returns the field's own text, which an optional reference has in one of its alternatives."""
    texts = (part.get("description") for part in [schema, *schema.get("oneOf", [])])
    return prose(next(filter(None, texts), ""))


def list_parameters(document: Json, route: Json) -> list[Parameter]:
    found: dict[tuple[str, str], Parameter] = {}

    def add(name: str, place: str, is_required: bool, schema: Json, meaning: str) -> None:
        found.setdefault((name, place), Parameter(name, place, describe_type(document, schema), is_required, meaning))

    for parameter in route.get("parameters", []):
        meaning = prose(parameter.get("description", ""))
        add(parameter["name"], parameter["in"], parameter.get("required", False), parameter["schema"], meaning)

    body = route.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
    forms = list_forms(document, body)
    for form in forms:
        for name, schema in form.get("properties", {}).items():
            is_required = all(name in other.get("required", []) for other in forms)
            add(name, "body", is_required, schema, describe_field(schema))
    return list(found.values())


def find_shared_parameters(document: Json, routes: list[Json]) -> list[Parameter]:
    """Returns the parameters of many routes. A name with several meanings gets the most common one."""
    counts = Counter(parameter for route in routes for parameter in list_parameters(document, route))
    shared: dict[tuple[str, str], Parameter] = {}
    for parameter, count in counts.most_common():
        # The meaning of `{key}` depends on the path, so it stays at the route.
        if count >= SHARED_FROM and parameter.place != "path":
            shared.setdefault((parameter.name, parameter.place), parameter)
    return [parameter for parameter in counts if parameter in shared.values()]


def describe_route(document: Json, route: Json, example: Example, shared: list[Parameter], section: str) -> list[str]:
    texts = [route["summary"], route.get("description", ""), "" if route.get("security") else "It needs no API key."]
    blocks = [prose(" ".join(texts)), f"```sh\n{example.command()}\n```"]

    items = []
    shared_names: dict[str, list[str]] = {}
    for parameter in list_parameters(document, route):
        if parameter in shared:
            name = f"`{parameter.name}` (required)" if parameter.is_required else f"`{parameter.name}`"
            shared_names.setdefault(parameter.place, []).append(name)
        else:
            items.append(parameter.describe())
    items += [f"[Shared](#{section.lower()}) ({place}): {', '.join(names)}." for place, names in shared_names.items()]
    return [*blocks, bullets(items)] if items else blocks


def make_page(document: Json) -> list[str]:
    examples = find_examples(document)
    all_routes = {(method, path): document["paths"][path][method] for method, path in examples}

    blocks = INTRODUCTION.split("\n\n", 1)
    for tag in document["tags"]:
        routes = {key: route for key, route in all_routes.items() if tag["name"] in route["tags"]}
        if routes:
            blocks += [f"## {tag['name']}", prose(tag["description"])]

        shared = find_shared_parameters(document, list(routes.values()))
        if shared:
            blocks += ["Shared parameters:", bullets([parameter.describe() for parameter in shared])]
        for (method, path), route in routes.items():
            blocks.append(f"### `{method.upper()} {path}`")
            blocks += describe_route(document, route, examples[method, path], shared, tag["name"])
    return blocks
