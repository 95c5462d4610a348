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
MEDIA = {
    "audio": {"input": "input_audio_mtok", "cachedInput": "cache_audio_read_mtok", "output": "output_audio_mtok"},
    "images": {"input": "input_image_mtok", "cachedInput": "cache_image_read_mtok", "output": "output_image_mtok"},
}
TOOLS = {"webSearch": "web_searches_kcount", "fileSearch": "storage_searches_kcount"}  # for 1,000 uses
WILDCARDS = {"equals": "%s", "starts_with": "%s*", "ends_with": "*%s", "contains": "*%s*"}


def names(clause):
    ((kind, value),) = vars(clause).items()
    if kind in WILDCARDS:
        return [WILDCARDS[kind] % value]
    if kind != "regex":  # the further parts of an "and" are only exceptions
        return [name for part in (value if kind == "or_" else value[:1]) for name in names(part)]
    dated = re.fullmatch(r"\^([\w\\.-]+?)(-|\[-@\])\\d\{[48]\}.*", value)  # a name with a date
    return [dated[1].replace("\\", "") + mark + "20*" for mark in ("-@" if "@" in dated[2] else "-")] if dated else []


def given(prices, fields, per=1):
    found = {field: vars(prices).get(key) for field, key in fields.items()}
    return {field: float(getattr(price, "base", price) / per) for field, price in found.items() if price is not None}


def realtime_twin(model):
    """The package lacks the audio rates of gpt-4o-audio-preview and its mini, so those of their Realtime models apply."""
    name = model.id.replace("-audio", "-realtime")
    return next((twin for twin in providers["openai"].models if twin.id == name != model.id), None)


def rates(model, context=None):
    prices = model.get_prices(datetime.now(timezone.utc), context)
    usual, long = {"input": 0, "output": 0} | given(prices, FIELDS), {}
    for field, key in FIELDS.items():
        if hasattr(price := vars(prices).get(key), "tiers"):
            long |= {"above": price.tiers[-1].start, field: float(price.tiers[-1].price)}
    groups = {group: given(prices, fields) for group, fields in MEDIA.items()}
    if model.id.startswith("gemini"):  # the package has a rate for Gemini's audio only where it differs from text
        heard = {field: usual[field] for field in ("input", "cachedInput") if field in usual}
        groups["audio"] = groups["audio"] or heard | ({"output": usual["output"]} if "-tts" in model.id else {})
    if not groups["audio"] and (twin := realtime_twin(model)):
        groups["audio"] = given(twin.get_prices(datetime.now(timezone.utc), context), MEDIA["audio"])
    groups |= {"longContext": long and usual | long, "tools": {} if context else given(prices, TOOLS, 1000)}
    return usual | {group: fields for group, fields in groups.items() if fields}


def tiers(model):
    """A response never shows the tier of a batch, and Anthropic calls its tier a speed."""
    contexts = {
        name: variant.when
        for variant in model.price_variants or ()
        for key, name in variant.when.items()
        if key in ("service_tier", "speed") and name != "default" and len(variant.when) == 1
    }
    return [{"name": name, **rates(model, context)} for name, context in contexts.items()]


def row(model):
    usual = rates(model)
    if (usual["input"] or usual["output"]) and names(model.match):
        return {
            "names": list(dict.fromkeys(names(model.match))),
            **usual,
            **({"tiers": tiers(model)} if tiers(model) else {}),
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
