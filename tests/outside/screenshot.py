#!/usr/bin/python3
"""Makes the README's picture: the dashboard of the demo, while a provider responds with 429."""

import subprocess
import time

from chromium import Browser, Demo
from lib.wait import ROOT

PICTURE = ROOT / "examples" / "dashboard" / "graph.png"

with Demo() as demo:
    time.sleep(60)  # the rates are then those of a whole minute
    demo.set_failing("model", "primary-llm")
    time.sleep(55)
    with Browser() as page:
        page.resize(1280, 600, scale=1.5)
        page.open(demo.url)
        page.go("#/graph?range=10m")
        page.wait(".problem")
        page.screenshot(PICTURE)
subprocess.run(["pngquant", "--force", "--strip", "--nofs", "--output", PICTURE, "128", PICTURE], check=True)
print(f"{PICTURE}: {PICTURE.stat().st_size // 1000} kB")
