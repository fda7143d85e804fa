#!/usr/bin/env bash
# Runs run_agents.py with the arguments given, by the Python of environment.sh.
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
python="$("$here/environment.sh")"
PYTHONDONTWRITEBYTECODE=1 exec "$python" "$here/run_agents.py" "$@"
