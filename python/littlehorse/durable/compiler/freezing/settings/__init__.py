"""Decides which objects are *settings*: they do not follow from the source, so a run takes them from its worker.

| File | Finds | Example |
|---|---|---|
| `analysis/origins.py` | whether a global follows from the source: begin there | `KEY = os.environ["KEY"]` |
| `analysis/replaced.py` | constants that the program has changed | `apply_environment(CONFIG)` |
| `closures.py` | closures that were made from settings | `create_workflow(config)` |
| `choices.py` | the variables of those two kinds, and code that a setting selects | `Rules = A if IS_LIVE else B` |
| `services.py` | settings that hold code in which a run waits | `bank = Bank(KEY)` |
| `stored.py` | the settings that are still stored, so that the next compilation can make them worker-supplied | |
| `provenance.py` | digests by which workers notice a setting that this analysis has missed | |

After the compiler, settings are the subject of these modules in `durable/`:

| Module | Job |
|---|---|
| `activation/worker_supplied.py`, `services/`, `policy_settings.py` | give a run the objects of its worker |
| `activation/masks/worker_objects.py` | keeps their contents out of its Variables |
| `serving/comparison.py` | replaces the settings that a version stores, or declines it |
| `deploying/check/worker_supplied_data.py` | refuses an edit of the settings that open runs read |
"""
