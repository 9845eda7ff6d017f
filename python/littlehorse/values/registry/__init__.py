"""The one registry of the types that JSON lacks. It serves arguments, results, exceptions and the state of a run.

`forms.py` has the registry, `contexts.py` that of context variables, `standard.py` the types of Python's
library, and `libraries/` one module for each other library. Those modules use the same registry as programs do.
`responses.py` has what the modules for HTTP clients share, and `result_rows.py` the same for databases.
"""

from littlehorse.values.registry import protobuf, result_rows, standard  # noqa: F401
from littlehorse.values.registry.contexts import register_context_variable
from littlehorse.values.registry.forms import TypeForm, form_named, form_of, register_type

__all__ = ["TypeForm", "form_named", "form_of", "register_context_variable", "register_type"]
