"""Rewrites coroutines and generators into numbered blocks of ordinary Python, which `machine/frames.py` executes.

    async def f(a):                 def f(a):
        x = await g(a)                  x: ...
        return x + 1                    def _step_(_f_, _v_):
                                            nonlocal a, x
                                            if _f_.pc == 0: return "await", g(a), 1
                                            if _f_.pc == 1: x = _v_; return "return", x + 1
                                        return _rt_.Coroutine(_step_)

CPython cannot store a suspended coroutine, but a block number and some closure cells are ordinary data. Statements that
cannot suspend stay as they are, so CPython still executes them with their usual meaning.

Lowering takes two passes, because the search for shortcuts reads the blocks before tracking is added to them.

| File | Job |
|---|---|
| `functions.py` | the first pass: gives each function of a definition its blocks |
| `comprehensions.py` | turns comprehensions that await or outlive their statement into functions |
| `statements.py`, `expressions.py`, `blocks.py` | build the blocks of one function |
| `repetition.py` | decides which statements a repair may evaluate again |
| `liveness.py` | finds the variables that are read after each await |
| `assembly.py` | the second pass: turns the blocks into Python functions |
| `tracked.py` | makes them report which objects they use |
"""
