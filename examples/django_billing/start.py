"""Starts everything with one command: creates the tables, and runs `lh dev` beside Django's web server.

Arguments are passed to `runserver`.
"""

import signal
import subprocess
import sys
from pathlib import Path

FOLDER = Path(__file__).parent
MANAGE = [sys.executable, "manage.py"]


def main() -> None:
    subprocess.run([*MANAGE, "migrate", "--verbosity=0"], cwd=FOLDER, check=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The order does not matter: a sign-up stays in the outbox until the server is there.
    web = subprocess.Popen([*MANAGE, "runserver", "--noreload", *sys.argv[1:]], cwd=FOLDER)
    engine = subprocess.Popen([*MANAGE, "lh", "dev"], cwd=FOLDER)
    try:
        sys.exit(engine.wait())
    except KeyboardInterrupt:
        print("Stopping.")
    finally:
        for process in (web, engine):
            process.terminate()
            process.wait()


if __name__ == "__main__":
    main()
