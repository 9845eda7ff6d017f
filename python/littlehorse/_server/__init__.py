"""The server process. Each row imports only from those below it, also for types and inside functions.

```text
app.py, server.py       assemble the parts
web_supervisor.py       runs the web process as a child
attempt_drain.py        lets running tasks end before a single server stops
rpc/                    handlers of cold RPCs
notifications/, jobs/   work of the leader of the metadata group
encryption/             converts the files of this server to its key
traces/                 sends spans to a collector
delivery/               sends the messages of webhooks and notification channels
worker_groups.py        the registered workers of a task, and stray workers
services.py             what handlers and jobs work with
backup/                 backups, archive, restore
search/                 reads of all shards
cluster/                resharding/ → local_member.py → placement/ → transfer/ → membership/
monitoring/             logs, metrics, probes; server.py registers the problems of the other parts
storage/                data directory, open stores, doctor, salvage
tokens/                 verifies and introspects bearer tokens
settings/, data_services.py, definitions.py, engine.py, engine_values.py, ports.py
```

Code below `services.py` gets `DataServices`: the metadata and the stores, without cluster and backups.
"""

import sys

if sys.version_info >= (3, 15):  # the wheel is installed there for its SDK
    raise ImportError("This needs the server, which runs only on Python 3.14.", name=__name__)
