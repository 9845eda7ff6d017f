"""Has all that the SDK knows about other libraries: one module for each (decision 086).

The core imports a module by its name when a value, a decorator or stored data needs its library, and never names a
library itself. Data can have nothing else imported.

To support a further library:

1. Add its row to `LIBRARIES` in `_values/libraries.py`. `make test-versions` then tests both ends of its range.
2. Write the module that has the name of its package; `stripe.py` is a short example. It registers an encoding for each
   class (`_values/registry/encodings.py`), its context variables (`contexts.py`), and any other hooks (`hooks.py`).
3. Add its values to `tests/durable/values/all_boundaries/samples.py`.
"""
