"""Records what later builds must keep of this release. `make pin` runs it."""

import sys
import tomllib

from tests.released import copies, names
from tests.released.agent_state import make as agent_state
from tests.released.authenticated import make as authenticated
from tests.released.compiled import make as compiled
from tests.released.configured import make as configured
from tests.released.documents import make as documents
from tests.released.inner_steps import make as inner_steps
from tests.released.journals import make as journals
from tests.released.long_texts import make as long_texts
from tests.released.orders import make as orders
from tests.released.owned import make as owned
from tests.released.resumable import make_again as resumable
from tests.released.resumable.archives import archive_of
from tests.released.signatures import make as signatures
from tests.released.timers import make as timers
from tests.released.waits import make as waits
from tests.support.driver import ROOT


def main() -> None:
    """Writes the files of the version in pyproject.toml."""
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    commit = copies.PINNED_RELEASES.get(version)
    if commit is None:
        sys.exit(f"Add {version} and the present commit to PINNED_RELEASES in tests/released/copies.py.")
    if archive_of(commit, True).exists():
        sys.exit(f"{version} is already pinned, and the files of a release are never replaced.")
    names.RELEASED.write_text(names.written(names.names()))
    for archives in (
        authenticated.ARCHIVES,
        orders.ARCHIVES,
        journals.ARCHIVES,
        signatures.ARCHIVES,
        documents.ARCHIVES,
        long_texts.ARCHIVES,
        inner_steps.ARCHIVES,
        waits.ARCHIVES,
        agent_state.ARCHIVES,
    ):
        archives.save(commit)
    compiled.save()
    # The archive that marks the release as pinned comes last.
    for save in (timers.save, configured.save, owned.save, resumable.save):
        save(commit)


if __name__ == "__main__":
    main()
