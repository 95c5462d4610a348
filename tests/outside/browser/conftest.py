"""Fixtures: one browser for all tests, and nodes for each."""

import contextlib
import pathlib
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from chromium import Browser

from lib.gossamer import Mesh


@pytest.fixture(scope="session")
def browser():
    with Browser() as b:
        yield b


@pytest.fixture
def page(browser):
    """Every test also demands a clean console, and that the page calls only its own server."""
    browser.urls.clear()
    browser.errors.clear()
    yield browser
    browser.leave()
    assert browser.errors == []
    assert browser.urls and [u for u in browser.urls if not u.startswith(("data:", *browser.origins))] == []


@pytest.fixture
def mesh():
    with contextlib.closing(Mesh()) as m:
        yield m
