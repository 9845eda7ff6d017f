"""The one registry of the types that JSON lacks. It serves arguments, results, exceptions and the state of a run.

`encodings.py` has the registry, `contexts.py` that of context variables, `standard.py` the types of Python's
library, and `hooks.py` loads the modules in `_integrations/`, which use the same registry as programs do.
`result_rows.py` has what the modules for databases share.
"""

from littlehorse._values.registry import protobuf, result_rows, standard  # noqa: F401
from littlehorse._values.registry.contexts import register_context_variable
from littlehorse._values.registry.encodings import TypeEncoding, encoding_named, encoding_of, register_type

__all__ = ["TypeEncoding", "encoding_named", "encoding_of", "register_context_variable", "register_type"]
