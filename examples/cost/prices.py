#!/usr/bin/env python3
"""Prints a Pricing object with today's prices of some providers, in US dollars.

pip install genai-prices
python3 prices.py openai anthropic google > prices.json
"""

import fnmatch
import json
import re
import sys
from datetime import datetime, timezone

from genai_prices.data_snapshot import get_snapshot

FIELDS = {
    "input": "input_mtok",
    "cachedInput": "cache_read_mtok",
    "cacheWrite": "cache_write_mtok",
    "output": "output_mtok",
}
WILDCARDS = {"equals": "%s", "starts_with": "%s*", "ends_with": "*%s", "contains": "*%s*"}


def names(clause):
    ((kind, value),) = vars(clause).items()
    if kind in WILDCARDS:
        return [WILDCARDS[kind] % value]
    if kind != "regex":  # the further parts of an "and" are only exceptions
        return [name for part in (value if kind == "or_" else value[:1]) for name in names(part)]
    dated = re.fullmatch(r"\^([\w\\.-]+?)(-|\[-@\])\\d\{[48]\}.*", value)  # a name with a date
    return [dated[1].replace("\\", "") + mark + "20*" for mark in ("-@" if "@" in dated[2] else "-")] if dated else []


def row(model):
    prices = model.get_prices(datetime.now(timezone.utc))
    usual, long = {"input": 0, "output": 0}, {}
    for field, key in FIELDS.items():
        price = vars(prices).get(key)
        if hasattr(price, "tiers"):
            long |= {"above": price.tiers[-1].start, field: float(price.tiers[-1].price)}
        if price is not None:
            usual[field] = float(getattr(price, "base", price))
    if any(usual.values()) and names(model.match):
        return {
            "names": list(dict.fromkeys(names(model.match))),
            **usual,
            **({"longContext": usual | long} if long else {}),
        }


providers = {provider.id: provider for provider in get_snapshot().providers}
if not sys.argv[1:] or set(sys.argv[1:]) - providers.keys():
    sys.exit("name some of these providers: " + " ".join(providers))
rows, seen = [], []
for name in sys.argv[1:]:
    # The first match applies. So a model with exceptions, such as "gemini-pro but not gemini-pro-tts", goes after those.
    for item in filter(
        None, map(row, sorted(providers[name].models, key=lambda model: "ClauseAnd" in repr(model.match)))
    ):
        item["names"] = [
            n for n in item["names"] if not any(fnmatch.fnmatch(n.lower(), earlier.lower()) for earlier in seen)
        ]
        seen += item["names"]
        rows += [item] * bool(item["names"])
print(
    json.dumps(
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "Pricing",
            "metadata": {"name": "zz-providers"},
            "spec": {"models": rows},
        },
        indent=1,
    )
)
