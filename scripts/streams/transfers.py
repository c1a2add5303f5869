"""A generator of a wallet's transfers. Each kind of fraud overlaps with what honest customers do."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass

# A value for each day.
Curve = Callable[[float], float]
Cells = dict[str, float | str]

WALLETS = 4_000
RAILS = {"standard": 6, "instant": 3, "abroad": 1}
PURPOSES = {"bills": 8, "family": 5, "shopping": 5, "rent": 3, "investment": 1}


@dataclass(frozen=True)
class World:
    # The share of each kind of fraud among the transfers.
    frauds: dict[str, Curve]
    history_days: int = 40
    days: int = 110
    transfers_a_day: Curve = lambda _: 500
    prices: Curve = lambda _: 1
    mean_delay_days: float = 5
    # The days on which `payee_age` is empty, and those on which all reports are lost.
    broken_days: range = range(0)
    silent_days: range = range(0)


@dataclass(frozen=True)
class Transfer:
    day: float
    cells: Cells
    fraud: str | None
    report_day: float | None


def generate(world: World, source: random.Random) -> Iterator[Transfer]:
    day = 0.0

    while (day := day + source.expovariate(world.transfers_a_day(day))) < world.days:
        fraud = next((kind for kind, share in world.frauds.items() if source.random() < share(day)), None)

        cells = draw_honest(source)
        if fraud:
            cells |= draw_traits(fraud, source)
        cells["amount"] = float(cells["amount"]) * world.prices(day)
        if int(day) in world.broken_days:
            cells["payee_age"] = ""

        report_day = day + source.gammavariate(4, world.mean_delay_days / 4)
        is_reported = fraud and int(report_day) not in world.silent_days
        yield Transfer(day, cells, fraud, report_day if is_reported else None)


def draw_honest(source: random.Random) -> Cells:
    return {
        "wallet": f"w{source.randrange(WALLETS)}",
        "amount": 1 + source.gammavariate(1.5, 80),
        "rail": source.choices(list(RAILS), list(RAILS.values()))[0],
        "purpose": source.choices(list(PURPOSES), list(PURPOSES.values()))[0],
        "payee_age": source.expovariate(1 / 300),
        "balance_share": source.betavariate(1.2, 5),
        "session_minutes": source.gammavariate(2, 2),
    }


def draw_traits(fraud: str, source: random.Random) -> Cells:
    traits: dict[str, Cells] = {
        # A thief empties the wallet to a new payee.
        "takeover": {
            "payee_age": source.expovariate(1 / 12),
            "balance_share": source.betavariate(6, 2),
            "rail": "instant",
        },
        # A caller talks the customer through a transfer.
        "scam": {
            "session_minutes": source.gammavariate(6, 3),
            "amount": source.gammavariate(4, 90),
            "purpose": "investment",
        },
        # A script sends small sums out of the country.
        "script": {
            "session_minutes": source.gammavariate(2, 0.2),
            "amount": source.uniform(5, 40),
            "rail": "abroad",
        },
    }

    # A fraud lacks each trait one time in ten.
    return {name: value for name, value in traits[fraud].items() if source.random() < 0.9}
