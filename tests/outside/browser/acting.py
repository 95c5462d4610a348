"""What the tests of several files do with the page."""

import contextlib

from lib.dashboard import Dashboard

MARKUP = "<img/src=x/onerror=alert(1)>"


@contextlib.contextmanager
def dashboard_of(node, page, *args):
    with Dashboard(node, *args) as dashboard:
        yield dashboard
        page.leave()  # before its server ends


def overlapping_texts(page):
    boxes = page.each(".canvas text", "[e.textContent, e.getBoundingClientRect().toJSON()]")
    return [
        (a, b)
        for i, (a, r) in enumerate(boxes)
        for b, s in boxes[:i]
        if min(r["right"], s["right"]) - max(r["left"], s["left"]) > 1
        and min(r["bottom"], s["bottom"]) - max(r["top"], s["top"]) > 2
    ]


def search(page, text):
    page.wait(".search")
    page.evaluate("document.querySelector('.search').select()")
    page.call("Input.insertText", text=text)
    page.settle()


def edit_responses(page, script):
    """From now on, the script can change each response of the API. It gets `url` and `data`."""
    page.evaluate(
        f"""{{ const real = fetch; window.fetch = async (path, options) => {{
            const url = new URL(path, location), response = await real(path, options), data = await response.json();
            {script};
            return Response.json(data, response);
        }}; }}"""
    )
