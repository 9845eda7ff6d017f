"""Finds which values derive from which, so that masks follow them (03/E-1136).

    card = await load_card(user)                # a masked result
    await charge(f"Bearer {card.token}")        # so this argument must be masked, too

A run cannot tell where a text has come from, so the compiler lists for each value that leaves a run its possible
*sources* (`format/flows.py`). An activation masks the value if one of them was masked in that run.

| File | Job |
|---|---|
| `budget.py` | bounds the work, and falls back on coarser answers: begin there |
| `derivation.py` | interprets statements and expressions |
| `derived_calls.py` | interprets calls |
| `derived_values.py` | the abstract values on which both work |
| `fields.py` | repeats the interpretation for single fields |
| `sources.py` | reads the sources from the result |
| `library_effects.py` | what a call of code that is not frozen may do |
| `masked_sources.py` | the reverse direction: masks the operations from which a masked variable derives |
| `forecast.py` | tells a deployment where masks will hide a result, an event or a form |
"""
