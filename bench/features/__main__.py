"""Runs `python -m bench.features`."""

import sys

from bench.features.run import main

sys.exit(main(sys.argv[1:]))
