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
import urllib.error
import urllib.request

TEXTS = {
    "budget.nearly_used": "{who} has used {used} of {allowed} ({unit}) in the budget {limit} of {policy}.",
    "budget.used_up": "{who} has used up the budget {limit} of {policy}, and is refused until {reset}.",
    "budget.many": "More users are running out of the budget {limit} of {policy}. Run `gossamer budgets`.",
    "rollout.rolled_back": "Version {version} of {ns}/{service} was rolled back: {why}",
}
KEPT_S = 32 * 86400  # longer than the window of any budget
TEXT_MAX = 1000  # characters; a chat refuses a long message


def is_sent(sent, key, event):
    """Every node records the event. That of a budget has an id, and a rollback is the same if its text and time are."""
    return key in sent and ("id" in event or event["time"] - sent[key] < 300)


def is_wanted(event):
    """A limited node can send anything, which must not hide the events of other nodes."""
    return event.get("event") in TEXTS and isinstance(event.get("time"), (int, float))


def post(text):
    """Callers choose the names of users, so a name must not become a link or a mention."""
    text = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("@", "@\u200b")
    text = " ".join(text.replace("](", "] (").split())
    request = urllib.request.Request(
        os.environ["WEBHOOK_URL"], json.dumps({"text": text}).encode(), {"Content-Type": "application/json"}
    )
    urllib.request.urlopen(request, timeout=10).close()


def main(state):
    status = 0
    sent = json.loads(state.read_text()) if state.exists() else {}
    sent = {key: at for key, at in sent.items() if at > time.time() - KEPT_S}
    listed = subprocess.run(
        ["gossamer", "events", "--all-nodes", "--since", "1h", "-o", "json"], stdout=subprocess.PIPE, check=True
    )
    for event in sorted(filter(is_wanted, json.loads(listed.stdout)["events"]), key=lambda e: e["time"]):
        try:
            text = TEXTS[event["event"]].format(who=event.get("value") or event.get("caller") or "The mesh", **event)
        except (KeyError, TypeError):
            print(f"notify.py: skipped a malformed event from {event.get('at')!r}", file=sys.stderr)
            continue
        text = text[:TEXT_MAX]
        key = str(event.get("id", text))[:TEXT_MAX]
        if not is_sent(sent, key, event):
            try:
                post(text)
            except urllib.error.HTTPError as e:  # The next run tries again, but one text must not block the others.
                if e.code not in (400, 413, 422):
                    raise
                print(f"notify.py: the chat has refused an event from {event.get('at')!r}: {e}", file=sys.stderr)
                status = 1
                continue
            sent[key] = event["time"]
            state.write_text(json.dumps(sent))
    return status


if __name__ == "__main__":
    if len(sys.argv) != 2 or "WEBHOOK_URL" not in os.environ:
        sys.exit(__doc__)
    sys.exit(main(pathlib.Path(sys.argv[1])))
