"""The files in deploy/ give the code key to every deployment and worker, and to no server."""

from collections.abc import Iterator
from pathlib import Path

import yaml

from littlehorse._connection.client_settings import CODE_KEY


def containers_in(part: object) -> Iterator[dict[str, object]]:
    """Yields the containers of a manifest, or the services of a Compose file."""
    if isinstance(part, dict) and "image" in part:
        yield part
    elif isinstance(part, dict | list):
        for child in part.values() if isinstance(part, dict) else part:
            yield from containers_in(child)


def test_only_deployments_and_workers_get_the_key(repository: Path) -> None:
    with_key = set()
    without_key = set()
    for path in (repository / "deploy").glob("*.yaml"):
        for container in containers_in(list(yaml.safe_load_all(path.read_text()))):
            command = container.get("command")
            verb = command[1] if isinstance(command, list) and command[0] == "lh" else "server"
            if CODE_KEY in str(container):
                with_key.add((path.name, verb))
            else:
                without_key.add(verb)
    assert with_key == {
        ("compose-workers.yaml", "deploy"),
        ("compose-workers.yaml", "work"),
        ("kubernetes-workers.yaml", "work"),
    }
    assert without_key == {"server"}
