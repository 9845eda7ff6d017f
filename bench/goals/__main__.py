"""Runs `python -m bench.goals`."""

import sys

from bench.goals.run import main

sys.exit(main())
