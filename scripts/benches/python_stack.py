"""The job of the benchmarks as a team would build it: FastAPI, Redis, zen and LightGBM."""

import json
import time
import uuid
from typing import Any

import fastapi  # type: ignore[import-not-found]
import lightgbm  # type: ignore[import-not-found]
import redis.asyncio  # type: ignore[import-not-found]
import zen  # type: ignore[import-not-found]

from benches.job import NUMBERS, conditions

WHEN = [when.replace("&&", "and") for when in conditions(37)]
RULES = [zen.compile_expression(when) for when in [*WHEN, "card_1h > 500", "account_24h > 900", "sum_24h > 90000"]]
MODEL = lightgbm.Booster(model_file="model.txt")
STORE = redis.asyncio.Redis(unix_socket_path="redis.sock")


async def decide(request: dict[str, Any]) -> dict[str, Any]:
    values, hour = request["input"], int(time.time() // 3600)
    counting = STORE.pipeline(transaction=False)
    counting.incr(f"card:{values['card']}:{hour}").incr(f"account:{values['account']}:{hour // 24}")
    counting.incrbyfloat(f"sum:{values['card']}:{hour // 24}", values["amount"])
    facts = values | dict(zip(["card_1h", "account_24h", "sum_24h"], await counting.execute(), strict=True))
    reasons = [f"R{number}" for number, rule in enumerate(RULES) if rule.evaluate(facts)]
    risk = float(MODEL.predict([[values[name] for name in NUMBERS]], num_threads=1)[0])
    outcome = "review" if risk > 0.5 or len(reasons) > 5 else "approve"
    decision = {"decision_id": str(uuid.uuid4()), "outcome": outcome, "risk": risk, "reasons": reasons}
    await STORE.xadd("records", {"record": json.dumps(decision | {"input": facts})})
    return decision


app = fastapi.FastAPI()
app.post("/v1/decisions/pay")(decide)
