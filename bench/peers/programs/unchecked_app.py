"""The application for this server, deployed without the schemas that the server checks values against."""

from typing import Any

from bench.peers.programs import own_app
from littlehorse._definitions.spec_schemas import set_schemas
from littlehorse.durable import compiler


def _set_task_inputs_only(request: Any, schemas: dict[str, Any]) -> None:
    """Keeps what workers are matched by. An empty schema accepts any result."""
    set_schemas(request, {"tasks": {name: each | {"result": {}} for name, each in schemas["tasks"].items()}})


if __name__ == "__main__":
    vars(compiler)["set_schemas"] = _set_task_inputs_only
    own_app.main()
