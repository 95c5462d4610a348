"""Runs the tests of this folder. The arguments go to pytest."""

import pathlib
import sys

import pytest

sys.exit(pytest.main([str(pathlib.Path(__file__).parent), "-q", "-p", "no:cacheprovider", *sys.argv[1:]]))
