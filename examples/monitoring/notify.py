#!/usr/bin/env python3
"""Sends the events of budgets, and rollbacks, to a chat's webhook. Run it once a minute, on one node.

Usage: WEBHOOK_URL=https://... notify.py STATE_FILE
"""

import json
import os
import pathlib
import subprocess
import sys
import time
import urllib.request

TEXTS = {
    "budget.nearly_used": "{who} has used {used} of {allowed} ({unit}) in the budget {limit} of {policy}.",
    "budget.used_up": "{who} has used up the budget {limit} of {policy}, and is refused until {reset}.",
    "budget.many": "More users are running out of the budget {limit} of {policy}. Run `gossamer budgets`.",
    "rollout.rolled_back": "Version {version} of {ns}/{service} was rolled back: {why}",
}
KEPT_S = 32 * 86400  # longer than the window of any budget


def is_sent(sent, key, event):
    """Every node records the event. That of a budget has an id, and a rollback is the same if its text and time are."""
    return key in sent and ("id" in event or event["time"] - sent[key] < 300)


def post(text):
    """Callers choose the names of users, so a name must not become a link or a mention."""
    text = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("@", "@\u200b")
    text = " ".join(text.replace("](", "] (").split())
    request = urllib.request.Request(
        os.environ["WEBHOOK_URL"], json.dumps({"text": text}).encode(), {"Content-Type": "application/json"}
    )
    urllib.request.urlopen(request, timeout=10).close()


def main(state):
    sent = json.loads(state.read_text()) if state.exists() else {}
    sent = {key: at for key, at in sent.items() if at > time.time() - KEPT_S}
    listed = subprocess.run(
        ["gossamer", "events", "--all-nodes", "--since", "1h", "-o", "json"], stdout=subprocess.PIPE, check=True
    )
    for event in sorted(json.loads(listed.stdout)["events"], key=lambda e: e["time"]):
        if event["event"] not in TEXTS:
            continue
        try:
            text = TEXTS[event["event"]].format(who=event.get("value") or event.get("caller") or "The mesh", **event)
        except (KeyError, TypeError):  # a limited node can send anything, which must not hide later events
            print(f"notify.py: skipped a malformed event from {event.get('at')!r}", file=sys.stderr)
            continue
        key = str(event.get("id", text))
        if not is_sent(sent, key, event):
            post(text)  # If this fails, the next run tries again.
            sent[key] = event["time"]
            state.write_text(json.dumps(sent))


if __name__ == "__main__":
    if len(sys.argv) != 2 or "WEBHOOK_URL" not in os.environ:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]))
