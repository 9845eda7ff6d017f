"""Finds and records the members of a cluster, and describes the Raft groups that they form.

```text
member_registry.py   the members in metadata            groups.py            state of a group, from the engine
peer_address.py      addresses for other servers        group_plan.py        which changes a group needs
discovery.py         asks which cluster a server is in  peer_finder.py       looks for members that are silent
waiting_listener.py  answers while a server has no data server_calls.py      calls between servers
readiness.py         whether the next server may stop   expulsion.py         stops a server for good
```
"""
