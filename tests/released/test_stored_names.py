"""The modules and names that stored bundles, rows and failures refer to can still be loaded."""

import pytest

from littlehorse._text.class_names import class_name, loaded_class
from littlehorse.durable.activation.worker_supplied import module_named
from littlehorse.durable.format.host import IMPORTED

# Never remove a row. If its module moves, add a row to `_text/stored_modules.py` instead.
STORED = {
    # Imported by bundles.
    "durable": "task workflow receive ask ask_signed each shielded Limit File",
    "durable.direct": "CANCELLED_HANDLER RunIdentity",
    "durable.machine.shields": "Shield",
    "durable.policies": "Policy policy_of_decorator",
    "durable.policy_settings": "",
    "durable.values.signed": "checked_rules signed_answer",
    "durable.values._form_file": "File",
    "exceptions": "LHTaskException SerdeException",
    "model": "WfRunId",
    "worker.task_definition": "",
    # Frozen into bundles under these names.
    "durable.library.primitives": "receive ask",
    "durable.library.signed_forms": "ask_signed",
    "durable.library._task_methods": "",
    "durable.library._timed_waits": "",
    # Classes in rows, values and failures.
    "durable.primitives": "",
    "converter.codec": "UnsupportedAnnotation ValueMismatch",
    "values.converter.codec": "UnsupportedAnnotation ValueMismatch",
    "durable.values.losses": "Unstorable",
    # Where releases have defined public objects.
    "definitions.limit": "Limit",
    "durable.deployment": "deploy",
    "durable.values.passing": "",
    "limit": "Limit",
    "pydantic_ai.agent_workflow": "",
    "pydantic_ai.dependencies": "",
    "pydantic_ai.in_memory": "",
    "pydantic_ai.journal": "",
    "pydantic_ai.step_context": "worker_context",
    "values.registry.contexts": "register_context_variable",
    "values.registry.encodings": "register_type",
    "values.registry.forms": "register_type",
}


@pytest.mark.parametrize("path", STORED)
def test_a_stored_module_is_found(path: str) -> None:
    module = module_named(f"littlehorse.{path}")
    names = [*STORED[path].split(), *IMPORTED.get(f"littlehorse.{path}", ())]
    assert [name for name in names if not hasattr(module, name)] == []


@pytest.mark.parametrize("name", ["converter.codec.ValueMismatch", "durable.values.losses.Unstorable"])
def test_a_moved_class_keeps_its_stored_name(name: str) -> None:
    """Stored workflows catch errors by these names."""
    module, _, attribute = f"littlehorse.{name}".rpartition(".")
    cls = getattr(module_named(module), attribute)
    assert class_name(cls) == f"littlehorse.{name}"
    assert loaded_class(f"littlehorse.{name}") is cls


def test_programs_cannot_import_a_stored_path() -> None:
    with pytest.raises(ModuleNotFoundError):
        __import__("littlehorse.limit")
