"""Plays a request in a process of its own: python -m drivers FRAMEWORK REQUEST"""

import json
import sys

import conftest  # noqa: F401 - it keeps this process on loopback too

from drivers import play

print(json.dumps(play(sys.argv[1], json.loads(sys.argv[2]))))
