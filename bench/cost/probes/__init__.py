"""Contains the programs that the meters measure.

```text
record.py    records a worker's session with a real server    lockstep.py   a worker that gets one delivery at a time
worker.py    replays a recording through a worker             workloads.py  the workloads, and their recordings
client.py    starts runs, and gets a recorded response        process.py    clocks, counting and the exit of a probe
log.py       replays the server's log of a recording          store.py      fills a store with recorded orders
```

The probes use private names of the SDK, so each build of a comparison runs those of its own checkout. A change of a
workload therefore makes its counts incomparable with those of earlier revisions.
"""
