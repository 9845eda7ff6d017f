"""`python -m littlehorse._server`: the same as `lh server start`."""

import sys

from littlehorse._process.startup import lasting_imports

if __name__ == "__main__":
    with lasting_imports():
        from littlehorse._server.app import main
    sys.exit(main(sys.argv[1:], "python -m littlehorse._server"))
