"""Implements the RPCs with which `lh erase` deletes all data about a person (07/T-10, T-11).

* `matching`: decides whether an object is about the person, or only mentions the value.
* `series`: decides whether all events of a correlation key are the person's.
* `search`: FindWfRunsByValue, which reads all records of the tenant and its change feed.
* `deletion`: EraseWfRuns, which deletes runs and their changes.
* `recording` and `repetition`: record an erasure, and repeat it after a restore.
* `blobs`: deletes their files without delay.
* `repeated_search`: finds in restored data what had been deleted before the erasure.
* `signed_cases`: finds the trees that only an override erases.
* `server_records`: repairs, saved views and other metadata that quote the value.
* `feed_records`: reads the change feed for both RPCs.

Both RPCs work in steps: the first one returns after some seconds with a bookmark, the second one gets a list of runs.
If the client stops in between, it starts again and finds the rest.
"""
